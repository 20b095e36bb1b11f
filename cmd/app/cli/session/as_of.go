package session

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Moment is the value of --as-of, --since or --until. It is empty if the flag is not set.
type Moment string

// String implements pflag.Value.
func (m *Moment) String() string { return string(*m) }

// Type implements pflag.Value.
func (m *Moment) Type() string { return "MOMENT" }

// Set implements pflag.Value. It rejects an empty value, so that an unset shell variable does not mean "now".
func (m *Moment) Set(text string) error {
	if _, err := inspect.ParseMoment(text, time.Now()); err != nil {
		return err
	}
	*m = Moment(text)
	return nil
}

// AsOfFlag adds --as-of to a command that reads the metadata.
func (s *Session) AsOfFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var((*Moment)(&s.AsOf), "as-of", "show the state at an earlier `MOMENT`: a metadata offset, a time (RFC 3339), or a duration (15m means 15 minutes ago)")
	return cmd
}

// Image returns the cluster's current metadata, or its metadata at the time of --as-of.
func (s *Session) Image(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	return s.ImageAt(ctx, s.AsOf)
}

// ImageAt returns the metadata at a moment, or now if that is empty.
func (s *Session) ImageAt(ctx context.Context, moment string) (*fsm.Image, error) {
	return ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[*fsm.Image], error) { return c.FullImageAt(ctx, moment) })
}

// PublicImage is like image, for commands that show no credentials, tokens or quotas.
func (s *Session) PublicImage(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	return ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[*fsm.Image], error) { return c.ImageAt(ctx, s.AsOf) })
}

// Query is a read-only request to the active controller. With --as-of, the command runs the controller's own function
// locally on the historical image.
type Query[Q, A any] struct {
	Verb   string
	Send   func(*client.Client, context.Context, Q) (A, error)
	Decide func(*fsm.Image, *controller.Env, Q) controller.Decision[A]
}

// Run sends the request, or answers it from the image at the time of --as-of.
func (r Query[Q, A]) Run(s *Session, cmd *cobra.Command, req Q) (resp A, err error) {
	if s.AsOf == "" {
		err = s.WithQuorum(cmd, r.Verb, func(ctx context.Context, c *client.Client) error {
			resp, err = r.Send(c, ctx, req)
			return err
		})
		return resp, err
	}
	img, err := s.Image(cmd)
	if err != nil {
		return resp, err
	}
	env := &controller.Env{}
	env.Defaults.Tokens.SecretKey = "then" // any key will do: old tokens must be listed even if tokens are disabled now
	d := r.Decide(img, env, req)
	if d.Refused != nil {
		return resp, advice.QuorumError(r.Verb, d.Refused)
	}
	return d.Reply, nil
}

// MissingAsOf returns the error for a topic that did not exist at the time of --as-of.
func MissingAsOf(img *fsm.Image, topic string) *exit.Error {
	return exit.Failed("`skiff history "+topic+
		"` shows when the topic existed; pass one of its offsets or times to --as-of",
		"topic %s did not exist at that time (metadata offset %d)", topic, img.AppliedOffset())
}
