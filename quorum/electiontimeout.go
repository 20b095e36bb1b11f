package quorum

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft's clock of an election runs while the candidate and its voters write their terms and votes. On a disk that needs
// longer for these writes than the clock grants, every candidate begins anew before its votes can arrive, and a quorum
// that lost its leader never has one again. So the clock follows the disk: never faster than configured, slower as long
// as writes are slow. How soon a dead leader is missed is another clock, which stays as it is.
const (
	// writesPerElection of the store fit into an election: the candidate's term, then a voter's term and vote, and one to spare.
	writesPerElection = 4
)

// electionTimeout is Raft's clock of an election where the slowest write takes so long: a multiple of the configured one,
// so that it does not change with every write.
func electionTimeout(configured, slowest time.Duration) time.Duration {
	steps := (writesPerElection*slowest + configured - 1) / configured
	return configured * max(1, steps)
}

// adjustElectionTimeout sets the clock after the disk.
func (m *member) adjustElectionTimeout() {
	slowest := m.store.SlowestWrite()
	settings := m.raft.ReloadableConfig()
	want := electionTimeout(m.cfg.timeout(), slowest)
	if settings.ElectionTimeout == want {
		return
	}
	m.logger.Info("elections follow the pace of the disk", "slowest_write", slowest.String(), "election_timeout", want.String(),
		"before", settings.ElectionTimeout.String())
	settings.ElectionTimeout = want
	if err := m.raft.ReloadConfig(settings); err != nil {
		m.logger.Error("the election timeout stays as it is", "error", err)
	}
}

// blockedOnDisk tells the present term, and whether the disk holds up a follower: a write has not returned, and the watchdog
// has not given it up yet.
func (m *member) blockedOnDisk() (term uint64, held bool) {
	held = m.store.Writing() && m.stall.Load() == nil && m.raft.State() == raft.Follower
	return m.raft.CurrentTerm(), held
}
