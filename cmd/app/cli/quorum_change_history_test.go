package cli

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestReplaceWarnsIfTheOnlyCopyOfTheHistoryLeaves(t *testing.T) {
	t.Parallel()
	for voters, want := range map[int]bool{1: true, 3: false} {
		synctest.Test(t, func(t *testing.T) {
			c := quorumtest.New(t, voters, nil)
			c.AwaitSame()
			time.Sleep(2 * time.Second) // the nodes flush their history
			k, n := toolOf(c), c.Add(101)
			for _, flag := range []string{"--dry-run", ""} {
				out := expectExit(t, k.command("quorum replace"), fmt.Sprintf("101@%s %s", n.Addr, flag), exit.CodeOK, "")
				if strings.Contains(out, "warning: node 101 has the only copy of the history") != want {
					t.Errorf("%d voters, flag %q: want a warning: %t, got\n%s", voters, flag, want, out)
				}
			}
		})
	}
}
