package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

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
