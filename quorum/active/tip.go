package active

import (
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// tip is the speculative state of an open claim: the image at the claim plus every batch decided since then. It lets
// the controller decide a request before the previous one is committed. For example, the second of two CreateTopics
// requests for the same name sees the first one's topic, although both go into one entry.
//
//	applied image | inFlight (in Raft) | staged (not yet proposed) | tip.image
type tip struct {
	epoch       int64
	claimOffset int64
	// image must never be published, because it may contain batches that are never committed.
	image *fsm.Image

	// staged holds the batches that are folded into image but not yet proposed, oldest first.
	staged      []staged
	stagedBytes int
	// inFlight holds the proposed entries without an outcome, oldest first.
	inFlight      []*proposal
	inFlightBytes int
	// held contains the decisions that wait for a leadership proof. It grows only while nothing is staged; see hold.
	held held
}

// held holds the decisions that wrote nothing and wait for a leadership proof; see readindex.go.
type held struct {
	decisions []*decided
	// bytes is the total size of their requests.
	bytes int
	// verifying is the round of heartbeats in flight, or nil. verifyFailed is set if the last one failed.
	verifying    *verification
	verifyFailed bool
}

// drain removes and returns all decisions. The result of a verification in flight will be ignored.
func (h *held) drain() []*decided {
	all := h.decisions
	*h = held{}
	return all
}

// staged is a batch that is decided but not yet proposed.
type staged struct {
	batch *metadatav1.Batch
	size  int
	// before and after are the tip's image without and with the batch.
	before *fsm.Image
	after  *fsm.Image
	// owner is the decision that produced the batch. last is set on its final batch.
	owner *decided
	last  bool
	// waiters are decisions that wrote nothing and were made while this was the newest batch.
	waiters []*decided
}

// proposal is an entry that was submitted to the Log.
type proposal struct {
	id          uint64
	epoch       int64
	claimOffset int64
	first       int64
	bytes       int
	// applied is set if this node applied the entry while it was in flight. It overrides any error of the Log.
	applied bool
	// after is the tip after the entry.
	after *fsm.Image
	// owners are the decisions with a batch in this entry. waiters are the decisions that complete when it is applied:
	// owners whose final batch it contains, and decisions that wrote nothing.
	owners  []*decided
	waiters []*decided
	// barriers holds the linearizable reads that complete when this entry is applied.
	barriers []*Op
}

// decided tracks a decision until its response is sent. A decision can span several entries, for example the fencing of
// a broker with 100,000 partitions, so a failover can leave it partly applied.
type decided struct {
	// ops are the request and its retries.
	ops     []*Op
	outcome Outcome
	// writes is set if the decision has batches. begun is set once one of them is applied, and done once all are. lost
	// is set once one of them can no longer be applied.
	writes bool
	begun  bool
	lost   bool
	done   bool
	// unknown counts the decision's proposed entries that have no outcome yet.
	unknown int
}

// canPropose reports whether the limits allow another entry in flight.
func (t *tip) canPropose(depth int) bool {
	return len(t.inFlight) < depth && t.inFlightBytes+fsm.MaxEntryBytes <= MaxInFlightBytes
}

// stage adds a decision's batches and advances the image.
func (t *tip) stage(parts []staged) {
	for _, p := range parts {
		t.stagedBytes += p.size + batchOverhead
	}
	t.staged = append(t.staged, parts...)
	t.image = parts[len(parts)-1].after
}

// waitForPending makes d wait for the newest batch that is not yet applied. It returns false if all batches are
// applied.
func (t *tip) waitForPending(d *decided) bool {
	switch {
	case len(t.staged) > 0:
		last := &t.staged[len(t.staged)-1]
		last.waiters = append(last.waiters, d)
	case len(t.inFlight) > 0:
		last := t.inFlight[len(t.inFlight)-1]
		last.waiters = append(last.waiters, d)
	default:
		return false
	}
	return true
}

// hold makes d wait for a leadership proof. An entry that is already in flight is no proof: it may have been committed
// before the process was paused and another leader elected.
func (t *tip) hold(d *decided, size int) {
	if len(t.staged) > 0 {
		t.waitForPending(d)
		return
	}
	t.held.decisions = append(t.held.decisions, d)
	t.held.bytes += size
}

// nextProposal moves staged batches into a new proposal: as many as fit in entryBytes, and at least one.
func (t *tip) nextProposal(id uint64, entryBytes int) (*proposal, []*metadatav1.Batch) {
	f := &proposal{id: id, epoch: t.epoch, claimOffset: t.claimOffset, first: t.staged[0].before.NextOffset()}
	var batches []*metadatav1.Batch
	for _, s := range t.staged {
		if len(batches) > 0 && f.bytes+s.size+batchOverhead > entryBytes {
			break
		}
		f.bytes += s.size + batchOverhead
		batches = append(batches, s.batch)
		if n := len(f.owners); n == 0 || f.owners[n-1] != s.owner {
			f.owners = append(f.owners, s.owner)
			s.owner.unknown++
		}
		if s.last {
			f.waiters = append(f.waiters, s.owner)
		}
		f.waiters = append(f.waiters, s.waiters...)
		f.after = s.after
	}
	t.staged = append([]staged(nil), t.staged[len(batches):]...)
	t.stagedBytes -= f.bytes
	t.inFlight = append(t.inFlight, f)
	t.inFlightBytes += f.bytes
	return f, batches
}

// popApplied removes the first n entries in flight and returns them.
func (t *tip) popApplied(n int) []*proposal {
	landed := t.inFlight[:n:n]
	t.inFlight = append([]*proposal(nil), t.inFlight[n:]...)
	for _, f := range landed {
		t.inFlightBytes -= f.bytes
	}
	return landed
}

// rebase replaces the tip's image with the equal applied image when nothing is pending. The two are folded separately,
// so they would otherwise share less memory with every entry.
func (t *tip) rebase(applied *fsm.Image) {
	if len(t.inFlight) == 0 && len(t.staged) == 0 {
		t.image = applied
	}
}
