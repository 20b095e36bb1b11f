package active

import (
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// tip is the image that the next decision sees: what was applied when the claim was opened, and everything that was
// decided since. It lives as long as the claim.
type tip struct {
	epoch       int64
	claimOffset int64
	// image is never published: it may hold what is never committed.
	image *fsm.Image

	// staged batches are folded into image and not proposed yet, in order.
	staged      []staged
	stagedBytes int
	// inFlight are proposed and not answered yet, in order.
	inFlight      []*proposal
	inFlightBytes int
	// held were decided on image and wait for the next entry, whatever is in it. Invariant: nothing is staged.
	held held
}

// held are decisions that wrote nothing and whose answers wait for an entry that is proposed after them.
type held struct {
	decisions []*decided
	// bytes is the size of their requests.
	bytes int
	// verifying is the round of heartbeats in flight, or nil. verifyFailed is set if the last one failed.
	verifying    *verification
	verifyFailed bool
}

// drain empties it.
func (h *held) drain() []*decided {
	all := h.decisions
	*h = held{}
	return all
}

// staged is a batch that waits for its entry.
type staged struct {
	batch *metadatav1.Batch
	size  int
	// before and after are the tip around the batch.
	before *fsm.Image
	after  *fsm.Image
	// owner made the batch; last says that it is the owner's last one.
	owner *decided
	last  bool
	// waiters changed nothing themselves, and were decided when this was the newest batch.
	waiters []*decided
}

// proposal is an entry that was proposed.
type proposal struct {
	id          uint64
	epoch       int64
	claimOffset int64
	first       int64
	bytes       int
	// after is the tip after the entry.
	after *fsm.Image
	// owners have batches in the entry, each once; those in waiters have their last one here, or rode on it.
	owners  []*decided
	waiters []*decided
	// barriers are answered with the image after the entry.
	barriers []*Op
}

// decided is a request whose decision was made in the open claim.
type decided struct {
	// ops are answered with the decision: the request and its retries.
	ops     []*Op
	outcome Outcome
	// writes tells that the decision made batches; begun that one took effect, lost that one never will, done that all
	// of them did.
	writes bool
	begun  bool
	lost   bool
	done   bool
	// unknown counts the entries with its batches that were handed to the log and whose outcome is not known yet.
	unknown int
}

// canPropose tells whether another entry may be proposed.
func (t *tip) canPropose(depth int) bool {
	return len(t.inFlight) < depth && t.inFlightBytes+fsm.MaxEntryBytes <= MaxInFlightBytes
}

// stage adds a decision's batches.
func (t *tip) stage(parts []staged) {
	for _, p := range parts {
		t.stagedBytes += p.size + batchOverhead
	}
	t.staged = append(t.staged, parts...)
	t.image = parts[len(parts)-1].after
}

// waitForPending makes d wait for everything that it was decided on. It returns false when all of that is applied already.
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

// hold makes d wait for an entry that is yet to be proposed.
func (t *tip) hold(d *decided, size int) {
	if len(t.staged) > 0 {
		t.waitForPending(d)
		return
	}
	t.held.decisions = append(t.held.decisions, d)
	t.held.bytes += size
}

// nextProposal takes as many staged batches as fit an entry of that many bytes, at least one, and makes a flight of them.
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

// rebase replaces the tip by the equal image that was applied, once nothing else is on its way: the two share less
// memory with every entry.
func (t *tip) rebase(applied *fsm.Image) {
	if len(t.inFlight) == 0 && len(t.staged) == 0 {
		t.image = applied
	}
}
