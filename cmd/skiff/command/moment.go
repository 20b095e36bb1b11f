package command

import (
	"strconv"
	"time"

	"github.com/skiffmq/skiff/cmd/config"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// moment is the value of a flag: empty if it is not given, and never empty if it is.
type moment string

// String is what was given.
func (m *moment) String() string { return string(*m) }

// Type names the value in the help.
func (m *moment) Type() string { return "MOMENT" }

// Set takes what is a moment. An empty one comes from a variable of a script that is not set, and is not the present.
func (m *moment) Set(text string) error {
	if _, err := parseMoment(text, time.Now()); err != nil {
		return err
	}
	*m = moment(text)
	return nil
}

// parseMoment reads a metadata offset, a time, or a duration before now.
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
	return nil, config.Usage("write a metadata offset (8123), a time (2026-01-31T15:04:05Z) or a duration before now (15m)", "%q is no moment", text)
}

// isOffset reports whether a moment is a metadata offset.
func isOffset(at *quorumv1.AsOf) bool {
	_, ok := at.GetMoment().(*quorumv1.AsOf_MetadataOffset)
	return ok
}

// wordTime is a time as the tool prints it. Before the first batch there is none.
func wordTime(ms int64) string {
	if ms == 0 {
		return "the beginning"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}
