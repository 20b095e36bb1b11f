package quorumtest

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestTheAuditorFindsPlantedFaults(t *testing.T) {
	voters := func(names string) (servers []raft.Server) {
		for _, name := range names {
			servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(name)})
		}
		return servers
	}
	for next, safe := range map[string]bool{"abcd": true, "ab": true, "abd": false, "abcde": false, "a": false} {
		a := &Auditor{committed: map[uint64][]raft.Server{1: voters("abc"), 5: voters(next)}}
		if err := a.checkOverlaps(); (err == nil) != safe {
			t.Errorf("from abc to %s: %v", next, err)
		}
		if a.add(5, voters("xyz")) == nil {
			t.Error("two configurations at one index were accepted")
		}
	}
}
