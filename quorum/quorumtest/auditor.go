package quorumtest

import (
	"fmt"
	"maps"
	"slices"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Auditor checks the committed configuration entries in the Raft logs of a cluster. All nodes must have the same
// configuration at each index, and any majority of one configuration must overlap with any majority of the next.
type Auditor struct {
	cluster *Cluster
	// committed holds the configurations by Raft index.
	committed map[uint64][]raft.Server
}

// NewAuditor returns an auditor for a cluster whose members have not changed yet.
func (c *Cluster) NewAuditor() *Auditor {
	var first []raft.Server
	for _, n := range c.Nodes {
		first = append(first,
			raft.Server{Suffrage: raft.Voter, ID: transport.PeerID{NodeID: n.ID, Directory: n.Status().DirectoryID}.ServerID()})
	}
	return &Auditor{cluster: c, committed: map[uint64][]raft.Server{1: first}}
}

// Audit reads the logs of the running nodes, and returns the number of changes so far. Call it before a disk is wiped,
// and at the end. It must run in a synctest bubble.
func (a *Auditor) Audit() int {
	a.cluster.t.Helper()
	if err := a.Check(); err != nil {
		a.cluster.t.Fatal(err)
	}
	return len(a.committed) - 1
}

// Check is like Audit, but returns a violation instead of failing the test.
func (a *Auditor) Check() error {
	synctest.Wait() // no node writes during the read
	for _, n := range a.cluster.Running() {
		commit := n.Status().CommitIndex
		if commit == 0 {
			continue
		}
		err := raftstore.ReadLog(n.Dir, 0, func(e raftstore.LogEntry) error {
			if e.Index > commit || e.Kind != raft.LogConfiguration.String() {
				return nil
			}
			return a.add(e.Index, raft.DecodeConfiguration(e.Data).Servers)
		})
		if err != nil {
			return fmt.Errorf("log of %s: %w", n.Name, err)
		}
	}
	return a.checkOverlaps()
}

func (a *Auditor) add(index uint64, servers []raft.Server) error {
	if other, ok := a.committed[index]; ok && !slices.Equal(other, servers) {
		return fmt.Errorf("index %d has configuration %v, but another node has %v", index, servers, other)
	}
	a.committed[index] = servers
	return nil
}

func (a *Auditor) checkOverlaps() error {
	var before []raft.ServerID
	for _, index := range slices.Sorted(maps.Keys(a.committed)) {
		var after []raft.ServerID
		for _, s := range a.committed[index] {
			if s.Suffrage == raft.Voter {
				after = append(after, s.ID)
			}
		}
		// Two disjoint majorities exist exactly if there are enough voters for both.
		all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(before, after))))
		if before != nil && len(before)/2+1+len(after)/2+1 <= len(all) {
			return fmt.Errorf("index %d changes the voters from %v to %v, which allows two disjoint majorities",
				index, before, after)
		}
		before = after
	}
	return nil
}
