package cli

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

// moment is the value of --as-of, --since or --until. It is empty if the flag is not set.
type moment string

// String implements pflag.Value.
func (m *moment) String() string { return string(*m) }

// Type implements pflag.Value.
func (m *moment) Type() string { return "MOMENT" }

// Set implements pflag.Value. It rejects an empty value, so that an unset shell variable does not mean "now".
func (m *moment) Set(text string) error {
	if _, err := inspect.ParseMoment(text, time.Now()); err != nil {
		return err
	}
	*m = moment(text)
	return nil
}

// asOfFlag adds --as-of to a command that reads the metadata.
func (s *Session) asOfFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var((*moment)(&s.asOf), "as-of", "show the state at an earlier `MOMENT`: a metadata offset, a time (RFC 3339), or a duration (15m means 15 minutes ago)")
	return cmd
}

// image returns the cluster's current metadata, or its metadata at the time of --as-of.
func (s *Session) image(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := s.withTimeout(cmd)
	defer cancel()
	return s.imageAt(ctx, s.asOf)
}

// imageAt returns the metadata at a moment, or now if that is empty.
func (s *Session) imageAt(ctx context.Context, moment string) (*fsm.Image, error) {
	return readCluster(s, func(c *inspect.Cluster) (inspect.Result[*fsm.Image], error) { return c.FullImageAt(ctx, moment) })
}

// publicImage is like image, for commands that show no credentials, tokens or quotas.
func (s *Session) publicImage(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := s.withTimeout(cmd)
	defer cancel()
	return readCluster(s, func(c *inspect.Cluster) (inspect.Result[*fsm.Image], error) { return c.ImageAt(ctx, s.asOf) })
}

// query is a read-only request to the active controller. With --as-of, the command runs the controller's own function
// locally on the historical image.
type query[Q, A any] struct {
	verb   string
	send   func(*client.Client, context.Context, Q) (A, error)
	decide func(*fsm.Image, *controller.Env, Q) controller.Decision[A]
}

func (r query[Q, A]) run(s *Session, cmd *cobra.Command, req Q) (resp A, err error) {
	if s.asOf == "" {
		err = s.withQuorum(cmd, r.verb, func(ctx context.Context, c *client.Client) error {
			resp, err = r.send(c, ctx, req)
			return err
		})
		return resp, err
	}
	img, err := s.image(cmd)
	if err != nil {
		return resp, err
	}
	env := &controller.Env{}
	env.Defaults.Tokens.SecretKey = "then" // any key will do: old tokens must be listed even if tokens are disabled now
	d := r.decide(img, env, req)
	if d.Refused != nil {
		return resp, advice.QuorumError(r.verb, d.Refused)
	}
	return d.Reply, nil
}

// missingAsOf returns the error for a topic that did not exist at the time of --as-of.
func missingAsOf(img *fsm.Image, topic string) *exit.Error {
	return exit.Failed("`skiff history "+topic+"` shows when the topic existed; pass one of its offsets or times to --as-of",
		"topic %s did not exist at that time (metadata offset %d)", topic, img.AppliedOffset())
}
