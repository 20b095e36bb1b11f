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
type reading[Q, A any] struct {
	verb   string
	ask    func(*client.Client, context.Context, Q) (A, error)
	decide func(*fsm.Image, *controller.Env, Q) controller.Decision[A]
}

func (r reading[Q, A]) answer(f *finder, cmd *cobra.Command, req Q) (answer A, err error) {
	if f.asOf == "" {
		err = f.ask(cmd, r.verb, func(ctx context.Context, c *client.Client) error {
			answer, err = r.ask(c, ctx, req)
			return err
		})
		return answer, err
	}
	img, err := f.image(cmd)
	if err != nil {
		return answer, err
	}
	env := &controller.Env{}
	env.Defaults.Tokens.SecretKey = "then" // any key will do: old tokens must be listed even if tokens are disabled now
	d := r.decide(img, env, req)
	if d.Refused != nil {
		return answer, refusedBy(r.verb, d.Refused)
	}
	return d.Reply, nil
}
