// Package live follows a cluster in memory, for the console. A [View] has its metadata, its recent history and its
// latest diagnosis. A [TrafficMonitor] has its rates.
package live

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// firstLoadWait limits how long [View.At] waits for the history after the first image.
// The first page then has a time line.
const firstLoadWait = 2 * time.Second

// ViewState says whether a [View] is current.
type ViewState string

// The states of a View. In each of them, it serves the metadata that it already has.
const (
	ViewConnecting   ViewState = "connecting"
	ViewLive         ViewState = "live"
	ViewNoController ViewState = "no_controller"
	ViewUnreachable  ViewState = "unreachable"
	// ViewRefused means that the quorum responds, but does not send its metadata to this client.
	ViewRefused ViewState = "refused"
)

// ViewStatus describes the connection of a [View].
type ViewStatus struct {
	State ViewState `json:"state"`
	// Since is when State began.
	Since time.Time `json:"since"`
	// Cause and Fix are empty for ViewLive and ViewConnecting.
	Cause string `json:"cause"`
	Fix   string `json:"fix"`
	// Node is the active controller for ViewLive, and -1 otherwise.
	Node int32 `json:"node_id"`
	// Loading is set while older history is being read.
	Loading bool `json:"loading"`
	// LoadError says why a part of it could not be read. The View tries again.
	LoadError string `json:"load_error,omitempty"`
}

// View follows the public metadata of a cluster, and keeps its recent history in memory. It needs Describe
// on the cluster. It is safe for concurrent use.
type View struct {
	cluster *inspect.Cluster
	limits  past.Limits
	// load and examine wake the goroutines of Run. Each has capacity 1.
	load, examine chan struct{}
	// asking allows one request for a moment outside the timeline, because the quorum folds a segment for each.
	asking chan struct{}

	// building guards builder. It is taken before mu, so that readers never wait for a fold.
	building sync.Mutex
	builder  *past.Builder

	// mu guards the following.
	mu sync.Mutex
	// timeline is nil before the first image, which arrived at started.
	timeline *past.Timeline
	started  time.Time
	status   ViewStatus
	// changed is closed and replaced at each change.
	changed chan struct{}
	stream  streamState
	// diagnosis is nil until the first one is done.
	diagnosis *Diagnosis
	// old is the image that the quorum sent last for a moment outside the timeline.
	old *fsm.Image
	// groups are the notes of the latest sample of all groups.
	groups []*finding.Finding
}

// NewView returns a new View. Call [View.Run] to start it.
func NewView(c *inspect.Cluster) *View {
	return &View{
		cluster: c, load: make(chan struct{}, 1), examine: make(chan struct{}, 1), asking: make(chan struct{}, 1),
		changed: make(chan struct{}), status: ViewStatus{State: ViewConnecting, Since: time.Now(), Node: -1},
	}
}

// Run follows the cluster until ctx is done. It reconnects by itself, and moves on to a restored quorum. It also moves
// on to another cluster that takes over most of the addresses, unless [Config.ClusterID] is set.
func (v *View) Run(ctx context.Context) {
	if err := v.cluster.QuorumErr(); err != nil {
		v.setStatus(statusOfError(ViewRefused, err))
		return
	}
	v.builder = past.NewBuilder(v.limits)
	var all sync.WaitGroup
	for _, run := range []func(context.Context){v.follow, v.watch, v.loadHistory, v.diagnose} {
		all.Go(func() { run(ctx) })
	}
	all.Wait()
}

// Status returns the state of the connection.
func (v *View) Status() ViewStatus {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.status
}

// Changed returns a channel that is closed at the next change of the metadata, the status or the diagnosis. Call it
// before reading those.
func (v *View) Changed() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.changed
}

// update calls change with mu held, and wakes the callers of Changed if it returns true.
func (v *View) update(change func() bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if change() {
		close(v.changed)
		v.changed = make(chan struct{})
	}
}

// build changes the history and publishes the result.
func (v *View) build(change func(*past.Builder) error) error {
	v.building.Lock()
	defer v.building.Unlock()
	err := change(v.builder)
	t := v.builder.Timeline()
	v.update(func() bool {
		if v.timeline == nil {
			v.started = time.Now()
		}
		v.timeline = t
		return true
	})
	return err
}

// wake wakes a goroutine, unless it is already due.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// At returns the moment that [inspect.ParseMoment] accepts, or the newest for "". It asks the quorum only for a moment
// that is not in memory. Before the first image, it waits until that arrives or the connection fails.
func (v *View) At(ctx context.Context, moment string) (*past.Moment, error) {
	t, err := v.awaitTimeline(ctx)
	if err != nil {
		return nil, err
	}
	if moment == "" {
		return t.Now(), nil
	}
	at, err := inspect.ParseMoment(moment, time.Now())
	if err != nil {
		return nil, err
	}
	var m *past.Moment
	if inspect.IsOffset(at) {
		m, err = t.At(at.GetMetadataOffset())
	} else {
		m, err = t.AtTime(time.UnixMilli(at.GetTimeMs()))
	}
	if errors.Is(err, past.ErrNotHeld) {
		return v.askQuorum(ctx, t, at, moment)
	}
	return m, err
}

func (v *View) awaitTimeline(ctx context.Context) (*past.Timeline, error) {
	if err := v.cluster.QuorumErr(); err != nil {
		return nil, err
	}
	for {
		v.mu.Lock()
		t, status, changed, wait := v.timeline, v.status, v.changed, firstLoadWait-time.Since(v.started)
		v.mu.Unlock()
		var waited <-chan time.Time
		switch {
		case t == nil && status.Cause != "":
			return nil, exit.Failed(status.Fix, "%s", status.Cause)
		case t == nil:
		case wait <= 0 || !status.Loading && status.State != ViewConnecting:
			return t, nil
		default:
			waited = time.After(wait)
		}
		select {
		case <-changed:
		case <-waited:
		case <-ctx.Done():
			return nil, exit.Failed("check the nodes with `skiff quorum status`",
				"the metadata has not arrived yet: %v", context.Cause(ctx))
		}
	}
}

// askQuorum returns a moment outside the timeline. The parts of one page ask for the same moment, so it keeps the last.
func (v *View) askQuorum(ctx context.Context, t *past.Timeline, at *quorumv1.AsOf, moment string) (*past.Moment, error) {
	now := t.Now()
	v.mu.Lock()
	old, status := v.old, v.status
	v.mu.Unlock()
	switch {
	case at.GetMetadataOffset() > now.Offset:
		return nil, exit.Failed("choose a moment on the time line",
			"metadata offset %d does not exist yet: the newest is %d", at.GetMetadataOffset(), now.Offset)
	case old != nil && inspect.IsOffset(at) && old.AppliedOffset() == at.GetMetadataOffset() &&
		old.Lineage().ID == now.Image.Lineage().ID:
		return t.Of(old), nil
	case status.State == ViewUnreachable:
		return nil, exit.Failed(status.Fix, "the moment %s is not in memory, and %s", moment, status.Cause)
	}
	select {
	case v.asking <- struct{}{}:
		defer func() { <-v.asking }()
	case <-ctx.Done():
		return nil, exit.Failed("try again",
			"the moment %s is not in memory, and the quorum is still reading another one", moment)
	}
	r, err := v.cluster.ImageAt(ctx, moment)
	if err != nil {
		return nil, advice.WithFix(err, "choose a moment on the time line")
	}
	v.update(func() bool { v.old = r.Value; return false })
	return t.Of(r.Value), nil
}
