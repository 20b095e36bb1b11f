package quorum_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// These tests run real nodes and follow each one on a separate stream. At the end they check that everything followers
// and callers received is consistent (see quorumtest.History).

// stage is a three-node quorum whose proposals and leadership notifications can be delayed.
type stage struct {
	*quorumtest.Cluster
	t       *testing.T
	history *quorumtest.History
	gates   map[int32]*quorum.ProposalGate
	next    atomic.Int32
	callers sync.WaitGroup
}

func newStage(t *testing.T, change func(*quorum.Config)) *stage {
	s := &stage{t: t, gates: map[int32]*quorum.ProposalGate{}}
	s.next.Store(100)
	s.Cluster = quorumtest.New(t, 3, func(cfg *quorum.Config) {
		if s.gates[cfg.NodeID] == nil {
			s.gates[cfg.NodeID] = &quorum.ProposalGate{}
		}
		s.gates[cfg.NodeID].Under(cfg)
		if change != nil {
			change(cfg)
		}
	})
	s.history = s.Watch()
	s.commit()
	s.AwaitSame()
	return s
}

// call registers a broker through a node and records the response.
func (s *stage) call(n *quorum.Node, broker int32, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	id := idOf(3, broker)
	_, offset, err := active.Do(ctx, n.Loop(), controller.RegisterBroker,
		registration(broker), &metadatav1.Cause{Principal: "test"}, id)
	s.history.Answered(id, offset, err)
	return err
}

// begin runs call in the background with a new broker id.
func (s *stage) begin(n *quorumtest.Node) (broker int32, answer <-chan error) {
	broker = s.next.Add(1)
	told, node := make(chan error, 1), n.Node
	s.callers.Go(func() { told <- s.call(node, broker, 30*time.Second) })
	return broker, told
}

// commit retries until a call succeeds on the active controller.
func (s *stage) commit() {
	s.t.Helper()
	s.Await("a successful call", func() bool {
		n := s.Active()
		if n == nil {
			return false
		}
		_, answer := s.begin(n)
		return <-answer == nil
	})
}

// finish waits for all callers and checks the history.
func (s *stage) finish() {
	s.t.Helper()
	s.callers.Wait()
	s.CheckHistory(s.history)
}

func (s *stage) gate(n *quorumtest.Node) *quorum.ProposalGate { return s.gates[n.ID] }

// hold starts a call whose entry is stopped before it reaches Raft.
func (s *stage) hold(n *quorumtest.Node) (broker int32, answer <-chan error) {
	s.t.Helper()
	s.gate(n).Close()
	broker, answer = s.begin(n)
	s.Await("the decision", func() bool { return s.gate(n).Held() == 1 })
	return broker, answer
}

// handOver transfers leadership and waits for it to take effect.
func (s *stage) handOver(from, to *quorumtest.Node) {
	s.t.Helper()
	if err := from.HandOverTo(to.Node); err != nil {
		s.t.Fatal(err)
	}
	s.Await(to.Name+" to lead", func() bool { return to.Status().RaftState == "Leader" })
}

// wantAbsent checks that no node has the broker and that its caller got a definite failure.
func (s *stage) wantAbsent(broker int32, answer <-chan error) {
	s.t.Helper()
	if err := <-answer; !active.IsRefused(err, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER) {
		s.t.Errorf("the caller of a dropped decision got %v, want a definite failure", err)
	}
	for _, n := range s.Running() {
		if hasBroker(n, broker) {
			s.t.Errorf("I21: %s has broker %d, which a deposed controller registered", n.Name, broker)
		}
	}
}

// A deposed controller's proposal must have no effect, whether its node is a follower or the leader again when it
// reaches Raft.
func TestProposalHeldUntilAnotherHasLedAndClaimed(t *testing.T) {
	t.Parallel()
	t.Run("its node follows", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			s := newStage(t, nil)
			old, other := s.Active(), s.Others(s.Active())[0]
			broker, answer := s.hold(old)
			s.handOver(old, other)
			s.commit()
			s.gate(old).Release(1)
			s.wantAbsent(broker, answer)
			s.gate(old).Open()
			s.commit()
			s.finish()
		})
	})
	t.Run("its node leads again", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			s := newStage(t, nil)
			old, other := s.Active(), s.Others(s.Active())[0]
			broker, answer := s.hold(old)
			s.handOver(old, other)
			s.commit()
			s.gate(old).Open()
			s.handOver(other, old)
			s.commit()
			s.gate(old).Release(1)
			s.wantAbsent(broker, answer)
			s.commit()
			s.finish()
		})
	})
	t.Run("its node leads again and has not claimed", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			s := newStage(t, nil)
			old, other := s.Active(), s.Others(s.Active())[0]
			broker, answer := s.hold(old)
			s.handOver(old, other)
			s.commit()
			s.handOver(other, old)
			s.Await("the claim", func() bool { return s.gate(old).Held() >= 2 })
			s.gate(old).Open()
			s.gate(old).Release(s.gate(old).Held())
			s.wantAbsent(broker, answer)
			s.commit()
			s.finish()
		})
	})
}

// The node is re-elected with no other claim in between. Only the epoch marks its earlier proposal as stale (I2).
func TestLeadershipLostAndWonAtOnce(t *testing.T) {
	t.Parallel()
	for name, coalesced := range map[string]bool{"two hints": false, "one hint": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := newStage(t, nil)
				old, other := s.Active(), s.Others(s.Active())[0]
				term := old.Status().Term
				broker, answer := s.hold(old)
				s.gate(other).Close() // it becomes leader, but its claim never reaches the log
				release := func() {}
				if coalesced {
					release = s.gate(old).HoldHints()
				}
				s.handOver(old, other)
				s.handOver(other, old)
				if got := old.Status().Term; got < term+2 {
					t.Fatalf("term %d after term %d", got, term)
				}
				s.gate(old).Release(1) // before any claim of the new term
				s.Await("the entry to be dropped", func() bool { return old.Dropped() > 0 })
				s.gate(old).Open()
				release()
				s.gate(old).Release(s.gate(old).Held())
				s.wantAbsent(broker, answer)
				s.commit()
				s.gate(other).Open()
				s.finish()
			})
		})
	}
}

// holdTwo starts two calls in separate entries and holds both. The second depends on the first.
func (s *stage) holdTwo(n *quorumtest.Node) (second int32, answer <-chan error) {
	s.hold(n)
	second, answer = s.begin(n)
	s.Await("the second decision", func() bool { return s.gate(n).Held() == 2 })
	return second, answer
}

func newDeepStage(t *testing.T) *stage {
	return newStage(t, func(cfg *quorum.Config) { quorum.SetDepth(cfg, 4) })
}

// The first of two entries is lost, and a new claim in the same term takes its offset. The second entry then has the
// right epoch and first offset. Only its claim offset marks it as stale (I2).
func TestSecondEntryOfALostClaimIsDropped(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		s := newDeepStage(t)
		n := s.Active()
		claim := n.Image().ClaimOffset()
		second, answer := s.holdTwo(n)
		s.gate(n).Lose(1, false)
		s.Await("the next claim", func() bool { return s.gate(n).Held() == 2 })
		s.gate(n).Swap()
		s.gate(n).Release(1)
		s.Await("the next claim to be applied", func() bool { return n.Image().ClaimOffset() > claim })
		s.gate(n).Release(1)
		s.gate(n).Open()
		s.Await("the entry to be dropped", func() bool { return n.Dropped() > 0 })
		s.wantAbsent(second, answer)
		s.commit()
		s.finish()
	})
}

// The first of two entries is lost, and the second reaches the log. Its epoch and claim are right. Only its first
// offset shows that its predecessor is missing (I2).
func TestEntryAfterALostOneIsDropped(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		s := newDeepStage(t)
		n := s.Active()
		second, answer := s.holdTwo(n)
		s.gate(n).Lose(1, true)
		s.gate(n).Release(1)
		s.Await("the entry to be dropped", func() bool { return n.Dropped() > 0 })
		s.gate(n).Open()
		s.gate(n).Release(s.gate(n).Held())
		s.wantAbsent(second, answer)
		s.commit()
		s.finish()
	})
}

// A new leader is deposed before it learns whether its claim was committed.
func TestClaimThatDiesHalfWay(t *testing.T) {
	t.Parallel()
	t.Run("it is in its own log only", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			s := newStage(t, nil)
			first, second := s.Active(), s.Others(s.Active())[0]
			s.gate(second).Close()
			s.handOver(first, second)
			s.Await("the claim", func() bool { return s.gate(second).Held() == 1 })
			waiting, answer := s.begin(second)
			s.Isolate(second)
			s.gate(second).Open()
			s.gate(second).Release(1)
			s.Await("another claim", func() bool { a := s.Active(); return a != nil && a != second })
			s.commit()
			s.Heal(second)
			s.wantAbsent(waiting, answer)
			s.finish()
		})
	})
	t.Run("it is committed by the next leader", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			s := newStage(t, nil)
			first, second := s.Active(), s.Others(s.Active())[0]
			s.gate(second).Close()
			s.handOver(first, second)
			s.Await("the claim", func() bool { return s.gate(second).Held() == 1 })
			waiting, answer := s.begin(second)
			before := map[*quorumtest.Node]uint64{}
			for _, n := range s.Others(second) {
				before[n] = n.Status().LastIndex
				s.Net.Cut(n.Name, second.Name) // its requests arrive, but the responses do not
			}
			s.gate(second).Open()
			s.gate(second).Release(1)
			for n, last := range before {
				s.Await("the claim in the log of "+n.Name, func() bool { return n.Status().LastIndex > last })
			}
			s.Await("another claim", func() bool { a := s.Active(); return a != nil && a != second })
			if second.Status().Active {
				t.Error("I21: the node is active although its claim was never acknowledged")
			}
			s.commit()
			for _, n := range s.Others(second) {
				s.Net.Heal(n.Name, second.Name)
			}
			s.wantAbsent(waiting, answer)
			s.finish()
		})
	})
}

// One follower needs a snapshot over a slow link, and the other's disk hangs. Nothing commits until one recovers, and
// waiting callers get accurate results.
func TestFollowerRestoresWhileTheOtherStalls(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		disks := map[int32]*quorum.Disk{}
		s := newStage(t, func(cfg *quorum.Config) {
			cfg.TrailingBytes = 1
			if disks[cfg.NodeID] == nil {
				disks[cfg.NodeID] = &quorum.Disk{}
			}
			disks[cfg.NodeID].Under(cfg)
		})
		leader := s.Active()
		behind, stalls := s.Others(leader)[0], s.Others(leader)[1]
		s.Isolate(behind)
		for range 20 {
			s.commit()
		}
		for _, n := range s.Others(behind) {
			if err := n.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		before := behind.Status().SnapshotIndex
		release := disks[stalls.ID].Hang()
		defer release()
		var waiting []<-chan error
		for range 5 {
			_, answer := s.begin(leader)
			waiting = append(waiting, answer)
		}
		s.Net.Delay(leader.Name, behind.Name, 50*time.Millisecond)
		s.Heal(behind)
		for i, answer := range waiting {
			if err := <-answer; err != nil {
				t.Errorf("call %d, committed by the leader and the follower that was restored: %v", i, err)
			}
		}
		if got := behind.Status().SnapshotIndex; got <= before {
			t.Errorf("%s was sent no snapshot: its last is at index %d", behind.Name, got)
		}
		release()
		s.finish()
	})
}

// The leader stops, gracefully or not, with 64 calls in flight.
func TestShutdownUnderLoadReturnsAccurateResults(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		disk := &quorum.Disk{} // without a disk delay, the busy callers would keep virtual time from advancing
		s := newStage(t, disk.Under)
		disk.Slow(time.Millisecond)
		for round := range 6 {
			leader := s.Active()
			for range 64 {
				s.begin(leader)
			}
			time.Sleep(time.Duration(round) * time.Millisecond)
			if round%2 == 0 {
				s.Crash(leader)
			} else if err := s.Terminate(leader); err != nil {
				t.Error(err)
			}
			s.Await("another claim", func() bool { return s.Active() != nil })
			s.commit()
			s.Start(leader)
			s.AwaitSame()
		}
		s.finish()
		if entries, done, notDone, unknown := s.history.Counts(); done == 0 || notDone+unknown == 0 {
			t.Errorf("%d entries, %d done, %d not done, %d unknown: there was no load, or no shutdown",
				entries, done, notDone, unknown)
		}
	})
}

var faultSeeds = flag.Uint("faults.seeds", 1, "number of fault sequences for TestOneHistoryUnderManyFaults")

// Callers use every node during partitions, kills, restarts, transfers and slow disks. The seed fixes the order of the
// faults, but not goroutine scheduling.
func TestOneHistoryUnderManyFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*faultSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T) { manyFaults(t, rand.New(rand.NewPCG(seed, 88))) })
		})
	}
}

func manyFaults(t *testing.T, dice *rand.Rand) {
	disk := &quorum.Disk{}
	s := newStage(t, func(cfg *quorum.Config) {
		disk.Under(cfg)
		cfg.SnapshotBytes, cfg.TrailingBytes = 20_000, 1
	})
	disk.Slow(time.Millisecond)
	for range 30 {
		for range 8 {
			s.begin(s.Nodes[dice.IntN(len(s.Nodes))])
		}
		time.Sleep(time.Duration(dice.IntN(20)) * time.Millisecond)
		victim := s.Nodes[dice.IntN(len(s.Nodes))]
		switch dice.IntN(5) {
		case 0:
			s.Isolate(victim)
			time.Sleep(time.Duration(dice.IntN(2000)) * time.Millisecond)
			s.Heal(victim)
		case 1:
			s.Crash(victim)
			time.Sleep(time.Duration(dice.IntN(500)) * time.Millisecond)
			s.Start(victim)
		case 2:
			if a := s.Active(); a != nil && a != victim {
				_ = a.HandOverTo(victim.Node) // it may have lost leadership meanwhile
			}
		case 3:
			other := s.Nodes[dice.IntN(len(s.Nodes))]
			s.Net.Cut(victim.Name, other.Name)
			time.Sleep(time.Duration(dice.IntN(1500)) * time.Millisecond)
			s.Net.Heal(victim.Name, other.Name)
		case 4:
			disk.Slow(time.Duration(dice.IntN(30)) * time.Millisecond)
		}
	}
	disk.Slow(time.Millisecond)
	s.finish()
	entries, done, notDone, unknown := s.history.Counts()
	t.Logf("%d entries; callers: %d done, %d not done, %d unknown", entries, done, notDone, unknown)
	if done < 20 || notDone == 0 {
		t.Error("too few requests completed for a meaningful check")
	}
}

// registration returns the registration request of a broker.
func registration(broker int32) *controllerv1.RegisterRequest {
	return &controllerv1.RegisterRequest{
		Features: fsm.FeaturesProto(fsm.Supported()),
		BrokerId: broker, IncarnationId: idOf(1, broker).Bytes(), PreviousBrokerEpoch: -1,
		Directories: [][]byte{idOf(2, broker).Bytes()},
		Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 10000 + uint32(broker)}},
	}
}
