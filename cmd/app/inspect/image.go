package inspect

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Commands read their own writes: `topic describe` right after `topic create` shows the topic, whichever node responds.
// To ensure that, a call gets the active controller's metadata offset and waits until its source has reached it. If
// there is no controller or a broker lags, the result has a warning.

const (
	// catchUpTimeout bounds the wait for an active controller and for lagging brokers. Brokers report their offset in
	// heartbeats, so it covers several heartbeat intervals.
	catchUpTimeout = 3 * time.Second
	// PollInterval is the time between two attempts while brokers or nodes catch up.
	PollInterval = 50 * time.Millisecond
)

// WithCatchUpTimeout limits the wait for an active controller or a lagging broker to a share of a call's timeout.
func WithCatchUpTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(catchUpTimeout, timeout/3))
}

// ImageAt returns [fsm.Image.Public] at a moment that [ParseMoment] accepts. That needs only Describe on the cluster.
// For "" it returns metadata that is at least as new as the active controller's, or a warning.
func (c *Cluster) ImageAt(ctx context.Context, moment string) (Result[*fsm.Image], error) {
	if moment != "" {
		return c.readAsOf(ctx, moment, (*client.Client).PublicImage)
	}
	return c.readImage(ctx, func(int64) (*fsm.Image, error) {
		if active := c.quorum.ActiveController(); active != "" {
			if img, err := c.quorum.PublicImage(ctx, active, nil); img != nil || client.IsDenial(err) {
				return img, err
			}
		}
		for {
			if known := c.QuorumStatus(ctx, c.cfg.Timeout/5).Reference(); known != nil {
				return c.quorum.PublicImage(ctx, known.Address, nil)
			}
			if !sleep.For(ctx, NodePoll) {
				return nil, ctx.Err()
			}
		}
	})
}

// FullImageAt is like ImageAt, but includes credentials, tokens and quotas. Only super users may read them.
func (c *Cluster) FullImageAt(ctx context.Context, moment string) (Result[*fsm.Image], error) {
	if moment != "" {
		return c.readAsOf(ctx, moment, (*client.Client).ImageAsOf)
	}
	return c.readImage(ctx, func(target int64) (*fsm.Image, error) { return followUntil(ctx, c.quorum, target) })
}

// readImage calls read with the active controller's next metadata offset, or with -1 if there is no such controller.
func (c *Cluster) readImage(ctx context.Context, read func(target int64) (*fsm.Image, error)) (r Result[*fsm.Image], _ error) {
	if err := c.Identify(ctx); err != nil {
		return r, err
	}
	statusCtx, cancel := WithCatchUpTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	target := int64(-1) // without a controller, accept what the source has
	status, unknown := c.quorum.ActiveStatus(statusCtx)
	if unknown == nil {
		target = status.GetNextMetadataOffset()
	}
	if client.IsDenial(unknown) {
		return r, advice.QuorumError("read the metadata", unknown)
	}
	img, err := read(target)
	switch {
	case client.IsDenial(err):
		return r, advice.QuorumError("read the metadata", err)
	case img == nil && unknown != nil:
		return r, advice.QuorumError("read the metadata", unknown)
	case img == nil:
		return r, exit.Failed("check the nodes with `skiff quorum status`",
			"cannot read the metadata from the quorum at %s: %v", strings.Join(c.cfg.Controllers, ", "), err)
	case unknown != nil:
		r.Warnings = []string{fmt.Sprintf("no controller is active; the metadata (offset %d) may be stale", img.AppliedOffset())}
	case img.NextOffset() < target:
		r.Warnings = []string{fmt.Sprintf("showing the metadata at offset %d; the active controller is at offset %d",
			img.AppliedOffset(), target-1)}
	}
	r.Value = img
	return r, nil
}

// followUntil reads the metadata stream until the image's next offset reaches target. If target is -1, it reads until
// it has caught up with the source. The stream starts with a snapshot, which may be slightly old.
func followUntil(ctx context.Context, c *client.Client, target int64) (*fsm.Image, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var img *fsm.Image
	enough := func(target int64) {
		if img != nil && target >= 0 && img.NextOffset() >= target {
			cancel()
		}
	}
	err := c.Follow(ctx, client.FollowConfig{
		Name: "skiff", StopOnDenial: true,
		Position: func() (fsm.LineageID, int64) {
			img = nil // a new stream starts with a new snapshot
			return fsm.LineageID{}, 0
		},
		Snapshot: func(i *fsm.Image) error {
			img = i
			enough(target)
			return nil
		},
		Entry: func(e *controllerv1.EntryApplied) (err error) {
			img, err = foldEntry(img, e)
			enough(target)
			return err
		},
		Beat: func(b *controllerv1.Beat) {
			if target < 0 {
				enough(b.GetNextMetadataOffset())
			}
		},
	})
	return img, err
}

// foldEntry applies a committed entry to the image.
func foldEntry(img *fsm.Image, e *controllerv1.EntryApplied) (*fsm.Image, error) {
	if img == nil {
		return nil, errors.New("received an entry before the snapshot")
	}
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return img, err
	}
	r := fsm.Follow(img,
		fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
	switch {
	case r.Mismatch != nil:
		return img, fmt.Errorf("the entry at metadata offset %d is out of sequence: %w",
			e.GetFirstMetadataOffset(), r.Mismatch)
	case r.Err != nil:
		return img, fmt.Errorf("cannot apply the entry at metadata offset %d: %w", e.GetFirstMetadataOffset(), r.Err)
	}
	return r.Image, nil
}

// ParseMoment parses a metadata offset, an RFC 3339 time, or a duration that is subtracted from now.
func ParseMoment(text string, now time.Time) (*quorumv1.AsOf, error) {
	if offset, err := strconv.ParseInt(text, 10, 64); err == nil && offset >= 0 {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}, nil
	}
	if t, ok := human.ParseTime(text, now); ok {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_TimeMs{TimeMs: t.UnixMilli()}}, nil
	}
	return nil, exit.Usage("use a metadata offset (8123), a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago)",
		"%q is not a metadata offset, a time or a duration", text)
}

// IsOffset reports whether a moment is a metadata offset.
func IsOffset(at *quorumv1.AsOf) bool {
	_, ok := at.GetMoment().(*quorumv1.AsOf_MetadataOffset)
	return ok
}

// TimeText formats a Unix time in milliseconds. 0 stands for the time before the first batch.
func TimeText(ms int64) string {
	if ms == 0 {
		return "the beginning"
	}
	return human.Time(time.UnixMilli(ms))
}

// maxClockSkew is how far --as-of may be in the future. Times copied from `skiff history` come from the controller's
// clock, which may be ahead of this machine's.
const maxClockSkew = time.Minute

// ParseAsOf is like [ParseMoment], but rejects a time in the future.
func ParseAsOf(moment string, now time.Time) (*quorumv1.AsOf, error) {
	at, err := ParseMoment(moment, now)
	if at.GetTimeMs() > now.Add(maxClockSkew).UnixMilli() {
		return nil, exit.Usage("omit --as-of to see the current state",
			"--as-of %s is in the future: the current time is %s", moment, TimeText(now.UnixMilli()))
	}
	return at, err
}

func (c *Cluster) readAsOf(
	ctx context.Context, moment string,
	read func(*client.Client, context.Context, string, *quorumv1.AsOf) (*fsm.Image, error),
) (r Result[*fsm.Image], _ error) {
	at, err := ParseAsOf(moment, time.Now())
	if err != nil {
		return r, err
	}
	err = c.tryNodes(ctx, "metadata as of "+moment, func(address string) error {
		r.Value, err = read(c.quorum, ctx, address, at)
		return err
	})
	return r, advice.WithFix(err, "`skiff history` shows the available offsets and times")
}
