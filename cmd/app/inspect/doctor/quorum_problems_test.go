package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// quorumOf returns the status of n healthy nodes. The first is the active controller.
func quorumOf(n int) Quorum {
	s := Quorum{QuorumStatus: inspect.QuorumStatus{ActiveID: 101}}
	var voters []inspect.Voter
	for i := range n {
		voters = append(voters,
			inspect.Voter{ID: int32(101 + i), Directory: fmt.Sprintf("disk%d", i), Address: fmt.Sprintf("c%d:9093", i+1)})
	}
	for i, v := range voters {
		s.Nodes = append(s.Nodes, inspect.Node{
			ID: v.ID, Address: v.Address, Directory: v.Directory, State: "Follower",
			Cluster: "X", Lineage: "1/x", LineageID: fsm.LineageID{Number: 1},
			Voters: voters, Ready: true, Active: i == 0,
		})
	}
	return s
}

// problems diagnoses a copy of s.
func (s Quorum) problems() []*Finding {
	s.diagnose()
	return s.Problems
}

// verdict returns the error of `skiff quorum status`, or the zero value.
func (s Quorum) verdict() exit.Error {
	s.diagnose()
	if err, ok := errors.AsType[*exit.Error](s.Err()); ok {
		return *err
	}
	return exit.Error{}
}

// silence makes a node unreachable.
func (s *Quorum) silence(i int) {
	s.Nodes[i] = inspect.Node{ID: s.Nodes[i].ID, Address: s.Nodes[i].Address, State: inspect.NodeDead, Trouble: "connection refused"}
	s.elect()
}

// wipe gives a node an empty disk.
func (s *Quorum) wipe(i int) {
	s.Nodes[i] = inspect.Node{ID: s.Nodes[i].ID, Address: s.Nodes[i].Address, Directory: fmt.Sprintf("new%d",
		i), State: "unformatted", Trouble: "this directory is empty"}
	s.elect()
}

// elect lets the first healthy node lead if a majority is healthy.
func (s *Quorum) elect() {
	healthy := 0
	for _, n := range s.Nodes {
		if n.Lineage != "" {
			healthy++
		}
	}
	s.ActiveID = -1
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Active = s.ActiveID < 0 && n.Lineage != "" && healthy > len(s.Nodes)/2
		n.Ready = n.Lineage != "" && healthy > len(s.Nodes)/2
		if n.Active {
			s.ActiveID = n.ID
		}
	}
}

// TestDiagnosisOfEveryCombination tries all mixes of healthy, unreachable and wiped nodes in quorums of 1 to 5. A
// restore must be advised exactly when a majority of the disks is known to be lost.
func TestDiagnosisOfEveryCombination(t *testing.T) {
	for n := 1; n <= 5; n++ {
		combinations := 1
		for range n {
			combinations *= 3
		}
		for c := range combinations {
			s, name, healthy, silent, empty := quorumOf(n), "", 0, 0, 0
			for i, rest := 0, c; i < n; i, rest = i+1, rest/3 {
				switch rest % 3 {
				case 0:
					name, healthy = name+"healthy ", healthy+1
				case 1:
					s.silence(i)
					name, silent = name+"silent ", silent+1
				case 2:
					s.wipe(i)
					name, empty = name+"empty ", empty+1
				}
			}
			checkAdvice(t, name, s, healthy, silent, empty)
		}
	}
}

func checkAdvice(t *testing.T, name string, s Quorum, healthy, silent, empty int) {
	t.Helper()
	d, n := s.verdict(), len(s.Nodes)
	need := n/2 + 1
	if (d.Code == 0) != (healthy == n) || (d.Cause == "") != (d.Fix == "") {
		t.Errorf("%s: %+v", name, d)
	}
	for want, text := range map[string]bool{
		"recover the metadata":     healthy > 0 && n-empty < need,
		"is only unmounted":        healthy > 0 && n-empty >= need && empty > 0,
		"are only unmounted":       healthy > 0 && n-empty < need,
		"once a controller is":     healthy > 0 && healthy < need && n-empty >= need && empty > 0,
		"skiff quorum replace":     healthy > 0 && n-empty >= need && (empty > 0 || healthy >= need && silent > 0),
		"the quorum still works":   healthy == need && healthy < n,
		"so no change is possible": healthy > 0 && healthy < need && n-empty >= need,
		"may have the metadata":    healthy == 0 && silent > 0 && empty > 0,
		"skiff quorum init":        healthy == 0 && silent == 0,
		"no quorum node answers":   silent == n,
	} {
		if strings.Contains(d.Cause+"\n"+d.Fix, want) != text {
			t.Errorf("%s: contains %q = %t, want %t: %+v", name, want, !text, text, d)
		}
	}
	for _, node := range s.Nodes {
		if node.Silent() && (healthy == 0 || n-empty >= need) && silent < n && !strings.Contains(d.Fix, node.Address) {
			t.Errorf("%s: nothing says to start %s: %+v", name, node.Address, d)
		}
	}
}

// TestDiagnosisNamesTheCause covers the remaining node states.
func TestDiagnosisNamesTheCause(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *Quorum)
		cause  string
		fix    string
	}{
		"two of three disks are gone": {func(s *Quorum) {
			s.wipe(1)
			s.wipe(2)
		}, "2 of 3 voters have lost their disks (102,103)", "skiff quorum recover"},
		"another cluster": {func(s *Quorum) { s.Nodes[1].Cluster, s.Nodes[1].Directory = "Y", "other" },
			"node 102 at c2:9093 belongs to cluster Y, the others to cluster X", "mount the volume of cluster X on node 102"},
		"before a restore": {func(s *Quorum) {
			s.Nodes[1].Lineage = "0/w"
		}, "node 102 has metadata from before a restore", "start node 102 with the directory"},
		"another disk": {func(s *Quorum) {
			s.Nodes[1].Directory = "copy"
		}, "node 102 is running with the wrong data directory", "start node 102 with its own directory"},
		"an interrupted init": {func(s *Quorum) {
			s.wipe(1)
			s.Nodes[1].State, s.Nodes[1].Directory = inspect.NodePrepared, "disk1"
		}, "node 102 has not completed the init", "repeat the same `skiff quorum init`"},
		"an init that has not begun to commit": {func(s *Quorum) {
			for i := range s.Nodes {
				s.wipe(i)
				s.Nodes[i].State = inspect.NodePrepared
			}
		}, "was interrupted", "repeat the same"},
		"a new cluster": {func(s *Quorum) { s.wipe(0); s.wipe(1); s.wipe(2) },
			"the quorum is not initialised", "skiff quorum init --voters 101@c1:9093,102@c2:9093,103@c3:9093"},
		"no leader": {func(s *Quorum) { s.ActiveID, s.Nodes[0].Active = -1, false }, "no controller is active", "repeat the command"},
		"frozen": {func(s *Quorum) {
			s.Nodes[2].Frozen, s.Nodes[2].Ready = true, false
		}, "node 103 cannot apply the metadata", "newest version"},
		"behind":    {func(s *Quorum) { s.Nodes[2].Ready = false }, "node 103 is not ready yet", "repeat the command"},
		"full disk": {func(s *Quorum) { s.Nodes[2].DiskLow = true }, "the disk of node 103 is nearly full", "free space"},
		"no voter": {func(s *Quorum) {
			extra := s.Nodes[2]
			extra.ID, extra.Address, extra.Directory = 104, "c4:9093", "disk4"
			s.Nodes = append(s.Nodes, extra)
		}, "node 104 at c4:9093 is not a voter", "stop node 104"},
		"a replacement in progress": {func(s *Quorum) {
			s.Nodes[2].Directory = "new"
			s.Changes = []inspect.MemberChange{{ID: 103, Directory: "disk2", Leaving: true}, {
				ID: 103, Directory: "new", Address: "c3:9093", Waiting: "catching up",
			}}
		}, "node 103 at c3:9093 is joining: catching up; the quorum still works", "continues by itself"},
		"a wrong address": {func(s *Quorum) {
			s.Nodes = append(s.Nodes, inspect.Node{ID: -1, Address: "typo:1", State: inspect.NodeUnreachable})
		}, "nothing answers at typo:1", "correct the address"},
	} {
		s := quorumOf(3)
		c.change(&s)
		d := s.verdict()
		if !strings.Contains(d.Cause, c.cause) || !strings.Contains(d.Fix, c.fix) || d.Code != exit.CodeUnhealthy {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

// A follower may not have applied the confirmation yet, so the active controller's view wins.
func TestUnconfirmedIsWhatTheActiveControllerSays(t *testing.T) {
	s := quorumOf(3)
	s.Nodes[1].Unconfirmed = true
	if s.Unconfirmed() {
		t.Error("a lagging follower overrode the active controller")
	}
	s.Nodes[0].Unconfirmed = true
	if !s.Unconfirmed() {
		t.Error("the active controller was ignored")
	}
	s.ActiveID, s.Nodes[0].Active, s.Nodes[0].Unconfirmed = -1, false, false
	if !s.Unconfirmed() {
		t.Error("followers were ignored although no controller is active")
	}
	s.Nodes[1].AppliedIndex = 1
	if s.Unconfirmed() {
		t.Error("a restarted node that has applied only its snapshot was believed")
	}
}

// An error in one row is not repeated in other rows or in the diagnosis.
func TestNodeErrorsAreNotRepeated(t *testing.T) {
	s := quorumOf(3)
	s.silence(1)
	s.silence(2)
	s.Nodes[0].Ready = true
	s.diagnose()
	if text := s.TroubleOf(s.Nodes[0]); text != "" { // a firewall can hide the other nodes from the tool alone
		t.Errorf("a node that is ready has the line %q", text)
	}
	s.Nodes[0].Ready = false
	s.Nodes[0].Trouble = "quorum: no leader; peer 102 unreachable since noon: connection refused; peer 103 unreachable since noon: connection refused"
	s.diagnose()
	if text := s.TroubleOf(s.Nodes[0]); text != "no majority" {
		t.Errorf("line %q", text)
	}
	if d := s.verdict(); strings.Contains(d.Cause+d.Fix, "refused") {
		t.Errorf("%+v", d)
	}
	apart := quorumOf(3)
	apart.Nodes[0].Trouble = "quorum: no leader; peer 102 unreachable since noon: timeout"
	apart.diagnose()
	if text := apart.TroubleOf(apart.Nodes[0]); text != apart.Nodes[0].Trouble {
		t.Errorf("nothing else says that 102 cannot be reached from 101: %q", text)
	}
}
