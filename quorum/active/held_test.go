package active

import (
	"fmt"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// withKey returns an active node whose image contains key.
func withKey(t *testing.T, key string, mutate ...func(*Config)) *node {
	t.Helper()
	n := newNode(t, mutate...)
	n.claimed(1)
	op := putOp(key)
	n.step(Submitted{op})
	n.commit(n.takeProposal())
	n.want(op, done)
	return n
}

// Without Config.VerifyLeader, one renewal proves leadership for all waiting rejections.
func TestRefusalsOfAnIdleControllerShareOneRenewal(t *testing.T) {
	n := withKey(t, "a")
	refused, read := putOp("a"), getOp("b")
	n.step(Submitted{refused}, Submitted{read})
	n.wantUnanswered(refused, read)
	if len(n.proposals) != 1 || !n.proposals[0].Claim {
		t.Fatalf("%d proposals, want one claim", len(n.proposals))
	}
	if s := n.core.Status(); !s.Active {
		t.Fatal("the node does not count as active while it renews its claim")
	}
	n.commit(n.takeProposal())
	n.want(refused, exists)
	if n.want(read, done).Reply != false {
		t.Fatal("the read saw what is not there")
	}
	if len(n.proposals) != 0 || n.core.counts.Claims != 1 || n.core.counts.Renewals != 1 {
		t.Fatalf("%d proposals left, %d claims, %d renewals", len(n.proposals), n.core.counts.Claims, n.core.counts.Renewals)
	}
}

// Under load, a rejection waits for the next write. The entry in flight is not enough, because it may have been
// committed before the request arrived.
func TestARefusalSharesTheNextEntry(t *testing.T) {
	for _, depth := range []int{1, 2} {
		t.Run(fmt.Sprintf("depth %d", depth), func(t *testing.T) {
			n := withKey(t, "a", withDepth(depth))
			first, refused, second := putOp("b"), putOp("a"), putOp("c")
			n.step(Submitted{first})
			n.step(Submitted{refused})
			n.step(Submitted{second})
			n.commit(n.takeProposal())
			n.want(first, done)
			n.wantUnanswered(refused, second)
			p := n.takeProposal()
			if p.Claim {
				t.Fatal("the claim is renewed though there is an entry to wait for")
			}
			n.commit(p)
			n.want(refused, exists)
			n.want(second, done)
			if len(n.proposals) != 0 {
				t.Fatal("an unnecessary entry was proposed")
			}
		})
	}
}

func TestARefusalBehindAWriteOfTheSameStepWaitsForItsEntryOnly(t *testing.T) {
	n := newNode(t)
	n.claimed(1)
	write, refused := putOp("a"), putOp("a")
	n.step(Submitted{write}, Submitted{refused})
	n.commit(n.takeProposal())
	n.want(write, done)
	n.want(refused, exists)
	if len(n.proposals) != 0 {
		t.Fatal("an unnecessary entry was proposed")
	}
}

func TestAllowStaleSkipsTheLeadershipProof(t *testing.T) {
	n := withKey(t, "a")
	idle := putOp("a").AllowStale()
	n.step(Submitted{idle})
	n.want(idle, exists)
	write, busy := putOp("b"), putOp("b").AllowStale()
	n.step(Submitted{write})
	n.step(Submitted{busy})
	n.wantUnanswered(busy)
	n.commit(n.takeProposal())
	n.want(busy, exists)
	if len(n.proposals) != 0 {
		t.Fatal("an unnecessary entry was proposed")
	}
}

// A controller wakes from a pause after another node has led. It must not respond from its old state (I21).
func TestADeposedControllerRefusesNothing(t *testing.T) {
	n := withKey(t, "a")
	refused := putOp("a")
	n.step(Submitted{refused})
	renewal := n.takeProposal()
	t.Run("another claim is seen", func(t *testing.T) {
		n.anotherClaims(2)
		n.want(refused, tryAgain)
		if n.core.Status().Active {
			t.Fatal("it takes itself for active under another node's claim")
		}
	})
	t.Run("and the renewal lands behind it", func(t *testing.T) {
		n.term = 3
		n.commit(renewal)
		if n.core.phase != Open || n.core.counts.Claims != 2 || n.core.counts.Renewals != 0 {
			t.Fatalf("phase %s, %d claims, %d renewals", n.core.phase, n.core.counts.Claims, n.core.counts.Renewals)
		}
	})
}

// Another node's claim is committed before the renewal, but the Core receives the renewal's result first.
func TestARenewalThatLandsBehindAnotherClaimIsANewClaim(t *testing.T) {
	n := withKey(t, "a")
	b := n.registerBroker(1)
	n.run(8*time.Second, b)
	id := fsm.UUID{7}
	first := NewOp(put, "b", nil, id)
	n.step(Submitted{first})
	n.commit(n.takeProposal())
	refused := putOp("a")
	n.step(Submitted{refused})
	renewal := n.takeProposal()
	n.term = 2
	other := fsm.Apply(n.img, fsm.Entry{Envelope: foreignClaim(n.img, 1), ControllerEpoch: n.img.EpochBase() + 2})
	n.img = other.Image
	n.term = 3
	res := fsm.Apply(n.img, fsm.Entry{Envelope: n.envelope(renewal), ControllerEpoch: n.img.EpochBase() + 3})
	n.img = res.Image
	n.answer(renewal, Answer{Result: res})
	n.want(refused, tryAgain)
	retry := NewOp(put, "b", nil, id)
	n.step(Submitted{retry})
	n.commit(n.takeProposal())
	n.want(retry, exists) // the retry cache was cleared with the claim
	n.run(8*time.Second, b)
	if now, _ := n.img.Broker(1); now.Fenced {
		t.Fatal("a broker was fenced for silence before the claim")
	}
}

// A renewal caused by another request must not clear the retry cache.
func TestARetryOverARenewalGetsTheFirstAnswer(t *testing.T) {
	n := newNode(t)
	n.claimed(1)
	id := fsm.UUID{7}
	first := NewOp(put, "a", nil, id)
	n.step(Submitted{first})
	n.commit(n.takeProposal())
	refused := putOp("a")
	n.step(Submitted{refused})
	n.commit(n.takeProposal())
	n.want(refused, exists)
	retry := NewOp(put, "a", nil, id)
	n.step(Submitted{retry})
	if got, want := n.want(retry, done), n.want(first, done); got.Reply != want.Reply {
		t.Fatalf("the retry got %v, the first attempt %v", got.Reply, want.Reply)
	}
}

func TestHeldAnswersOfAClaimThatEnds(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(*node)
	}{
		{"leadership is lost", func(n *node) { n.step(LeadershipHint{Term: 2}) }},
		{"the renewal is refused", func(n *node) { n.answer(n.takeProposal(), Answer{Err: ErrNotAppended}) }},
		{"the renewal is lost", func(n *node) { n.answer(n.takeProposal(), Answer{Err: ErrUnknown}) }},
		{"the image is restored", func(n *node) { n.step(Restored{}) }},
		{"the node stops", func(n *node) {
			for _, e := range n.core.Shutdown() {
				s := e.(Respond)
				n.answers[s.Op] = s.Outcome
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := withKey(t, "a")
			renewing := putOp("a")
			n.step(Submitted{renewing})
			c.end(n)
			n.want(renewing, tryAgain)
		})
		t.Run(c.name+", with an entry in flight", func(t *testing.T) {
			n := withKey(t, "a", withDepth(2))
			write, held := putOp("b"), putOp("a")
			n.step(Submitted{write})
			n.step(Submitted{held})
			n.wantUnanswered(held)
			c.end(n)
			n.want(held, tryAgain)
		})
	}
}

// A continuous stream of rejections must not delay fencing.
func TestPeriodicTasksRunBetweenRenewals(t *testing.T) {
	n := withKey(t, "a")
	b := n.registerBroker(1)
	refused := putOp("a")
	n.step(Submitted{refused})
	for range 200 {
		n.now = n.now.Add(100 * time.Millisecond)
		next := putOp("a")
		n.step(Submitted{next}) // waits for the renewal in flight, then causes the next one
		if at := n.core.NextTick(); at.IsZero() {
			t.Fatal("no tick is wanted while the claim is renewed")
		} else if !n.now.Before(at) {
			n.step(Tick{})
		}
		n.commit(n.takeProposal())
		n.want(refused, exists)
		refused = next
	}
	if now, _ := n.img.Broker(b.ID); !now.Fenced {
		t.Fatal("a broker that was silent for 20 s is not fenced")
	}
}

// Held responses count toward the queue limit (I20).
func TestHeldAnswersCountAsQueued(t *testing.T) {
	n := withKey(t, "a", withDepth(2))
	n.step(Submitted{putOp("b")})
	sized := func() *Op {
		return NewOp(func(*fsm.Image, *controller.Env, *metadatav1.Batch) controller.Decision[string] {
			return controller.Decision[string]{}
		}, &metadatav1.Batch{RequestId: make([]byte, 100)}, nil, fsm.UUID{})
	}
	for range 10 {
		n.step(Submitted{sized()})
	}
	if ops, bytes := n.core.QueueLen(); ops != 10 || bytes < 1000 {
		t.Fatalf("%d requests of %d bytes are queued", ops, bytes)
	}
	n.commit(n.takeProposal())
	if ops, bytes := n.core.QueueLen(); n.core.phase != Claiming || ops != 10 || bytes < 1000 {
		t.Fatalf("%d requests of %d bytes are queued while the claim is renewed", ops, bytes)
	}
	n.commit(n.takeProposal())
	if ops, bytes := n.core.QueueLen(); ops != 0 || bytes != 0 {
		t.Fatalf("%d requests of %d bytes are queued", ops, bytes)
	}
}
