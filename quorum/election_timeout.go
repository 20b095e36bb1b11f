package quorum

import (
	"time"

	"github.com/hashicorp/raft"
)

// The election timeout adapts to the disk. During an election the candidate and the voters sync their terms and votes.
// If that takes longer than the timeout, every candidate starts over before its votes arrive, and no leader is ever
// elected. The heartbeat timeout, which detects a dead leader, stays fixed.
const (
	// writesPerElection counts the candidate's term, a voter's term and vote, and one spare write.
	writesPerElection = 4
)

// electionTimeout returns a timeout that fits writesPerElection slow writes. It rounds up to a multiple of the
// configured value, so that it rarely changes.
func electionTimeout(configured, slowest time.Duration) time.Duration {
	steps := (writesPerElection*slowest + configured - 1) / configured
	return configured * max(1, steps)
}

func (w *watchdog) adjustElectionTimeout() {
	slowest := w.raft.store.SlowestWrite()
	settings := w.raft.ReloadableConfig()
	want := electionTimeout(w.cfg.timeout(), slowest)
	if settings.ElectionTimeout == want {
		return
	}
	w.logger.Info("adjusting election timeout to disk latency",
		"slowest_write", slowest.String(), "election_timeout", want.String(),
		"previous", settings.ElectionTimeout.String())
	settings.ElectionTimeout = want
	if err := w.raft.ReloadConfig(settings); err != nil {
		w.logger.Error("could not adjust election timeout", "error", err)
	}
}

// blockedOnDisk returns the current term and reports whether this node is a follower that is waiting for a write. It
// reports false once the watchdog considers the write stalled.
func (w *watchdog) blockedOnDisk() (term uint64, held bool) {
	held = w.raft.store.Writing() && w.stall.Load() == nil && w.raft.State() == raft.Follower
	return w.raft.CurrentTerm(), held
}
