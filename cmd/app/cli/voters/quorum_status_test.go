package voters

import (
	"slices"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
)

func TestStatusShowsAnUnknownIDAsAQuestionMark(t *testing.T) {
	table := quorumTable(doctor.Quorum{QuorumStatus: inspect.QuorumStatus{
		ActiveID: -1, Nodes: []inspect.Node{{ID: -1, Address: "d:9093", State: "unreachable", LeaderID: -1}},
	}})
	if row := table.Lines[0]; row[0] != "?" || slices.Contains(row, "-1") {
		t.Errorf("row %q", row)
	}
}
