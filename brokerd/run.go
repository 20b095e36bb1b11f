package brokerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// running tracks the goroutines of one Run.
type running struct {
	// failed has a buffer slot for every goroutine. The first error stops the broker.
	failed chan error
	// The session and the metadata follower are stopped last, so that the broker stays registered while it closes its
	// logs.
	stopSession, stopMetadata context.CancelFunc
	session, metadata         sync.WaitGroup
	// reporting tracks the four reporters, the assigner, the two watchers, the lag sampler and the fetchers of
	// OAUTHBEARER keys. They stop with the session.
	reporting sync.WaitGroup
	servers   sync.WaitGroup
}

func (b *Broker) start(ctx context.Context) *running {
	r := &running{failed: make(chan error, len(b.bound)+3)}
	report := func(err error) {
		if err != nil {
			r.failed <- err
		}
	}
	sessionCtx, stopSession := context.WithCancel(ctx)
	metadataCtx, stopMetadata := context.WithCancel(ctx)
	r.stopSession, r.stopMetadata = stopSession, stopMetadata
	for _, l := range b.bound {
		r.servers.Go(func() {
			if err := b.server.Serve(l.advertised.GetName(), l.Listener); !errors.Is(err, kafka.ErrServerClosed) {
				report(fmt.Errorf("serve: %w", err))
			}
		})
	}
	for _, l := range b.cfg.Listeners {
		if l.Security.SASL != nil {
			r.reporting.Go(func() { l.Security.SASL.Run(sessionCtx) })
		}
	}
	r.metadata.Go(func() { report(b.refuseMetadata(b.metadata.Run(metadataCtx))) })
	r.session.Go(func() { report(b.session.run(sessionCtx)) })
	r.reporting.Go(func() { b.reports.run(sessionCtx) })
	r.reporting.Go(func() { b.reportPositions(sessionCtx) })
	r.reporting.Go(func() { b.reportHealth(sessionCtx) })
	r.reporting.Go(func() { b.reportUsage(sessionCtx) })
	r.reporting.Go(func() { b.watchTransactions(sessionCtx) })
	r.reporting.Go(func() { b.lag.Run(sessionCtx) })
	r.reporting.Go(func() { b.assigner.run(sessionCtx) })
	r.reporting.Go(func() { report(b.watchDirectories(sessionCtx)) })
	b.logger.Info("broker started",
		"broker", b.cfg.NodeID, "incarnation", b.incarnation, "directories", len(b.directories.Online()),
		"address", b.bound[0].Addr().String(), "metadata_offset", b.metadata.Applied(), "clean", b.lastStop.CleanEpoch >= 0,
		"intact", b.lastStop.IntactSince != logdir.UnknownEpoch)
	return r
}

// registration builds the Register request. It first stores the cluster id on disk, so that a registered broker cannot
// later join another cluster by accident.
func (b *Broker) registration(ctx context.Context) (*controllerv1.RegisterRequest, error) {
	for b.client.ClusterID() == "" {
		if !sleep.For(ctx, clusterIDPoll) {
			return nil, ctx.Err()
		}
	}
	if err := b.changeIdentity(func() error { return b.directories.Pin(b.client.ClusterID()) }); err != nil {
		return nil, err
	}
	online, cordoned := b.usable()
	req := &controllerv1.RegisterRequest{
		ClusterId: b.client.ClusterID(), BrokerId: b.cfg.NodeID, IncarnationId: b.incarnation.Bytes(),
		PreviousBrokerEpoch: b.lastStop.CleanEpoch, Directories: online, CordonedDirectories: cordoned,
		Features: fsm.FeaturesProto(fsm.Supported()), MinInsyncReplicas: b.cfg.Topics.MinInSyncReplicas(),
	}
	if b.lastStop.IntactSince != logdir.UnknownEpoch {
		req.IntactSinceBrokerEpoch = &b.lastStop.IntactSince
	}
	if b.cfg.HasRack {
		req.Rack = &b.cfg.Rack
	}
	if b.cfg.FollowerReads {
		req.Features = append(req.Features, &metadatav1.Feature{Name: fsm.FeatureFollowerReads, MaxLevel: 1})
	}
	for _, l := range b.bound {
		req.Listeners = append(req.Listeners, l.advertised)
	}
	return req, nil
}

// clusterIDPoll is how often a new broker checks whether the quorum client has learned the cluster id.
const clusterIDPoll = 10 * time.Millisecond

// followQuorum feeds the metadata follower.
func (b *Broker) followQuorum(ctx context.Context, f *metadata.Follower) error {
	return b.client.Follow(ctx, client.FollowConfig{
		Name:     fmt.Sprintf("broker %d", b.cfg.NodeID),
		Position: f.Position,
		Image:    f.Image,
		Snapshot: func(img *fsm.Image) error { return b.reportProgress(f.Snapshot(img)) },
		Entry:    func(e *controllerv1.EntryApplied) error { return b.reportProgress(f.Entry(e)) },
		Beat: func(beat *controllerv1.Beat) {
			b.witness.observe(beat, f.Image())
			before := f.ControllerEpoch()
			if f.Beat(beat); f.ControllerEpoch() > before {
				b.session.nudge()
			}
			if b.applying {
				b.replicas.Reopen()
			}
		},
	})
}

// reportProgress triggers a heartbeat during startup and shutdown, when the controller is waiting for the broker's
// metadata offset. It returns err unchanged.
func (b *Broker) reportProgress(err error) error {
	if b.session.state().Eager() {
		b.session.nudge()
	}
	return err
}

// metadataChanged is called for each new image. Images are ignored until they contain the registration of this process,
// because acting on stale metadata could delete data (I22).
func (b *Broker) metadataChanged(d *fsm.Delta, img *fsm.Image) {
	if d.Snapshot || len(d.Security.Denials) > 0 {
		b.applyDenials(img)
	}
	if b.authorizer != nil {
		b.authorizer.Apply(d, img) // first, because the other steps can wait for the disk
	}
	b.storeLevel(img.Level())
	b.server.CloseRevoked(d, img)
	b.applyMetadata(d, img)
	if b.applying && !b.session.state().Ready && b.replicas.CutsRecorded() {
		b.session.update(lifecycle.Life.NowReady)
	}
	if b.applying && len(d.Controllers) > 0 {
		b.client.LearnControllers(img)
	}
	b.openServer(img)
	b.watchInSync(img)
}

func (b *Broker) applyMetadata(d *fsm.Delta, img *fsm.Image) {
	if d.Claimed {
		b.handleClaim(d, img)
	}
	if b.applying && img.Lineage().ID == b.lineage {
		b.replicas.Apply(d, img)
		b.applyCoordinators(img)
		b.mirrors.Apply(d, img)
		return
	}
	if b.applying {
		b.followLineage(img)
		return
	}
	me, ok := img.Broker(b.cfg.NodeID)
	if !ok || me.IncarnationID != b.incarnation {
		return
	}
	b.applying = true
	b.session.update(lifecycle.Life.CaughtUp)
	b.applyWhole(img)
}

// openServer starts serving clients when this process is first unfenced, as Kafka does. The server stays open even if
// the broker later loses the quorum or its registration.
//
// A broker that an operator has fenced also opens its server, because its metadata is current.
func (b *Broker) openServer(img *fsm.Image) {
	if b.serving {
		return
	}
	me, ok := img.Broker(b.cfg.NodeID)
	if !ok || me.IncarnationID != b.incarnation || me.Fenced && me.Hold != metadatav1.BrokerHold_BROKER_HOLD_FENCED {
		return
	}
	b.serving = true
	b.server.Open()
	b.warnOfOverriddenMinISR(img)
	b.logger.Info("ready for clients", "metadata_offset", img.AppliedOffset())
}

// followLineage handles a restore of the quorum. The old registration and partition roles become invalid, but the logs
// are kept.
func (b *Broker) followLineage(img *fsm.Image) {
	b.logger.Warn("the quorum was restored: dropping partition roles, keeping logs, registering again",
		"from", b.lineage, "to", img.Lineage().ID, "metadata_offset", img.AppliedOffset(), "confirmed", img.Confirmed())
	b.session.update(lifecycle.Life.Stale)
	b.applyWhole(img)
}

// applyWhole applies a complete image instead of a delta. It is used at startup and after a restore.
func (b *Broker) applyWhole(img *fsm.Image) {
	empty, err := metadata.EmptyLike(img)
	if err != nil {
		b.logger.Error("the metadata cannot be applied", "error", err)
		return
	}
	b.lineage = img.Lineage().ID
	d := fsm.Diff(empty, img)
	b.replicas.Apply(d, img)
	b.applyCoordinators(img)
	b.mirrors.Apply(d, img)
}

// handleClaim moves the session to a new active controller without waiting for a timeout. It ignores a repeated claim
// within one epoch. It does not use the address from a claim that may predate this process.
func (b *Broker) handleClaim(d *fsm.Delta, img *fsm.Image) {
	if img.ControllerEpoch() == b.claimEpoch {
		return
	}
	b.claimEpoch = img.ControllerEpoch()
	if claim, ok := img.Claim(); ok && b.applying && !d.Snapshot {
		if c, ok := img.Controller(claim.NodeID); ok && len(c.Listeners) > 0 {
			b.client.Claimed(c.Listeners[0].Address())
		}
	}
	b.session.nudge()
}

// adoptCommand returns the dry-run command to suggest to the operator.
func (b *Broker) adoptCommand() string {
	return fmt.Sprintf("skiff broker adopt --data-dir %s --controllers %s --dry-run",
		strings.Join(b.cfg.Dirs, " --data-dir "), strings.Join(b.cfg.Controllers, ","))
}

// refuseMetadata converts the metadata errors that a restart cannot fix into a refusal.
func (b *Broker) refuseMetadata(err error) error {
	var foreign *metadata.ForeignLineageError
	var cluster *metadata.ClusterError
	var disk *fs.PathError
	foreignFix := "check controller.quorum.bootstrap.servers; if the quorum lost its data, see docs/operate/recovery.md; " +
		"to attach this broker to the quorum as it is, start with: " + b.adoptCommand()
	switch {
	case err == nil:
		return nil
	case errors.As(err, &foreign):
		return &exit.Error{Code: exit.CodeRefused, Cause: foreign.Error(), Fix: foreignFix, Err: err}
	case errors.As(err, &cluster):
		return &exit.Error{
			Code: exit.CodeRefused, Cause: cluster.Error(),
			Fix: "correct controller.quorum.bootstrap.servers, or set log.dirs to a directory of that cluster", Err: err,
		}
	case errors.Is(err, metadata.ErrUnsupportedVersion):
		return exit.Refused("start the newer version again", "%w", err)
	case client.CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID:
		return exit.Refused("correct controller.quorum.bootstrap.servers, or set log.dirs to a directory of that cluster",
			"%w", err)
	case client.CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND:
		return exit.Refused(foreignFix, "the quorum does not continue this broker's metadata: %w", err)
	case errors.As(err, &disk):
		return fmt.Errorf("the metadata log failed: %w: %w", replica.ErrStorage, err)
	default:
		return err
	}
}

// warnOfOverriddenMinISR warns if min.insync.replicas in this broker's configuration has no effect. The controller
// stores a value for the cluster when the first broker registers (KIP-966), and that one takes precedence.
func (b *Broker) warnOfOverriddenMinISR(img *fsm.Image) {
	const key = topicconfig.MinInSyncReplicas
	configured, effective := b.cfg.Topics.MinInSyncReplicas(), topicconfig.ServerNumber(img, b.cfg.Topics, key)
	if _, given := b.cfg.Topics[key]; given && int64(configured) != effective {
		b.logger.Warn("min.insync.replicas in the configuration has no effect, because the metadata overrides it",
			"configured", configured, "effective", effective, "fix", fmt.Sprintf("skiff config set cluster %s=%d",
				key, configured))
	}
}
