package command

import (
	"strconv"
	"time"

	"github.com/skiffmq/skiff/cmd/config"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// moment is the value of --as-of, --since or --until. It is empty if the flag is not set.
type moment string

// String implements pflag.Value.
func (m *moment) String() string { return string(*m) }

// Type implements pflag.Value.
func (m *moment) Type() string { return "MOMENT" }

// Set implements pflag.Value. It rejects an empty value, so that an unset shell variable does not mean "now".
func (m *moment) Set(text string) error {
	if _, err := parseMoment(text, time.Now()); err != nil {
		return err
	}
	*m = moment(text)
	return nil
}

// parseMoment parses a metadata offset, an RFC 3339 time, or a duration that is subtracted from now.
func parseMoment(text string, now time.Time) (*quorumv1.AsOf, error) {
	if offset, err := strconv.ParseInt(text, 10, 64); err == nil && offset >= 0 {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}, nil
	}
	at := func(t time.Time) *quorumv1.AsOf {
		return &quorumv1.AsOf{Moment: &quorumv1.AsOf_TimeMs{TimeMs: t.UnixMilli()}}
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return at(now.Add(-d)), nil
	}
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return at(t), nil
	}
	return nil, config.Usage("use a metadata offset (8123), a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago)", "%q is not a metadata offset, a time or a duration", text)
}

// isOffset reports whether a moment is a metadata offset.
func isOffset(at *quorumv1.AsOf) bool {
	_, ok := at.GetMoment().(*quorumv1.AsOf_MetadataOffset)
	return ok
}

// timeText formats a Unix time in milliseconds. 0 stands for the time before the first batch.
func timeText(ms int64) string {
	if ms == 0 {
		return "the beginning"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}
