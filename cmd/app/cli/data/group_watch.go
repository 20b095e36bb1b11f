package data

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// watchIntervalMin limits the load on the brokers, and the samples that a trend keeps.
const watchIntervalMin = 100 * time.Millisecond

// watchGroups samples groups until a signal arrives. Only the first sample must succeed, so that a wrong name or address
// ends the command and a failover does not.
func watchGroups(s *session.Session, cmd *cobra.Command, names []string, v groupView) error {
	ctx := cmd.Context()
	if s.Dial == nil { // a test in a synctest bubble cannot receive signals
		interrupted, _, stop := session.UntilSignal(ctx)
		defer stop()
		ctx = interrupted
	}
	if err := s.CheckRunning(); err != nil {
		return err
	}
	c, err := s.OpenCluster()
	if err != nil {
		return err
	}
	defer c.Close()
	monitor, screen := groups.NewMonitor(c, nil), output.NewScreen(cmd.OutOrStdout())
	for first := true; first || sleep.For(ctx, v.interval); first = false {
		limited, cancel := context.WithTimeout(ctx, s.Timeout)
		r, err := monitor.Describe(limited, names)
		cancel()
		groups, failed := splitGroups(r.Value)
		switch err = cmp.Or(err, failed); {
		case ctx.Err() != nil:
			return nil
		case err != nil && first:
			return err
		case err != nil:
			r.Warnings = append(r.Warnings, fmt.Sprintf("the sample of %s failed, trying again: %v", timestampText(time.Now().UnixMilli()), err))
		}
		if s.Format.IsTable() {
			err = screen.Draw(func(w io.Writer) error {
				session.PrintWarnings(w, r.Warnings) // first, because a terminal cuts the end of a frame
				return v.print(w, s.Format, groups)
			})
		} else {
			session.PrintWarnings(cmd.ErrOrStderr(), r.Warnings)
			err = streamGroups(cmd.OutOrStdout(), s.Format, groups)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// streamGroups prints each group as a line of JSON, or as a YAML document.
func streamGroups(w io.Writer, format output.Format, groups []lag.Group) error {
	for _, g := range groups {
		if format == output.YAML {
			fmt.Fprintln(w, "---")
			if err := output.Print(w, format, g, output.Rows{}); err != nil {
				return err
			}
		} else if err := json.NewEncoder(output.Escape(w)).Encode(g); err != nil {
			return exit.Failed("", "print: %v", err)
		}
	}
	return nil
}
