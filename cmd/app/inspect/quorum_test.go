package inspect

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// An unreachable node gets its id from the other nodes' voter lists, or -1 if it is not listed.
func TestDeadNodeHasItsID(t *testing.T) {
	s := QuorumStatus{ActiveID: -1}
	s.add(NodeResponse{Address: "a:9093", Status: &quorumv1.StatusResponse{NodeId: 101, Active: true, Ready: true, RaftState: "Leader"}})
	s.add(NodeResponse{Address: "b:9093", Err: syscall.ECONNREFUSED})
	s.add(NodeResponse{Address: "c:9093", Err: errors.New("context deadline exceeded")})
	s.add(NodeResponse{Address: "d:9093", Err: errors.New("no such host")})
	s.identify(map[string]int32{"a:9093": 101, "b:9093": 102, "c:9093": 103})
	var ids, states []string
	for _, n := range s.Nodes {
		ids, states = append(ids, fmt.Sprint(n.ID)), append(states, n.State)
	}
	if got := strings.Join(ids, " "); got != "101 102 103 -1" {
		t.Errorf("ids %s", got)
	}
	if got := strings.Join(states, " "); got != "Leader dead unreachable unreachable" {
		t.Errorf("states %s", got)
	}
}
