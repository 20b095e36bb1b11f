package command

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// An unreachable node gets its id from the other nodes' voter lists, or "?" if it is not listed.
func TestDeadNodeHasItsID(t *testing.T) {
	s := quorumStatus{ActiveID: -1}
	s.add(statusResult{address: "a:9093", status: &quorumv1.StatusResponse{NodeId: 101, Active: true, Ready: true, RaftState: "Leader"}})
	s.add(statusResult{address: "b:9093", err: syscall.ECONNREFUSED})
	s.add(statusResult{address: "c:9093", err: errors.New("context deadline exceeded")})
	s.add(statusResult{address: "d:9093", err: errors.New("no such host")})
	s.identify(map[string]int32{"a:9093": 101, "b:9093": 102, "c:9093": 103})
	var ids, states []string
	for _, n := range s.Nodes {
		ids, states = append(ids, n.idText()), append(states, n.State)
	}
	if got := strings.Join(ids, " "); got != "101 102 103 ?" {
		t.Errorf("ids %s", got)
	}
	if got := strings.Join(states, " "); got != "Leader dead unreachable unreachable" {
		t.Errorf("states %s", got)
	}
	var out strings.Builder
	if err := output.Print(&out, output.Table, s, s.table()); err != nil || strings.Contains(out.String(), "-1") {
		t.Errorf("%v\n%s", err, out.String())
	}
}
