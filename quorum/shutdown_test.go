package quorum_test

import (
	"context"
	"testing"
	"time"

	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// TestEveryCallerIsAnsweredAtShutdown: with 64 callers in flight the node stops; every call returns by its deadline.
func TestEveryCallerIsAnsweredAtShutdown(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: keeps 64 callers busy for seconds")
	}
	t.Parallel()
	const rounds, callers, deadline = 20, 64, 5 * time.Second
	for round := range rounds {
		bubble(t, func(t *testing.T) {
			disk := &quorum.Disk{} // without a disk delay, the busy callers would keep virtual time from advancing
			disk.Slow(time.Millisecond)
			c := quorumtest.New(t, 1+2*(round%2), disk.Under)
			leader := c.Active()
			late, loop := make(chan time.Duration, callers), leader.Loop()
			start := time.Now()
			for i := range int32(callers) {
				go func() {
					ctx, cancel := context.WithTimeout(context.Background(), deadline)
					defer cancel()
					for b := i; ctx.Err() == nil; b += callers {
						if err := register(ctx, loop, b); err != nil {
							break
						}
					}
					late <- time.Since(start)
				}()
			}
			time.Sleep(time.Duration(round) * time.Millisecond)
			if round%4 < 2 {
				c.Crash(leader)
			} else if err := c.Terminate(leader); err != nil {
				t.Error(err)
			}
			for range callers {
				if took := <-late; took > deadline {
					t.Errorf("round %d: a caller waited %s", round, took)
				}
			}
		})
	}
}

// This tests the proposer directly, because some of Raft's futures never complete at shutdown.
func TestEveryProposalIsAnsweredAtShutdown(t *testing.T) {
	t.Parallel()
	const rounds, proposals = 20, 64
	for round := range rounds {
		bubble(t, func(t *testing.T) {
			c := quorumtest.New(t, 1, nil)
			leader := c.Active()
			entry := lateEntry(t, leader.Image())
			answers := make([]<-chan active.Answer, proposals)
			for i := range answers {
				answers[i] = leader.Propose(entry, 5*time.Second)
			}
			if round%2 == 0 {
				time.Sleep(time.Duration(round) * 100 * time.Microsecond)
			}
			c.Crash(leader)
			start := time.Now()
			for _, a := range answers {
				<-a
			}
			if took := time.Since(start); took > 0 {
				t.Errorf("round %d: an answer came %s after the node had stopped", round, took)
			}
		})
	}
}
