package inspect

import (
	"context"
	"strconv"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// ParseMoment parses a metadata offset, an RFC 3339 time, or a duration that is subtracted from now.
func ParseMoment(text string, now time.Time) (*quorumv1.AsOf, error) {
	if offset, err := strconv.ParseInt(text, 10, 64); err == nil && offset >= 0 {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}, nil
	}
	if t, ok := human.ParseTime(text, now); ok {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_TimeMs{TimeMs: t.UnixMilli()}}, nil
	}
	return nil, exit.Usage("use a metadata offset (8123), a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago)", "%q is not a metadata offset, a time or a duration", text)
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

func (c *Cluster) readAsOf(ctx context.Context, moment string, read func(*client.Client, context.Context, string, *quorumv1.AsOf) (*fsm.Image, error)) (r Result[*fsm.Image], _ error) {
	now := time.Now()
	at, err := ParseMoment(moment, now)
	if err != nil {
		return r, err
	}
	if ms := at.GetTimeMs(); ms > now.Add(maxClockSkew).UnixMilli() {
		return r, exit.Usage("omit --as-of to see the current state", "--as-of %s is in the future: the current time is %s", moment, TimeText(now.UnixMilli()))
	}
	err = c.tryNodes(ctx, "metadata as of "+moment, func(address string) error {
		r.Value, err = read(c.quorum, ctx, address, at)
		return err
	})
	return r, advice.WithFix(err, "`skiff history` shows the available offsets and times")
}
