package command

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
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
	return nil, exit.Usage("use a metadata offset (8123), a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago)", "%q is not a metadata offset, a time or a duration", text)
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

// asOfFlag adds --as-of to a command that reads the metadata.
func (f *finder) asOfFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var((*moment)(&f.asOf), "as-of", "show the state at an earlier `MOMENT`: a metadata offset, a time (RFC 3339), or a duration (15m means 15 minutes ago)")
	return cmd
}

// maxClockSkew is how far --as-of may be in the future. Times copied from `skiff history` come from the controller's
// clock, which may be ahead of this machine's.
const maxClockSkew = time.Minute

// imageAsOf returns the metadata at an earlier offset or time.
func (f *finder) imageAsOf(ctx context.Context, moment string) (*fsm.Image, error) {
	return f.readAsOf(ctx, moment, (*client.Client).ImageAsOf)
}

// publicAsOf is like [client.Client.ImageAsOf], but asks for [fsm.Image.Public] unless the node is too old for that.
func publicAsOf(c *client.Client, ctx context.Context, address string, at *quorumv1.AsOf) (*fsm.Image, error) { //nolint:revive // the signature of a method expression
	img, err := c.PublicImage(ctx, address, at)
	if errors.Is(err, client.ErrOlderNode) {
		return c.ImageAsOf(ctx, address, at)
	}
	return img, err
}

func (f *finder) readAsOf(ctx context.Context, moment string, read func(*client.Client, context.Context, string, *quorumv1.AsOf) (*fsm.Image, error)) (*fsm.Image, error) {
	now := time.Now()
	at, err := parseMoment(moment, now)
	if err != nil {
		return nil, err
	}
	if ms := at.GetTimeMs(); ms > now.Add(maxClockSkew).UnixMilli() {
		return nil, exit.Usage("omit --as-of to see the current state", "--as-of %s is in the future: the current time is %s", moment, timeText(now.UnixMilli()))
	}
	var img *fsm.Image
	err = f.tryNodes(ctx, "metadata as of "+moment, func(c *client.Client, address string) error {
		img, err = read(c, ctx, address, at)
		return err
	})
	return img, withFix(err, "`skiff history` shows the available offsets and times")
}

// query is a read-only request to the active controller. With --as-of, the command runs the controller's own function
// locally on the historical image.
type query[Q, A any] struct {
	verb   string
	send   func(*client.Client, context.Context, Q) (A, error)
	decide func(*fsm.Image, *controller.Env, Q) controller.Decision[A]
}

func (r query[Q, A]) run(f *finder, cmd *cobra.Command, req Q) (resp A, err error) {
	if f.asOf == "" {
		err = f.withQuorum(cmd, r.verb, func(ctx context.Context, c *client.Client) error {
			resp, err = r.send(c, ctx, req)
			return err
		})
		return resp, err
	}
	img, err := f.image(cmd)
	if err != nil {
		return resp, err
	}
	env := &controller.Env{}
	env.Defaults.Tokens.SecretKey = "then" // any key will do: old tokens must be listed even if tokens are disabled now
	d := r.decide(img, env, req)
	if d.Refused != nil {
		return resp, quorumError(r.verb, d.Refused)
	}
	return d.Reply, nil
}

// missingAsOf returns the error for a topic that did not exist at the time of --as-of.
func missingAsOf(img *fsm.Image, topic string) *exit.Error {
	return exit.Failed("`skiff history "+topic+"` shows when the topic existed; pass one of its offsets or times to --as-of",
		"topic %s did not exist at that time (metadata offset %d)", topic, img.AppliedOffset())
}
