package main

import (
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// staged causes the elections that random faults reach too rarely. h leads a partition with three in-sync replicas.
var staged = map[string]func(s *Sim, h *hosted){
	"session_expired":     func(_ *Sim, h *hosted) { h.b.die(true) },
	"broker_goodbye":      func(_ *Sim, h *hosted) { h.b.stopCleanly() },
	"directory_failed":    func(_ *Sim, h *hosted) { h.b.failDir(h.dir) },
	"unwritable_replaced": func(_ *Sim, h *hosted) { h.b.reportUnwritable() },
	"broker_wants_fence": func(s *Sim, h *hosted) {
		h.b.life.Ready = false
		s.runFor(time.Second)
		h.b.life.Ready = true
	},
	"broker_amended": func(s *Sim, h *hosted) { // the heartbeat that reports the directory is lost
		s.isolate(&h.b.proc, 0)
		h.b.failDir(h.dir)
		s.later(0, h.b.register)
	},
	"replicas_assigned": func(s *Sim, h *hosted) {
		h.b.misplaced[h.id] = fsm.LostDirectory
		h.b.reportDirs()
	},
	"leadership_offered": func(s *Sim, h *hosted) {
		for _, other := range s.brokers {
			s.net.cutWay(&h.b.proc, &other.proc, 1)
		}
	},
	"broker_resumed": func(s *Sim, h *hosted) {
		for _, b := range s.brokers {
			b.setHold(holdDrained)
		}
		s.runFor(time.Second)
		s.brokerByID(minus(s.check.parts[h.id].isr, []int32{s.check.parts[h.id].leader})[0]).setHold(holdNone)
	},
	"leaders_drained": func(s *Sim, h *hosted) {
		s.interrupt = "broker_drained"
		h.b.setHold(holdDrained)
	},
	"leaderless_elected": func(s *Sim, h *hosted) {
		for _, b := range append(kept(s.brokers, func(b *broker) bool { return b != h.b }), h.b) {
			b.stopCleanly()
			s.runFor(time.Second)
		}
		s.interrupt = "broker_unfenced"
		h.b.revive()
	},
	"reassignment_started": func(s *Sim, h *hosted) { s.reassign(h, minus(s.check.parts[h.id].isr, []int32{h.b.id})) },
	"reassignment_cancelled": func(s *Sim, h *hosted) { // an added replica leads, and the other one is down
		added := minus([]int32{1, 2, 3, 4, 5}, s.check.parts[h.id].replicas)
		s.brokerByID(added[1]).stopCleanly()
		s.reassign(h, added)
		s.runFor(3 * time.Second)
		h.b.shutDown()
		s.runFor(time.Second)
		s.reassign(h, nil)
	},
}

// replicated returns a cluster without faults, and the leader of a partition that has records on three replicas.
func replicated(t *testing.T) (*Sim, *hosted) {
	t.Helper()
	suits := func(_ *hosted, p *partitionModel, st replica.DriverState) bool { return len(p.isr) == 3 && st.High > 0 }
	for seed := range uint64(20) {
		o := outages(seed+1, false).asInProduction()
		o.Brokers, o.DataTopics, o.Directories, o.Think = 5, 1, 2, time.Second
		o.FaultMean, o.Lossy, o.Moves, o.Duration = 0, 0, 0, 0
		s := New(o)
		s.runFor(10 * time.Second)
		if h, _ := s.anyLeader(suits); h != nil {
			return s, h
		}
	}
	t.Fatal("no run has a partition with records on three replicas")
	return nil, nil
}

// runToEnd finishes a run, which must break no invariant.
func runToEnd(t *testing.T, s *Sim) {
	t.Helper()
	if v := s.Run(); v != nil {
		report(t, s, v)
	}
	if level := s.check.head.Level(); level != fsm.NewestLevel {
		t.Fatalf("seed %d ran at level %d, but new clusters have %d", s.opt.Seed, level, fsm.NewestLevel)
	}
}

// reach runs seeds with the timers of production until each kind of election has happened.
func reach(t *testing.T, options func(seed uint64) Options, missing ...string) {
	t.Helper()
	for seed := uint64(1); len(missing) > 0; seed++ {
		if seed > 200 {
			t.Fatalf("no run had an election of the kinds %q", missing)
		}
		s := New(options(seed).asInProduction())
		runToEnd(t, s)
		missing = slices.DeleteFunc(missing, func(kind string) bool { return s.stats.elections[kind] > 0 })
		t.Logf("missing after seed %d: %q", seed, missing)
	}
}

// The kinds are the origins of a new leader, and the reason codes of the controller's decisions that elect one. The
// balancer does not run here.
// Its moves are reassignments with other codes, and the removal of a broker begins with a drain.
func TestRunsReachEveryKindOfElection(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: searches many seeds to test the simulator itself")
	}
	t.Parallel()
	reach(t, func(seed uint64) Options { return outages(seed, true) }, completeLog)
	reach(t, func(seed uint64) Options { return DefaultOptions(seed).withRestore() }, restoreComplete, restoreForced)
	reach(t, func(seed uint64) Options {
		o := outages(seed, false)
		o.Elections, o.Unclean, o.Configs = time.Second, true, 100*time.Millisecond
		return o
	},
		"the ISR", "the ELR", "the only replica", "an added replica",
		"probe_refused", "controlled_shutdown", "broker_registered", "broker_unfenced", "isr_altered",
		"broker_drained", "broker_held_fenced", "replica_damaged", "leaders_balanced", "preferred_election_requested",
		"logs_compared", "unclean_recovery", "unclean_election_enabled", uncleanRequested)
	for reason, stage := range staged {
		t.Run(reason, func(t *testing.T) {
			s, h := replicated(t)
			stage(s, h)
			for i := 0; i < 60 && s.stats.elections[reason] == 0; i++ {
				s.runFor(time.Second)
			}
			if runToEnd(t, s); s.stats.elections[reason] == 0 {
				t.Errorf("the run had only the elections %v", s.stats.elections)
			}
		})
	}
}

// The replicas must differ at a restore, and the checker must notice a leader that lacks acknowledged records.
func TestTheCheckerFindsAStaleLeaderAfterARestore(t *testing.T) {
	for seed := range uint64(60) {
		o := DefaultOptions(seed + 1).withRestore().asInProduction()
		o.Plant = TrustSnapshot
		s := New(o)
		if v := s.Run(); v != nil && v.Invariant == 24 && s.check.reason == restoreComplete {
			t.Logf("seed %d: %s", o.Seed, v)
			return
		}
	}
	t.Fatal("the planted fault was not found")
}
