package data

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
)

// GroupCommand manages consumer groups over the Kafka protocol.
func GroupCommand() *cobra.Command {
	cmd := session.ParentCommand("group", "List, describe, reset and delete consumer groups")
	s := session.New(cmd)
	cmd.AddCommand(groupList(s), groupDescribe(s), groupReset(s), groupDelete(s))
	return cmd
}

// checkEmpty returns an error unless the group exists and has no members.
func checkEmpty(ctx context.Context, admin *inspect.Admin, name string) error {
	g, err := groups.Describe(ctx, admin, name)
	switch {
	case err != nil || g.Err != nil:
		return cmp.Or(err, g.Err)
	case g.State != lag.StateEmpty:
		return kerr.NonEmptyGroup
	}
	return nil
}
