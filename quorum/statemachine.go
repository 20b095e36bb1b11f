package quorum

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// stateMachine implements raft.FSM on top of package fsm. Apply, Snapshot and Restore run one at a time on Raft's FSM
// goroutine. They must not wait: Raft's main goroutine would back up behind them while heartbeats continue, so no other
// node would take over.
type stateMachine struct {
	logger hclog.Logger
	// clusterID and lineage must match in every snapshot that is restored.
	clusterID string
	lineage   fsm.LineageID
	// Callbacks: published for each applied entry, observed for each applied or dropped entry, and restored after a
	// snapshot is loaded. They must not block.
	published func(*controllerv1.EntryApplied, *fsm.Image)
	observed  func(fsm.Result, *metadatav1.Envelope)
	restored  func(*fsm.Image)
	// configured receives each committed configuration, even while the image is frozen. It may be nil.
	configured func(index uint64, configuration raft.Configuration)
	// froze is called once when the image freezes.
	froze func()
	// beforeSnapshot runs before a snapshot is written, outside the FSM goroutine. It may block, and an error cancels
	// the snapshot. It may be nil.
	beforeSnapshot func() error

	image   atomic.Pointer[fsm.Image] // never nil once Raft has started
	fault   atomic.Pointer[fault]     // nil while the image can be trusted
	index   atomic.Uint64             // Raft index of the last entry seen
	dropped atomic.Uint64             // entries that failed the guard
}

// fault is the reason why the image cannot be trusted.
type fault struct {
	// frozen is true if an entry could not be applied (I3), which stops all updates. It is false for a digest mismatch
	// (I1), after which updates continue.
	frozen bool
	err    error
}

func (f *fault) Error() string { return f.err.Error() }

// err returns why the image cannot be trusted, or nil.
func (m *stateMachine) err() error {
	if f := m.fault.Load(); f != nil {
		return f
	}
	return nil
}

var _ raft.BatchingFSM = (*stateMachine)(nil)

// ApplyBatch applies committed entries in order and returns an fsm.Result for each command.
func (m *stateMachine) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	for i, log := range logs {
		answers[i] = m.Apply(log)
	}
	return answers
}

// Apply applies one committed entry.
func (m *stateMachine) Apply(log *raft.Log) any {
	m.index.Store(log.Index)
	if log.Type == raft.LogConfiguration && m.configured != nil {
		m.configured(log.Index, raft.DecodeConfiguration(log.Data))
	}
	if log.Type != raft.LogCommand {
		return nil
	}
	img := m.image.Load()
	if f := m.fault.Load(); f != nil && f.frozen {
		return fsm.Result{Outcome: fsm.Broken, Image: img, Err: f.err}
	}
	envelope, err := fsm.DecodeEnvelope(log.Data)
	if err != nil {
		return m.freeze(log, fsm.Result{Outcome: fsm.Broken, Image: img, Err: err})
	}
	result := fsm.Apply(img, fsm.Entry{Envelope: envelope, ControllerEpoch: img.EpochBase() + int64(log.Term)})
	m.storeResult(log, envelope, &result)
	return result
}

// storeResult publishes the new image, or records why the entry had no effect.
func (m *stateMachine) storeResult(log *raft.Log, envelope *metadatav1.Envelope, result *fsm.Result) {
	switch result.Outcome {
	case fsm.Applied:
		m.image.Store(result.Image)
		if result.Alarm != nil {
			m.alarm(log, result.Alarm)
		}
		m.published(&controllerv1.EntryApplied{
			FirstMetadataOffset: result.FirstOffset,
			ControllerEpoch:     result.ControllerEpoch,
			Envelope:            log.Data,
		}, result.Image)
		m.observed(*result, envelope)
	case fsm.Dropped:
		m.dropped.Add(1)
		m.logger.Info("ignored a stale metadata entry", "index", log.Index, "term", log.Term, "reason", result.Mismatch)
		m.observed(*result, envelope)
	case fsm.Broken:
		*result = m.freeze(log, *result)
	}
}

// freeze stops all updates of the image. Skipping just the bad entry would let this node diverge from the others.
func (m *stateMachine) freeze(log *raft.Log, result fsm.Result) fsm.Result {
	result.Err = fmt.Errorf("I3: committed entry %d of term %d cannot be applied: %w", log.Index, log.Term, result.Err)
	m.fault.Store(&fault{frozen: true, err: result.Err})
	m.logger.Error("metadata is frozen; this node has stopped serving it", "error", result.Err,
		"metadata_offset", result.Image.AppliedOffset())
	m.froze()
	return result
}

// alarm records the first digest mismatch. Entries are still applied, so that an operator can compare the nodes.
func (m *stateMachine) alarm(log *raft.Log, mismatch *fsm.Mismatch) {
	err := fmt.Errorf("I1: digest mismatch before entry %d of term %d: %w", log.Index, log.Term, mismatch)
	if m.fault.CompareAndSwap(nil, &fault{err: err}) {
		m.logger.Error("metadata differs from the controller's; this node has stopped serving it", "error", err,
			"metadata_offset", m.image.Load().AppliedOffset())
	}
}

// Snapshot captures the current image. It refuses a faulty image, which a snapshot could spread to other nodes.
func (m *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	if f := m.fault.Load(); f != nil {
		return nil, fmt.Errorf("cannot take a snapshot of faulty metadata: %w", f)
	}
	return &imageSnapshot{image: m.image.Load(), beforeSnapshot: m.beforeSnapshot}, nil
}

// Restore replaces the image with a snapshot. On error the image is unchanged.
func (m *stateMachine) Restore(r io.ReadCloser) error {
	img, err := fsm.ReadSnapshot(r)
	if err != nil {
		return fmt.Errorf("read the snapshot: %w", err)
	}
	if img.ClusterID() != m.clusterID || img.Lineage().ID != m.lineage {
		return fmt.Errorf("the snapshot belongs to cluster %s, lineage %s, but this node belongs to cluster %s, lineage %s",
			img.ClusterID(), img.Lineage().ID, m.clusterID, m.lineage)
	}
	if old := m.image.Load(); old != nil && img.NextOffset() < old.NextOffset() {
		return fmt.Errorf("I6: the snapshot ends at metadata offset %d, but this node is already at %d",
			img.AppliedOffset(), old.AppliedOffset())
	}
	m.image.Store(img)
	if f := m.fault.Swap(nil); f != nil {
		m.logger.Info("faulty metadata was replaced by a snapshot", "fault", f)
	}
	m.restored(img)
	return nil
}

// imageSnapshot implements raft.FSMSnapshot. Images are immutable, so it needs no copy.
type imageSnapshot struct {
	image          *fsm.Image
	beforeSnapshot func() error // see stateMachine
}

// Persist writes the image; raft closes the sink, or cancels it when this fails.
func (s *imageSnapshot) Persist(sink raft.SnapshotSink) error {
	if s.beforeSnapshot != nil {
		if err := s.beforeSnapshot(); err != nil {
			return err
		}
	}
	if err := fsm.WriteSnapshot(s.image, sink); err != nil {
		return fmt.Errorf("write the snapshot: %w", err)
	}
	return nil
}

// Release implements raft.FSMSnapshot.
func (s *imageSnapshot) Release() {}
