package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

func aclCommand() *cobra.Command {
	cmd := group("acl", "Keep access control entries; nobody obeys them yet")
	f := addFinder(cmd)
	cmd.AddCommand(f.aclCreate(), f.aclList(), f.aclDelete())
	return cmd
}

// notEnforced is said at each change: whoever adds an entry must not believe that somebody is kept out.
func notEnforced(cmd *cobra.Command, what string) {
	fmt.Fprintf(cmd.ErrOrStderr(), "%s are stored, not enforced: no broker obeys them yet\n", what)
}

// aclFlags name entries by what they say. What is not given is any, in a filter, and in an entry as its flag says.
type aclFlags struct {
	resource, name, pattern, principal, host, permission string
	operations                                           []string
}

func (a *aclFlags) add(cmd *cobra.Command, what string) {
	flags := cmd.Flags()
	flags.StringVar(&a.resource, "resource", "", "of what: "+aclWords["resource"]+what)
	flags.StringVar(&a.name, "name", "", "name of the resource, or with --pattern prefixed what names begin with"+what)
	flags.StringVar(&a.pattern, "pattern", "", "literal or prefixed, and in list and delete match: those that apply to the name")
	flags.StringVar(&a.principal, "principal", "", "who, for example User:alice"+what)
	flags.StringVar(&a.host, "host", "", "address that they come from, * for every one")
	flags.StringVar(&a.permission, "permission", "", "allow or deny")
	flags.StringSliceVar(&a.operations, "operation", nil, "what they do, `WORD,...` of "+aclWords["operation"]+what)
}

// aclWords are the words of each enumeration that an entry can have.
var aclWords = map[string]string{
	"resource": "topic, group, cluster, transactional-id, delegation-token, user",
	"pattern":  "literal, prefixed",
	"operation": "all, read, write, create, delete, alter, describe, cluster-action, describe-configs, alter-configs, idempotent-write, " +
		"create-tokens, describe-tokens",
	"permission": "allow, deny",
}

// aclNumber is Kafka's number for a word, or the given one where there is no word.
func aclNumber(enumeration, word string, otherwise int32) (int32, error) {
	if word == "" {
		return otherwise, nil
	}
	n, ok := fsm.ACLNumber(enumeration, word)
	if !ok {
		return 0, config.Usage("write one of "+aclWords[enumeration], "%q is no %s of access control entries", word, enumeration)
	}
	return n, nil
}

// Kafka's numbers.
const (
	aclAny     = 1
	aclLiteral = 3
	aclAllow   = 3
)

// numbers reads the words; operations that are not given are the one that stands for it.
func (a *aclFlags) numbers(any, pattern, permission int32) (resource, patternType, permissionType int32, operations []int32, err error) {
	if resource, err = aclNumber("resource", a.resource, any); err != nil {
		return 0, 0, 0, nil, err
	}
	if patternType, err = aclNumber("pattern", a.pattern, pattern); err != nil {
		return 0, 0, 0, nil, err
	}
	if permissionType, err = aclNumber("permission", a.permission, permission); err != nil {
		return 0, 0, 0, nil, err
	}
	words := a.operations
	if len(words) == 0 {
		words = []string{""}
	}
	for _, word := range words {
		n, err := aclNumber("operation", word, any)
		if err != nil {
			return 0, 0, 0, nil, err
		}
		operations = append(operations, n)
	}
	return resource, patternType, permissionType, operations, nil
}

// entries are those to add, one an operation.
func (a *aclFlags) entries() ([]*metadatav1.AccessControlEntry, error) {
	if a.resource == "" || a.principal == "" || len(a.operations) == 0 || (a.name == "" && a.resource != "cluster") {
		return nil, config.Usage("skiff acl create --resource topic --name orders --principal User:alice --operation read", "an entry needs --resource, --name, --principal and --operation")
	}
	resource, pattern, permission, operations, err := a.numbers(0, aclLiteral, aclAllow)
	if err != nil {
		return nil, err
	}
	name, host := a.name, a.host
	if name == "" {
		name = "kafka-cluster"
	}
	if host == "" {
		host = "*"
	}
	var list []*metadatav1.AccessControlEntry
	for _, operation := range operations {
		list = append(list, &metadatav1.AccessControlEntry{
			ResourceType: resource, ResourceName: name, PatternType: pattern, Principal: a.principal, Host: host, Operation: operation, Permission: permission,
		})
	}
	return list, nil
}

// filters match what the flags say, one an operation.
func (a *aclFlags) filters() ([]*controllerv1.AclFilter, error) {
	resource, pattern, permission, operations, err := a.numbers(aclAny, aclAny, aclAny)
	if err != nil {
		return nil, err
	}
	optional := func(s string) *string {
		if s == "" {
			return nil
		}
		return proto.String(s)
	}
	var list []*controllerv1.AclFilter
	for _, operation := range operations {
		list = append(list, &controllerv1.AclFilter{
			ResourceType: resource, ResourceName: optional(a.name), PatternType: pattern, Principal: optional(a.principal), Host: optional(a.host),
			Operation: operation, Permission: permission,
		})
	}
	return list, nil
}

func aclText(e *metadatav1.AccessControlEntry) string {
	a, err := fsm.ACLFromProto(e)
	if err != nil {
		return err.Error()
	}
	return a.String()
}

func (f *finder) aclCreate() *cobra.Command {
	var flags aclFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "create", Short: "Add access control entries, which are stored and not enforced", Args: none,
		Example: "  skiff acl create --resource topic --name orders --principal User:alice --operation read,describe",
		RunE: func(cmd *cobra.Command, _ []string) error {
			entries, err := flags.entries()
			if err != nil {
				return err
			}
			notEnforced(cmd, "access control entries")
			return f.mutate(cmd, dryRun, mutation{verb: "create access control entries", ask: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				answer, err := c.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Context: operator("CreateAcls"), Entries: entries, ValidateOnly: dryRun})
				out := outcome{rehearsal: answer.GetRehearsal()}
				for i, r := range answer.GetResults() {
					out.items = append(out.items, item(aclText(entries[i]), r.GetError()))
				}
				return out, err
			}})
		},
	}
	flags.add(cmd, "; needed")
	return dryRunFlag(cmd, &dryRun)
}

func (f *finder) aclDelete() *cobra.Command {
	var flags aclFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "delete", Short: "Remove the access control entries that match", Args: none,
		Example: "  skiff acl delete --principal User:alice --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := flags.filters()
			if err != nil {
				return err
			}
			if flags.empty() {
				return config.Usage("say which, for example --principal User:alice", "nothing says which access control entries are meant")
			}
			notEnforced(cmd, "access control entries")
			return f.mutate(cmd, dryRun, mutation{verb: "delete access control entries", ask: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				answer, err := c.DeleteAcls(ctx, &controllerv1.DeleteAclsRequest{Context: operator("DeleteAcls"), Filters: filters, ValidateOnly: dryRun})
				out := outcome{rehearsal: answer.GetRehearsal()}
				for _, r := range answer.GetResults() {
					if r.GetError() != nil {
						out.items = append(out.items, item("filter", r.GetError()))
					}
					for _, e := range r.GetEntries() {
						out.items = append(out.items, item(aclText(e), nil))
					}
				}
				return out, err
			}})
		},
	}
	flags.add(cmd, "")
	return dryRunFlag(cmd, &dryRun)
}

func (a *aclFlags) empty() bool {
	return a.resource+a.name+a.pattern+a.principal+a.host+a.permission == "" && len(a.operations) == 0
}

// listedACL is one entry in the output of list.
type listedACL struct {
	ID    string `json:"id"`
	Entry string `json:"entry"`
}

var listACLs = reading[*controllerv1.ListAclsRequest, *controllerv1.ListAclsResponse]{"list access control entries", (*client.Client).ListAcls, controller.ListAcls}

func (f *finder) aclList() *cobra.Command {
	var flags aclFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List the access control entries that match", Args: none,
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := flags.filters()
			if err != nil {
				return err
			}
			list := []listedACL{}
			table := output.Rows{Head: []string{"id", "entry"}}
			for _, filter := range filters {
				answer, err := listACLs.answer(f, cmd, &controllerv1.ListAclsRequest{Context: operator("ListAcls"), Filter: filter})
				if err != nil {
					return err
				}
				for _, e := range answer.GetEntries() {
					id, err := fsm.UUIDFromBytes(e.GetId())
					if err != nil {
						return err
					}
					list = append(list, listedACL{ID: id.String(), Entry: aclText(e)})
					table.Add(id.String(), aclText(e))
				}
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	}
	flags.add(cmd, "")
	return f.asOfFlag(cmd)
}

// ask runs what a command asks of the quorum.
func (f *finder) ask(cmd *cobra.Command, verb string, do func(context.Context, *client.Client) error) error {
	ctx, cancel := f.within(cmd)
	defer cancel()
	c, _, err := f.quorum()
	if err != nil {
		return err
	}
	defer c.Close()
	if err := do(ctx, c); err != nil {
		return refusedBy(verb, err)
	}
	return nil
}

// principalsOrUsage wants principals as Kafka writes them.
func principalsOrUsage(principals ...string) error {
	for _, p := range principals {
		if kind, name, ok := strings.Cut(p, ":"); !ok || kind == "" || name == "" {
			return config.Usage("write User:alice", "%q is no principal", p)
		}
	}
	return nil
}
