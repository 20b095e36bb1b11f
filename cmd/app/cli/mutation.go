package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// mutation is a request that changes the metadata and supports --dry-run.
type mutation struct {
	// verb names the operation in errors, for example "add partitions".
	verb string
	send func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error)
	// sendViaBroker, if not nil, replaces send when only brokers were specified. The user then needs only the rights that
	// Kafka's tools need. It can validate, but --dry-run needs the details that only the quorum returns.
	sendViaBroker func(ctx context.Context, b viaBroker, validateOnly bool) (outcome, error)
}

// outcome is the result of a mutation or of its dry run.
type outcome struct {
	items  []itemOutcome
	dryRun *controllerv1.DryRun
	// notes are printed to standard error.
	notes []string
}

// itemOutcome is the result for one item of a request, such as one topic.
type itemOutcome struct {
	Item  string `json:"item"`
	Done  bool   `json:"done"`
	Error string `json:"error,omitempty"`
	fix   string // next step after the error, if known
	code  controllerv1.ErrorCode
}

func item(name string, err *controllerv1.Error) itemOutcome {
	return itemOutcome{Item: name, Done: err == nil, Error: err.GetMessage(), fix: advice.ForCode(err.GetCode()), code: err.GetCode()}
}

// mutate sends a mutation, or its dry run, and prints the result.
func (s *Session) mutate(cmd *cobra.Command, dryRun bool, what mutation) error {
	if dryRun {
		what.sendViaBroker = nil
	}
	out, err := s.send(cmd, what, dryRun)
	if err != nil {
		return err
	}
	return s.printOutcome(cmd, dryRun, what.verb, out)
}

// printOutcome prints the result of a mutation, and returns an error if an item was rejected.
func (s *Session) printOutcome(cmd *cobra.Command, dryRun bool, verb string, out outcome) (err error) {
	for _, note := range out.notes {
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	}
	if dryRun {
		err = s.printDryRun(cmd, out)
	} else {
		table := output.Rows{Head: []string{"done", "item"}}
		for _, i := range out.items {
			table.Add(i.Done, i.Item)
		}
		err = output.Print(cmd.OutOrStdout(), s.format, out.items, table)
		if len(out.items) == 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: there is nothing to do\n", verb)
		}
	}
	if err != nil {
		return err
	}
	return out.failed(verb)
}

// validate does a dry run, and returns an error if the controller would reject the mutation.
func (s *Session) validate(cmd *cobra.Command, what mutation) error {
	out, err := s.send(cmd, what, true)
	if err != nil {
		return err
	}
	return out.failed(what.verb + " (nothing was changed)")
}

// warnIrreversible prints the irreversible effects of a mutation before it is sent. It ignores a failed dry run,
// because the real request will report the error.
func (s *Session) warnIrreversible(cmd *cobra.Command, what mutation) {
	out, err := s.send(cmd, what, true)
	if err != nil {
		return
	}
	for _, line := range out.dryRun.GetIrreversible() {
		fmt.Fprintln(cmd.ErrOrStderr(), "this cannot be undone:", line)
	}
}

// send returns the result of a mutation or of its dry run.
func (s *Session) send(cmd *cobra.Command, what mutation, dryRun bool) (out outcome, err error) {
	progress := output.ProgressOf(cmd.ErrOrStderr())
	defer progress.Clear()
	progress.Update(output.Task{Name: what.verb}) // even a drain is a single request, so only its duration is known
	if what.sendViaBroker != nil && s.onlyBrokers() {
		err = s.withAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) (err error) {
			out, err = what.sendViaBroker(ctx, viaBroker{admin.Kafka}, dryRun)
			return err
		})
		return out, err
	}
	ctx, cancel := s.withTimeout(cmd)
	defer cancel()
	c, _, err := s.quorum(ctx)
	if err != nil {
		return outcome{}, err
	}
	defer c.Close()
	out, err = what.send(ctx, c, dryRun)
	if err != nil {
		return outcome{}, advice.QuorumError(what.verb, err)
	}
	return out, nil
}

// failed returns an error that lists the rejected items, or nil.
func (out outcome) failed(verb string) error {
	var refused failedItems
	fix := ""
	for _, i := range out.items {
		if !i.Done {
			refused.add(i.Item, i.Error)
			fix = cmp.Or(fix, i.fix)
		}
	}
	if refused.isEmpty() {
		return nil
	}
	return exit.Failed(fix, "%s: %s", verb, refused.text())
}
