package session

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Mutation is a request that changes the metadata and supports --dry-run.
type Mutation struct {
	// Verb names the operation in errors, for example "add partitions".
	Verb string
	Send func(ctx context.Context, c *client.Client, dryRun bool) (Outcome, error)
	// SendViaBroker, if not nil, replaces send when only brokers were specified. The user then needs only the rights that
	// Kafka's tools need. It can validate, but --dry-run needs the details that only the quorum returns.
	SendViaBroker func(ctx context.Context, b viabroker.Client, validateOnly bool) (Outcome, error)
}

// Outcome is the result of a mutation or of its dry run.
type Outcome struct {
	Items  []ItemOutcome
	DryRun *controllerv1.DryRun
	// Notes are printed to standard error.
	Notes []string
}

// ItemOutcome is the result for one item of a request, such as one topic.
type ItemOutcome struct {
	Item  string                 `json:"item"`
	Done  bool                   `json:"done"`
	Error string                 `json:"error,omitempty"`
	Fix   string                 `json:"-"` // next step after the error, if known
	Code  controllerv1.ErrorCode `json:"-"`
}

// Item returns the outcome of one item. err is nil if the item was accepted.
func Item(name string, err *controllerv1.Error) ItemOutcome {
	return ItemOutcome{Item: name, Done: err == nil, Error: err.GetMessage(), Fix: advice.ForCode(err.GetCode()), Code: err.GetCode()}
}

// Mutate sends mutations, or their dry runs, in order until one fails. It prints their results as one value.
func (s *Session) Mutate(cmd *cobra.Command, dryRun bool, steps ...Mutation) error {
	all, verb := Outcome{DryRun: &controllerv1.DryRun{}}, ""
	for i, what := range steps {
		if dryRun {
			what.SendViaBroker = nil
		}
		out, err := s.send(cmd, what, dryRun)
		if err != nil && i == 0 {
			return err
		} else if err != nil {
			return cmp.Or(s.printOutcome(cmd, dryRun, verb, all), err)
		}
		all.Items, all.Notes = append(all.Items, out.Items...), append(all.Notes, out.Notes...)
		proto.Merge(all.DryRun, out.DryRun)
		if verb = what.Verb; out.Failed(verb) != nil {
			break
		}
	}
	return s.printOutcome(cmd, dryRun, verb, all)
}

// printOutcome prints the result of a mutation, and returns an error if an item was rejected.
func (s *Session) printOutcome(cmd *cobra.Command, dryRun bool, verb string, out Outcome) (err error) {
	out.Items = append([]ItemOutcome{}, out.Items...) // JSON must have a list, and not null
	for _, note := range out.Notes {
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	}
	if dryRun {
		err = s.printDryRun(cmd, out)
	} else {
		table := output.Rows{Head: []string{"done", "item"}}
		for _, i := range out.Items {
			table.Add(i.Done, i.Item)
		}
		err = output.Print(cmd.OutOrStdout(), s.Format, out.Items, table)
		if len(out.Items) == 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: there is nothing to do\n", verb)
		}
	}
	if err != nil {
		return err
	}
	return out.Failed(verb)
}

// Validate does a dry run, and returns an error if the controller would reject the mutation.
func (s *Session) Validate(cmd *cobra.Command, what Mutation) error {
	out, err := s.send(cmd, what, true)
	if err != nil {
		return err
	}
	return out.Failed(what.Verb + " (nothing was changed)")
}

// WarnIrreversible prints the irreversible effects of a mutation before it is sent. It ignores a failed dry run,
// because the real request will report the error.
func (s *Session) WarnIrreversible(cmd *cobra.Command, what Mutation) {
	out, err := s.send(cmd, what, true)
	if err != nil {
		return
	}
	for _, line := range out.DryRun.GetIrreversible() {
		fmt.Fprintln(cmd.ErrOrStderr(), "this cannot be undone:", line)
	}
}

// send returns the result of a mutation or of its dry run.
func (s *Session) send(cmd *cobra.Command, what Mutation, dryRun bool) (out Outcome, err error) {
	progress := output.ProgressOf(cmd.ErrOrStderr())
	defer progress.Clear()
	progress.Update(output.Task{Name: what.Verb}) // even a drain is a single request, so only its duration is known
	if what.SendViaBroker != nil && s.OnlyBrokers() {
		err = s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) (err error) {
			out, err = what.SendViaBroker(ctx, viabroker.Client{Kafka: admin.Kafka}, dryRun)
			return err
		})
		return out, err
	}
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return Outcome{}, err
	}
	defer c.Close()
	out, err = what.Send(ctx, c, dryRun)
	if err != nil {
		return Outcome{}, advice.QuorumError(what.Verb, err)
	}
	return out, nil
}

// Failed returns an error that lists the rejected items, or nil.
func (out Outcome) Failed(verb string) error {
	var refused FailedItems
	fix := ""
	for _, i := range out.Items {
		if !i.Done {
			refused.Add(i.Item, i.Error)
			fix = cmp.Or(fix, i.Fix)
		}
	}
	if refused.isEmpty() {
		return nil
	}
	return exit.Failed(fix, "%s: %s", verb, refused.Text())
}

// Confirm prompts for confirmation. If stdin is not a terminal, it succeeds without a prompt.
func Confirm(cmd *cobra.Command, question string) error {
	if _, err := unix.IoctlGetWinsize(int(os.Stdin.Fd()), unix.TIOCGWINSZ); err != nil {
		return nil
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s [y/N] ", question)
	resp, err := bufio.NewReader(io.LimitReader(os.Stdin, 1024)).ReadString('\n')
	if err != nil || !strings.HasPrefix(strings.ToLower(strings.TrimSpace(resp)), "y") {
		return exit.Failed("answer y, or use --yes", "not confirmed")
	}
	return nil
}
