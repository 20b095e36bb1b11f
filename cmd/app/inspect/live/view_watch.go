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
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/client"
)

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

// judge returns the status of a silent stream, or false if it may resume at any moment. It restarts a stream that cannot
// continue in this quorum. The caller holds mu.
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
		return statusOfError(ViewNoController, fmt.Errorf("no controller is active, so the metadata cannot change; %d of %d quorum nodes respond", answering, len(q.Nodes))), true
	case v.timeline != nil && !v.stream.fresh && !canContinue(node, v.timeline.Image()):
		v.restart()
	case v.stream.err != nil:
		return statusOfError(ViewRefused, v.stream.err), true
	case stalled > stallMax:
		return statusOfError(ViewUnreachable, fmt.Errorf("the active controller at %s responds, but has sent no metadata for %s", node.Address, stallMax)), true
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
