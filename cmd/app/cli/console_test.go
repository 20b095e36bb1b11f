package cli

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

func TestCommandsOfTheConsoleNameItsCluster(t *testing.T) {
	aim := aimAt([]string{"--profile", "prod"})
	if got := aim(advice.Command("group delete", "it's --data x | skiff -- y", "--dry-run").Quoted()); len(got) != 7 ||
		got[6] != "prod" {
		t.Errorf("with flags inside a name: got %q", got)
	}
	for _, c := range []string{ // ^ is where the flag belongs
		"skiff doctor^", "skiff quorum transfer^", "skiff explain group billing^", "skiff config set topic orders KEY=VALUE^",
		"seq 1 9 | skiff topic produce orders^", "skiff topic consume orders --format raw^ > value",
		"skiff group delete --dry-run^ -- --data",
		"skiff node restart b1", "skiff pki create", "skiff brokerd --config FILE",
		"skiff console --controllers HOST:9093", "ls",
	} {
		if got, want := strings.Join(aim(strings.Fields(strings.Replace(c, "^", "", 1))),
			" "), strings.Replace(c, "^", " --profile prod", 1); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestConsoleFindsTheQuorumOfBrokersThatStartLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGroupCluster(t, 1)
		c.Crash(c.Brokers[0])
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s, found := c.tool.session(), make(chan bool, 1)
		go func() { found <- awaitQuorum(ctx, s) }()
		if time.Sleep(time.Minute); len(found) > 0 {
			t.Fatal("the search has ended while the broker was down")
		}
		c.Start(c.Brokers[0])
		if !<-found || len(s.Found) != 1 {
			t.Errorf("got the controllers %q, want one", s.Found)
		}
	})
}
