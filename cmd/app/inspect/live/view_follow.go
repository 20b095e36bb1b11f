package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// followRetry is the pause after the quorum has refused a stream.
	followRetry = time.Second
	// loadRecords is how far back the history is read. Fewer records fill the memory of a past.Builder.
	loadRecords = 1 << 19
	// loadRetryMin and loadRetryMax bound the pause after a failure to read the history. The pause doubles, because a
	// node may have folded many entries before the failure.
	loadRetryMin, loadRetryMax = time.Second, 5 * time.Minute
)

// streamState is what the goroutine that follows shares with the one that watches it.
type streamState struct {
	// confirmed is the time of the last beat from a node that has an active controller.
	confirmed time.Time
	// err says why the quorum refuses the stream, or why its entries cannot be used. It is nil after a good beat.
	err error
	// fresh makes the next stream start with an image.
	fresh bool
	// cancel ends the current call of Follow. It is nil before the first.
	cancel context.CancelFunc
}

// follow keeps a stream open. The client changes nodes by itself, and returns only if the quorum refuses.
func (v *View) follow(ctx context.Context) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithCancel(ctx)
		v.update(func() bool { v.stream.cancel = cancel; return false })
		err := v.cluster.Identify(attempt)
		if err == nil {
			err = v.cluster.QuorumClient().Follow(attempt, client.FollowConfig{
				Name: "skiff console", Public: true, StopOnDenial: true,
				Position: v.position, Image: v.image, Snapshot: v.onSnapshot, Entry: v.onEntry, Beat: v.onBeat,
			})
		}
		if attempt.Err() == nil {
			v.update(func() bool { v.stream.err = explainRefusal(err); return false })
			sleep.For(attempt, followRetry)
		}
		cancel()
	}
}

func explainRefusal(err error) error {
	if _, ok := errors.AsType[*exit.Error](err); ok {
		return err
	}
	return advice.QuorumError("follow the metadata", err)
}

func (v *View) position() (fsm.LineageID, int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.timeline == nil || v.stream.fresh {
		return fsm.LineageID{}, 0
	}
	img := v.timeline.Image()
	return img.Lineage().ID, img.NextOffset()
}

// image lets a node notice that its disks were rolled back.
// It then sends a snapshot instead of entries that do not fit.
func (v *View) image() *fsm.Image {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.timeline.Image()
}

func (v *View) onSnapshot(img *fsm.Image) error {
	return v.build(func(b *past.Builder) error {
		b.Begin(img)
		v.update(func() bool {
			v.stream.fresh, v.status.Loading, v.old = false, true, nil
			wake(v.load)
			return false
		})
		return nil
	})
}

func (v *View) onEntry(e *controllerv1.EntryApplied) error {
	err := v.build(func(b *past.Builder) error { return b.Append(e) })
	if err != nil {
		failed := exit.Failed("run the console from a build that is as new as the quorum",
			"cannot apply the entry at metadata offset %d: %v", e.GetFirstMetadataOffset(), err)
		v.update(func() bool { v.stream.fresh, v.stream.err = true, failed; return false })
	}
	return err
}

func (v *View) onBeat(b *controllerv1.Beat) {
	age := inspect.Milliseconds(b.GetLeaderContactAgeMs())
	if b.GetBehind() || b.GetActiveController() == "" || age < 0 || age > silenceMax {
		return
	}
	v.update(func() bool {
		if v.timeline == nil {
			return false
		}
		v.stream.confirmed, v.stream.err = time.Now(), nil
		claim, _ := v.timeline.Image().Claim()
		return v.status.set(ViewStatus{State: ViewLive, Node: claim.NodeID})
	})
}

// loadHistory reads the history before each image that the stream delivers.
func (v *View) loadHistory(ctx context.Context) {
	var retry <-chan time.Time
	for pause := loadRetryMin; ; {
		select {
		case <-ctx.Done():
			return
		case <-v.load:
			pause = loadRetryMin
		case <-retry:
			pause = min(2*pause, loadRetryMax)
		}
		failure := ""
		retry = nil
		if err := v.fillGaps(ctx); err != nil {
			failure, retry = err.Error(), time.After(pause)
		}
		v.update(func() bool {
			before := v.status
			v.status.Loading, v.status.LoadError = len(v.load) > 0, failure
			return v.status != before
		})
	}
}

// fillGaps asks one node after the other for what is missing. It fails if a node may have more at a later attempt.
func (v *View) fillGaps(ctx context.Context) error {
	if len(v.missing()) == 0 {
		return nil
	}
	status := v.cluster.QuorumStatus(ctx, probeTimeout)
	var failed error
	for _, wantActive := range []bool{false, true} { // followers first, because folding the history is work
		for _, n := range status.Nodes {
			if n.Active != wantActive {
				continue
			}
			for _, r := range v.missing() {
				if n.Silent() {
					failed = fmt.Errorf("%s: %s", n.Address, n.Trouble)
				} else if err := v.replay(ctx, n.Address, r); err != nil &&
					client.CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST {
					failed = err // INVALID_REQUEST means that the node keeps no history
				}
			}
		}
	}
	if len(v.missing()) == 0 {
		return nil
	}
	return failed
}

func (v *View) missing() []past.Range {
	v.building.Lock()
	defer v.building.Unlock()
	return v.builder.Missing(loadRecords)
}

// replay adds what one node has of a range.
func (v *View) replay(ctx context.Context, address string, r past.Range) error {
	older := past.NewBuilder(v.limits)
	err := v.cluster.QuorumClient().ReplayPublic(ctx, address, client.Replay{
		From: r.From, Next: r.Next, Entry: older.Append, Snapshot: func(img *fsm.Image) error { older.Begin(img); return nil },
	})
	if err != nil || older.Image() == nil {
		return err
	}
	return v.build(func(b *past.Builder) error { b.Fill(older); return nil })
}

// A View notices a dead or frozen quorum within silenceMax + probeTimeout.
const (
	// silenceMax is how long the stream may go without a good beat. A node sends one every 500 ms.
	silenceMax = 900 * time.Millisecond
	// probeTimeout limits the status requests that find the cause of the silence.
	probeTimeout = 700 * time.Millisecond
	// stallMax is how long the stream may take to reach an active controller that responds. The client leaves a silent
	// node after 3 s.
	stallMax = 5 * time.Second
)

// set changes the state, and reports whether the status differs now.
func (s *ViewStatus) set(to ViewStatus) bool {
	to.Since, to.Loading, to.LoadError = s.Since, s.Loading, s.LoadError
	if to.State != s.State {
		to.Since = time.Now()
	}
	differs := *s != to
	*s = to
	return differs
}

func (v *View) setStatus(to ViewStatus) { v.update(func() bool { return v.status.set(to) }) }

func statusOfError(state ViewState, err error) ViewStatus {
	s := ViewStatus{State: state, Cause: err.Error(), Fix: "run `skiff doctor`", Node: -1}
	if e, ok := errors.AsType[*exit.Error](err); ok {
		s.Fix = cmp.Or(e.Fix, s.Fix)
	}
	return s
}

// watch finds out why the stream is silent. It sends nothing while beats arrive.
func (v *View) watch(ctx context.Context) {
	// stalled is the last time at which a beat arrived, or the quorum had no active controller to send one.
	stalled := time.Now()
	for wait := silenceMax; sleep.For(ctx, wait); {
		v.mu.Lock()
		confirmed := v.stream.confirmed
		v.mu.Unlock()
		if wait = silenceMax - time.Since(confirmed); wait > 0 {
			stalled = time.Now()
			continue
		}
		wait = silenceMax
		q := v.cluster.QuorumStatus(ctx, probeTimeout)
		if q.ActiveID < 0 {
			stalled = time.Now()
		}
		v.update(func() bool {
			if v.stream.confirmed != confirmed || ctx.Err() != nil {
				return false
			}
			to, known := v.judge(q, time.Since(stalled))
			return known && v.status.set(to)
		})
	}
}

// judge returns the status of a silent stream, or false if it may resume at any moment. It restarts a stream that
// cannot continue in this quorum. The caller holds mu.
func (v *View) judge(q inspect.QuorumStatus, stalled time.Duration) (ViewStatus, bool) {
	c, node := v.cluster, q.Reference()
	if node == nil {
		return statusWithoutNodes(q), true
	}
	if own := c.ClusterID(); own != "" && node.Cluster != own {
		if c.Config().ClusterID != "" || !hasMostOf(q, c.Config().Controllers, node.Cluster) {
			return statusOfError(ViewUnreachable, exit.Failed("check the addresses with `skiff doctor`",
				"%s belongs to cluster %s, and not to cluster %s", node.Address, node.Cluster, own)), true
		}
		c.QuorumClient().SetClusterID(node.Cluster)
		v.restart()
		return ViewStatus{State: ViewConnecting, Node: -1}, true
	}
	switch {
	case !node.Active:
		answering := len(slices.DeleteFunc(slices.Clone(q.Nodes), inspect.Node.Silent))
		return statusOfError(ViewNoController,
			fmt.Errorf("no controller is active, so the metadata cannot change; %d of %d quorum nodes respond",
				answering, len(q.Nodes))), true
	case v.timeline != nil && !v.stream.fresh && !canContinue(node, v.timeline.Image()):
		v.restart()
	case v.stream.err != nil:
		return statusOfError(ViewRefused, v.stream.err), true
	case stalled > stallMax:
		return statusOfError(ViewUnreachable,
			fmt.Errorf("the active controller at %s responds, but has sent no metadata for %s", node.Address, stallMax)), true
	}
	return ViewStatus{}, false
}

// restart makes the stream start again with an image. The caller holds mu.
func (v *View) restart() {
	v.stream.fresh, v.stream.err = true, nil
	if v.stream.cancel != nil {
		v.stream.cancel()
	}
}

// canContinue reports whether the node can send the entries after img.
func canContinue(n *inspect.Node, img *fsm.Image) bool {
	return n.LineageID == img.Lineage().ID && n.MetadataOffset >= img.AppliedOffset()
}

// hasMostOf reports whether more than half of the addresses lead to a cluster. One wrong address must not replace the
// cluster on the screen while that is down.
func hasMostOf(s inspect.QuorumStatus, addresses []string, cluster string) bool {
	n := 0
	for _, node := range s.Nodes {
		if node.Cluster == cluster && slices.Contains(addresses, node.Address) {
			n++
		}
	}
	return 2*n > len(addresses)
}

// statusWithoutNodes describes a quorum of which no initialised node has responded.
func statusWithoutNodes(q inspect.QuorumStatus) ViewStatus {
	var reasons []string
	for _, n := range q.Nodes {
		if denial := client.DenialOf(n.Response.Err); denial != nil {
			return statusOfError(ViewRefused, advice.WithCredentialsFix(advice.QuorumError("follow the metadata", denial)))
		}
		reasons = append(reasons, n.Address+": "+cmp.Or(doctor.Quorum{QuorumStatus: q}.TroubleOf(n), n.State))
	}
	state, cause := ViewUnreachable, "no answer from the quorum at "
	if slices.ContainsFunc(q.Nodes, inspect.Node.Reachable) {
		state, cause = ViewNoController, "no initialised quorum node responds at "
	}
	return statusOfError(state, errors.New(cause+strings.Join(reasons, "; ")))
}
