package quorum

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/transport"
)

const (
	// negotiateTimeout bounds how long the first leader of a new cluster waits for the status of the other voters.
	negotiateTimeout = 2 * time.Second
	// negotiateRetry is the delay between two status requests to a voter.
	negotiateRetry = 100 * time.Millisecond
)

// negotiateDigestVersion returns the digest version for the next claim of a newly elected leader.
//
// The first claim of a lineage fixes the version (ADR 0040), and a node that cannot read it freezes. So the result is
// the newest version that every voter supports. A voter that does not respond counts as supporting only version 0,
// which is slower but always safe. For any later claim the result is 0, which leaves the field out.
func (m *member) negotiateDigestVersion() fsm.DigestVersion {
	img := m.machine.image.Load()
	if img == nil || img.ClaimOffset() >= 0 || img.DigestVersion() == fsm.NewestDigest || m.logHasClaim() {
		return 0
	}
	ctx, cancel := context.WithTimeout(m.ctx, negotiateTimeout)
	defer cancel()
	version := fsm.NewestDigest
	for _, peer := range m.otherVoters() {
		if supported, err := m.newestDigestOf(ctx, peer); supported < version {
			version = supported
			m.logger.Warn("using an older metadata checksum: a voter is unreachable or runs an older version",
				"voter", peer.NodeID, "digest_version", version, "error", err)
		}
	}
	return version
}

// newestDigestOf returns the newest digest version that a peer supports. It retries until ctx is done.
func (m *member) newestDigestOf(ctx context.Context, peer transport.PeerID) (fsm.DigestVersion, error) {
	for {
		found, err := m.find(ctx, peer)
		if err == nil {
			return fsm.DigestVersion(max(found.status.GetNewestDigestVersion(), 0)), nil
		}
		select {
		case <-time.After(negotiateRetry):
		case <-ctx.Done():
			return 0, err
		}
	}
}

// logHasClaim reports whether the Raft log has a claim that is not applied yet, as it does after a restart. The first
// command in a log is always a claim. An unreadable entry counts as one, which is the safe answer.
func (m *member) logHasClaim() bool {
	for index := m.snaps.index.Load() + 1; index <= m.raft.LastIndex(); index++ {
		var entry raft.Log
		if m.entries.GetLog(index, &entry) != nil || entry.Type == raft.LogCommand {
			return true
		}
	}
	return false
}
