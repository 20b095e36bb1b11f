package metadata

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/invariants"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// defaultImageBytes is the default of Config.ImageBytes. Replaying this much log takes well under a second.
	defaultImageBytes = 8 << 20
	// syncInterval is the time between fsyncs of the log. Entries need no fsync of their own, because the quorum sends
	// them again after a power cut (docs/internals/design/metadata.md#local-copies).
	syncInterval = time.Second
	// catchUpInterval is the time between attempts to write an image after the disk was full.
	catchUpInterval = 5 * time.Second
)

// Config configures a Follower.
type Config struct {
	// Dir is where the metadata log is kept.
	Dir string
	// ClusterID is the expected cluster id. If it is empty, the first snapshot decides.
	ClusterID string
	// Source feeds the follower by calling Position, Snapshot, Entry and Beat on one goroutine until ctx ends.
	Source func(ctx context.Context, f *Follower) error
	// ImageBytes is how much the log grows before a new image is written. 0 means 8 MiB.
	ImageBytes int64
	Logger     hclog.Logger
}

// Subscriber receives each change and the resulting image. It runs before Applied advances, so after Await returns, the
// broker has acted on the change.
type Subscriber func(*fsm.Delta, *fsm.Image)

// Follower is a broker's copy of the metadata.
type Follower struct {
	cfg   Config
	image atomic.Pointer[fsm.Image]
	// appliedImage is the latest image that all subscribers have processed.
	appliedImage atomic.Pointer[fsm.Image]
	progress     *progress
	subscribers  []Subscriber
	// beatEpoch is the highest controller epoch in any Beat. It can be ahead of the image.
	beatEpoch atomic.Int64
	confirmed atomic.Bool
	// frozen and alarm hold the results of Frozen and Alarm.
	frozen, alarm atomic.Pointer[error]
	fatal         context.CancelCauseFunc // set by Run

	// storeMu guards the store's log file. It is not held during the periodic fsync.
	storeMu sync.Mutex
	store   *store
	// writes tracks the appends and syncs that have not returned.
	writes disk.Pending
	// images and writing track the goroutine that writes an image. At most one runs.
	images  sync.WaitGroup
	writing atomic.Bool
	// caughtUpTried is the time of the last attempt of maybeCatchUp. The source's goroutine owns it.
	caughtUpTried time.Time
}

// Open loads the local metadata log. If the directory is empty, Image returns nil until the first snapshot arrives.
func Open(cfg Config) (*Follower, error) {
	if cfg.ImageBytes <= 0 {
		cfg.ImageBytes = defaultImageBytes
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	store, img, err := openStore(cfg.Dir, cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("open metadata log in %s: %w", cfg.Dir, err)
	}
	f := &Follower{cfg: cfg, store: store, progress: newProgress()}
	if img == nil {
		return f, nil
	}
	if cfg.ClusterID != "" && img.ClusterID() != cfg.ClusterID {
		return nil, errors.Join(&ClusterError{Ours: cfg.ClusterID, Theirs: img.ClusterID()}, store.close())
	}
	f.image.Store(img)
	return f, nil
}

// Subscribe adds a subscriber. Subscribers run in the order in which they were added. It must be called before Run.
func (f *Follower) Subscribe(s Subscriber) { f.subscribers = append(f.subscribers, s) }

// Image returns the latest image, or nil before the first. Call it once per request to get a consistent view.
func (f *Follower) Image() *fsm.Image { return f.image.Load() }

// AppliedImage returns the latest image that all subscribers have processed, or nil. It may be one entry behind Image.
func (f *Follower) AppliedImage() *fsm.Image { return f.appliedImage.Load() }

// Applied returns the metadata offset of AppliedImage, or -1 before the first image.
func (f *Follower) Applied() int64 {
	applied, _, _ := f.progress.get()
	return applied
}

// Await waits until Applied reaches offset or ctx is done. It returns ErrClosed if the follower stops first.
func (f *Follower) Await(ctx context.Context, offset int64) error {
	return f.progress.await(ctx, offset)
}

// ControllerEpoch returns the highest controller epoch seen so far, or 0.
func (f *Follower) ControllerEpoch() int64 {
	epoch := f.beatEpoch.Load()
	if img := f.Image(); img != nil {
		epoch = max(epoch, img.ControllerEpoch())
	}
	return epoch
}

// Confirmed reports whether the follower has heard from an up-to-date quorum node since the process started (I22).
// Until then, the image comes from the local log and may be old.
func (f *Follower) Confirmed() bool { return f.confirmed.Load() }

// Frozen returns an error if an entry could not be folded and the image is no longer updated.
func (f *Follower) Frozen() error { return load(&f.frozen) }

// Alarm returns an error if the image's digest did not match the controller's.
func (f *Follower) Alarm() error { return load(&f.alarm) }

// Waiting returns for how long the oldest write or sync of the log has not returned. It does not wait for the disk.
func (f *Follower) Waiting() time.Duration { return f.writes.Longest() }

// Trusted reports whether the image is reliable enough to delete data because of it (I22).
func (f *Follower) Trusted() bool {
	return f.Confirmed() && f.Frozen() == nil && f.Alarm() == nil
}

func load(p *atomic.Pointer[error]) error {
	if err := p.Load(); err != nil {
		return *err
	}
	return nil
}

// Run passes the local image to the subscribers and then follows the source. It returns nil when ctx is canceled. It
// returns early with a *ForeignLineageError, a *ClusterError or a disk error.
func (f *Follower) Run(ctx context.Context) error {
	defer f.progress.close()
	if img := f.Image(); img != nil {
		empty, err := EmptyLike(img)
		if err != nil {
			return err
		}
		f.notify(fsm.Diff(empty, img), img)
	}
	ctx, f.fatal = context.WithCancelCause(ctx)
	defer f.fatal(nil)
	var syncing sync.WaitGroup
	syncing.Go(func() { f.keepSynced(ctx) })
	err := f.cfg.Source(ctx, f)
	f.fatal(nil)
	syncing.Wait()
	f.images.Wait()
	f.storeMu.Lock()
	closed := f.store.skipIfFull(f.store.close())
	f.storeMu.Unlock()
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return errors.Join(cause, closed)
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = nil
	}
	return errors.Join(err, closed)
}

// EmptyLike returns an empty image with the cluster id and lineage of img. The first delta is computed against it.
func EmptyLike(img *fsm.Image) (*fsm.Image, error) {
	lineage := img.Lineage()
	born := &metadatav1.LineageStarted{ClusterId: img.ClusterID(), Lineage: lineage.ID.Proto(), NextMetadataOffset: 1}
	for _, a := range lineage.Ancestors {
		born.Ancestors = append(born.Ancestors, &metadatav1.LineageAncestor{Uuid: a.UUID.Bytes(), ForkOffset: a.ForkOffset})
	}
	empty, err := fsm.Genesis(born)
	if err != nil {
		return nil, fmt.Errorf("create an empty image: %w", err)
	}
	return empty, nil
}

// keepSynced syncs the log every syncInterval.
func (f *Follower) keepSynced(ctx context.Context) {
	tick := time.NewTicker(syncInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := f.store.skipIfFull(f.syncLog()); err != nil {
				f.fatal(err)
				return
			}
		}
	}
}

func (f *Follower) syncLog() error {
	f.storeMu.Lock()
	file, dirty := f.store.file, f.store.unsynced
	f.store.unsynced = false
	f.storeMu.Unlock()
	if file == nil || !dirty {
		return nil
	}
	defer f.writes.End(f.writes.Begin())
	if err := file.Sync(); err != nil && !errors.Is(err, fs.ErrClosed) && !errors.Is(err, os.ErrClosed) {
		return fmt.Errorf("sync metadata log: %w", err)
	}
	return nil // the store syncs a file before it closes it
}

// notify runs the subscribers and then wakes the callers of Await.
func (f *Follower) notify(d *fsm.Delta, img *fsm.Image) {
	if invariants.Enabled {
		f.assertMonotonic(img)
	}
	for _, s := range f.subscribers {
		s(d, img)
	}
	f.appliedImage.Store(img)
	f.progress.set(img.AppliedOffset())
}

// Position returns the follower's lineage and the next metadata offset that it needs. Both are zero without an image.
func (f *Follower) Position() (fsm.LineageID, int64) {
	img := f.Image()
	if img == nil {
		return fsm.LineageID{}, 0
	}
	return img.Lineage().ID, img.NextOffset()
}

// Beat handles a heartbeat of the metadata stream.
func (f *Follower) Beat(b *controllerv1.Beat) {
	if img := f.Image(); img != nil && !b.GetBehind() {
		f.confirmed.Store(true)
	}
	if epoch := b.GetControllerEpoch(); epoch > f.beatEpoch.Load() {
		f.beatEpoch.Store(epoch)
	}
	f.maybeCatchUp()
}

// progress holds the applied metadata offset and lets goroutines wait for it.
type progress struct {
	mu sync.Mutex
	// mu guards the following.
	applied int64
	closed  bool
	// moved is closed and replaced whenever applied moves.
	moved chan struct{}
}

func newProgress() *progress { return &progress{applied: -1, moved: make(chan struct{})} }

// set stores the applied offset and wakes all waiters.
func (p *progress) set(offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applied = offset
	close(p.moved)
	p.moved = make(chan struct{})
}

func (p *progress) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.closed = true
		close(p.moved)
		p.moved = make(chan struct{})
	}
}

func (p *progress) get() (applied int64, closed bool, moved <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.applied, p.closed, p.moved
}

// await waits until offset is applied.
func (p *progress) await(ctx context.Context, offset int64) error {
	for {
		applied, closed, moved := p.get()
		switch {
		case applied >= offset:
			return nil
		case closed:
			return ErrClosed
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
