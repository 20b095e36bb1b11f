package active

import (
	"context"
	"testing"
)

// withVerification makes the Core emit VerifyLeader effects. The Core never calls the function itself.
func withVerification(c *Config) { c.VerifyLeader = func(context.Context, uint64) error { return nil } }

func TestVerificationCoversOnlyEarlierDecisions(t *testing.T) {
	n := withKey(t, "a", withVerification)
	early, late := putOp("a"), putOp("a")
	n.step(Submitted{early})
	first := n.verification
	n.step(Submitted{late})
	n.wantUnanswered(early, late)
	n.step(LeaderVerified{ID: first.ID}, LeaderVerified{ID: first.ID})
	n.want(early, exists)
	n.wantUnanswered(late)
	n.step(LeaderVerified{ID: n.verification.ID})
	n.want(late, exists)
	if ops, _ := n.core.QueueLen(); ops != 0 || len(n.proposals) != 0 || first.Term != 1 {
		t.Fatalf("%d queued requests, %d proposals, term %d; want 0, 0, 1", ops, len(n.proposals), first.Term)
	}
}

func TestFailedVerificationFallsBackToARenewal(t *testing.T) {
	n := withKey(t, "a", withVerification)
	op := putOp("a")
	n.step(Submitted{op})
	n.step(LeaderVerified{ID: n.verification.ID, Err: context.DeadlineExceeded})
	n.wantUnanswered(op)
	n.commit(n.takeProposal())
	n.want(op, exists)
}

func TestWritesDoNotWaitForAVerification(t *testing.T) {
	n := withKey(t, "a", withVerification)
	rejected, write, later := putOp("a"), putOp("b"), putOp("b")
	n.step(Submitted{rejected})
	overtaken := n.verification
	n.step(Submitted{write})
	n.commit(n.takeProposal())
	n.want(write, done)
	n.want(rejected, exists)
	n.step(Submitted{later})
	n.step(LeaderVerified{ID: overtaken.ID})
	n.wantUnanswered(later)
}
