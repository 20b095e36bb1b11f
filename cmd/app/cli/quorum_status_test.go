package cli

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestStatusShowsAnUnknownIDAsAQuestionMark(t *testing.T) {
	table := quorumTable(inspect.Quorum{ActiveID: -1, Nodes: []inspect.Node{{ID: -1, Address: "d:9093", State: "unreachable", LeaderID: -1}}})
	if row := table.Lines[0]; row[0] != "?" || slices.Contains(row, "-1") {
		t.Errorf("row %q", row)
	}
}

func TestStatusNamesAChangedAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(25 * time.Second)
		for _, n := range c.Nodes {
			c.Crash(n)
			c.Move(n)
		}
		for _, n := range c.Nodes {
			c.Start(n)
		}
		time.Sleep(25 * time.Second)
		expectExit(t, toolOf(c).command("quorum status"), "", exit.CodeUnhealthy, "`skiff quorum set-address 101@c1:9094`")
	})
}
