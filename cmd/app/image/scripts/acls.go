package scripts

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// acls is kafka-acls. `skiff acl` has the same options, so only the output is new.
func (c *call) acls(ctx context.Context) error {
	to, parse, selected := c.connectionFlags(), c.actions("add", "list", "remove"), security.NewACLs(c.flags)
	force := c.flags.Bool("force", false, "confirm --remove")
	action, err := parse()
	if err != nil {
		return err
	}
	if action == "remove" && !*force {
		return exit.Failed("pass --force; `skiff acl remove --dry-run` shows the ACLs first",
			"--remove cannot ask for a confirmation")
	}
	return c.withAdmin(ctx, to, func(ctx context.Context, admin *inspect.Admin) error {
		switch action {
		case "list":
			entries, err := selected.List(ctx, admin.Kafka)
			c.printACLs("Current ACLs for resource `%s`:\n", entries)
			return err
		case "add":
			entries, err := selected.Add(ctx, admin.Kafka)
			if err != nil {
				return err
			}
			c.printACLs("Adding ACLs for resource `%s`: \n ", entries)
		default:
			if err := selected.Remove(ctx, admin.Kafka); err != nil {
				return err
			}
		}
		return settle(ctx, admin)
	})
}

func (c *call) printACLs(heading string, entries []*metadatav1.AccessControlEntry) {
	lines := map[string][]string{}
	for _, e := range entries {
		resource := fmt.Sprintf("ResourcePattern(resourceType=%v, name=%s, patternType=%v)",
			kmsg.ACLResourceType(e.GetResourceType()), e.GetResourceName(), kmsg.ACLResourcePatternType(e.GetPatternType()))
		lines[resource] = append(lines[resource], fmt.Sprintf("\t(principal=%s, host=%s, operation=%v, permissionType=%v)\n",
			e.GetPrincipal(), e.GetHost(), kmsg.ACLOperation(e.GetOperation()), kmsg.ACLPermissionType(e.GetPermission())))
	}
	for _, resource := range sortedKeys(lines) {
		slices.Sort(lines[resource])
		c.printf(heading+"%s\n", resource, strings.Join(slices.Compact(lines[resource]), ""))
	}
}
