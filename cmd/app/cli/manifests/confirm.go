package manifests

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/manifest/remote"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// risksShown limits the risks that the question repeats, so that it fits on the screen.
const risksShown = 15

// confirmed returns the plan to run. The answer may take minutes, so it then plans again, and compares the two plans.
func (a Apply) confirmed(
	ctx context.Context, r *remote.Remote, m *manifest.Manifest, p *plan.Plan,
) (*plan.Plan, error) {
	steps, changes := p.Risks()
	if len(steps) == 0 || a.Yes {
		return p, nil
	}
	var deletions, losses, others []string // the worst come first, because the question may not show all
	for i, s := range steps {
		line := fmt.Sprintf("%s %s: %s", verbOf(s), s.Name, riskText(changes[i]))
		switch {
		case s.Action == plan.Delete:
			deletions = append(deletions, line)
		case changes[i].Loss != nil:
			losses = append(losses, line)
		default:
			others = append(others, line)
		}
	}
	if err := ask(ctx, slices.Concat(deletions, losses, others)); err != nil {
		return nil, err
	}
	again, err := r.Plan(ctx, m, a.Options)
	if err == nil && !slices.EqualFunc(p.Steps, again.Steps, (*plan.Step).Confirms) {
		err = exit.Failed("run the command again to see the new plan",
			"the cluster has changed since the plan; nothing was changed")
	}
	return again, err
}

// ask uses the controlling terminal, because standard input may be the file. Unlike [session.Confirm] it fails without
// one: a command names what it deletes, but a file can be wrong.
func ask(ctx context.Context, risks []string) error {
	count := human.Count(len(risks), "change")
	tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return exit.Failed("read the plan, then repeat the command with --yes",
			"there is no terminal to confirm %s, such as: %s; nothing was changed", count, risks[0])
	}
	defer tty.Close()
	defer context.AfterFunc(ctx, func() { tty.Close() })()
	w := output.Escape(tty)
	for _, risk := range risks[:min(len(risks), risksShown)] {
		fmt.Fprintln(w, "!", human.Printable(risk))
	}
	if more := len(risks) - risksShown; more > 0 {
		fmt.Fprintf(w, "! and %d more, which the plan lists\n", more)
	}
	fmt.Fprintf(w, "confirm %s and apply the plan? [y/N] ", count)
	answer, err := bufio.NewReader(io.LimitReader(tty, 1024)).ReadString('\n')
	if err != nil || !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		return exit.Failed("answer y, or use --yes", "not confirmed; nothing was changed")
	}
	return nil
}
