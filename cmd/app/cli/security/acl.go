package security

import (
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// ACLCommand returns `skiff acl`.
func ACLCommand() *cobra.Command {
	cmd := session.ParentCommand("acl", "Manage ACLs, with the flags of kafka-acls.sh")
	s := session.New(cmd)
	cmd.AddCommand(aclAdd(s), aclList(s), aclRemove(s))
	return cmd
}

// aclFlags describes the ACLs of one resource, principal and host. In a filter, an omitted flag matches everything.
type aclFlags struct {
	resource, name, pattern, principal, host, permission string
	operations                                           []string
}

// aclWords lists the valid values of each ACL flag.
var aclWords = map[string]string{
	"resource": "topic, group, cluster, transactional-id, delegation-token, user",
	"pattern":  "literal, prefixed",
	"operation": "all, read, write, create, delete, alter, describe, cluster-action, describe-configs, alter-configs, idempotent-write, " +
		"create-tokens, describe-tokens",
	"permission": "allow, deny",
}

// wordBoundary converts Kafka's spellings, DescribeConfigs and DESCRIBE_CONFIGS, to describe-configs.
var wordBoundary = regexp.MustCompile(`([a-z])([A-Z])|_`)

// aclNumber returns Kafka's code for a flag value. If the value is empty, it returns otherwise.
func aclNumber(enumeration, word string, otherwise int32) (int32, error) {
	if word == "" {
		return otherwise, nil
	}
	n, ok := fsm.ACLNumber(enumeration, strings.ToLower(wordBoundary.ReplaceAllString(word, "$1-$2")))
	if !ok {
		return 0, exit.Usage("use one of "+aclWords[enumeration], "%q is not a valid ACL %s", word, enumeration)
	}
	return n, nil
}

// Codes of Kafka's ACL enums.
const (
	aclAny     = 1
	aclLiteral = 3
	aclAllow   = 3
)

// numbers converts the flags to Kafka's codes. The arguments are the codes to use for omitted flags.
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

// entries returns one ACL entry per operation.
func (a *aclFlags) entries() ([]*metadatav1.AccessControlEntry, error) {
	if a.resource == "" || a.principal == "" || len(a.operations) == 0 || (a.name == "" && a.resource != "cluster") {
		return nil, exit.Usage("skiff acl add --allow-principal User:alice --operation read --topic orders",
			"an ACL needs a principal, an operation and a resource")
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
			ResourceType: resource, ResourceName: name, PatternType: pattern,
			Principal: a.principal, Host: host, Operation: operation, Permission: permission,
		})
	}
	return list, nil
}

// filters returns one ACL filter per operation.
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
			ResourceType: resource, ResourceName: optional(a.name), PatternType: pattern,
			Principal: optional(a.principal), Host: optional(a.host),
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

// listedACL is one entry in the output of list.
type listedACL struct {
	ID    string `json:"id"`
	Entry string `json:"entry"`
}

var listACLs = session.Query[*controllerv1.ListAclsRequest, *controllerv1.ListAclsResponse]{
	Verb: "list access control entries", Send: (*client.Client).ListAcls, Decide: controller.ListAcls,
}

func aclList(s *session.Session) *cobra.Command {
	var flags kafkaACLFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List the ACLs that match the flags", Args: session.NoArgs,
		Example: "  skiff acl list --principal User:alice\n  skiff acl list --topic orders --resource-pattern-type match",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := expandACLs(&flags, aclFlags{}, (*aclFlags).filters)
			if err != nil {
				return err
			}
			list := []listedACL{}
			table := output.Rows{Head: []string{"id", "entry"}, Wide: []string{"id"}}
			for _, filter := range filters {
				resp, err := listACLs.RunAnywhere(s, cmd, &controllerv1.ListAclsRequest{Context: session.RequestContext("ListAcls"), Filter: filter}, viabroker.Client.ListAcls)
				if err != nil {
					return err
				}
				for _, e := range resp.GetEntries() {
					l := listedACL{ID: base64.RawURLEncoding.EncodeToString(e.GetId()), Entry: aclText(e)}
					list = append(list, l)
					table.Add(l.ID, l.Entry)
				}
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	flags.add(cmd.Flags())
	return s.AsOfFlag(cmd)
}

func aclAdd(s *session.Session) *cobra.Command {
	var flags kafkaACLFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "add", Aliases: []string{"create"}, Short: "Add ACLs", Args: session.NoArgs,
		Example: `  skiff acl add --allow-principal User:alice --producer --topic orders
  skiff acl add --allow-principal User:bob --consumer --topic orders --group billing
  skiff acl add --deny-principal User:bob --operation Read --topic hr- --resource-pattern-type prefixed`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			entries, err := expandACLs(&flags, aclFlags{}, (*aclFlags).entries)
			if err != nil {
				return err
			}
			for _, name := range slices.Concat(flags.allow, flags.deny, []string{flags.principal}) {
				session.WarnOfPrincipalType(cmd.ErrOrStderr(), name)
			}
			return s.MutateSecurity(cmd, dryRun,
				"add ACLs", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
					resp, err := c.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Context: session.RequestContext("CreateAcls"), Entries: entries, ValidateOnly: dryRun})
					out := session.Outcome{DryRun: resp.GetDryRun()}
					quorum, ok := c.(*client.Client)
					if ok && err == nil { // a broker without an authorizer rejects the request itself
						out.Notes = enforcementNotes(ctx, s, quorum)
					}
					for i, r := range resp.GetResults() {
						out.Items = append(out.Items, session.Item(aclText(entries[i]), r.GetError()))
					}
					return out, err
				})
		},
	}
	flags.add(cmd.Flags())
	cmd.Flags().Bool("force", false, "accepted for scripts that use kafka-acls.sh; this command never prompts")
	return session.DryRunFlag(cmd, &dryRun)
}

// enforcementNotes names the brokers that ignore ACLs. If the quorum has no report from a broker, the note is general.
func enforcementNotes(ctx context.Context, s *session.Session, c *client.Client) []string {
	unknown := []string{"note: ACLs are enforced only by brokers that set authorizer.class.name"}
	ctx, cancel := inspect.WithCatchUpTimeout(ctx, s.Timeout)
	defer cancel()
	status, err := c.ActiveStatus(ctx)
	if err != nil {
		return unknown
	}
	reports, err := c.ListHealth(ctx, status.GetActiveController())
	var open []int32
	for _, r := range reports {
		if !r.GetHealth().GetHasAuthorizer() {
			open = append(open, r.GetBrokerId())
		}
	}
	switch {
	case len(open) > 0:
		return []string{fmt.Sprintf("note: brokers [%s] do not enforce ACLs, because they do not set authorizer.class.name",
			session.IDs(open))}
	case err != nil || len(reports) < len(status.GetObservers()):
		return unknown
	}
	return nil
}

func aclRemove(s *session.Session) *cobra.Command {
	var flags kafkaACLFlags
	dryRun := false
	cmd := &cobra.Command{
		Use: "remove", Aliases: []string{"delete"}, Short: "Remove the ACLs that match the flags", Args: session.NoArgs,
		Long: `Remove the ACLs that match the flags. To undo "skiff acl add", pass the same flags.

As in Kafka, --allow-principal without --operation matches only the operation "all". To remove every
ACL of a user, pass --principal.`,
		Example: "  skiff acl remove --allow-principal User:alice --producer --topic orders\n  skiff acl remove --principal User:alice --dry-run",
		RunE: func(cmd *cobra.Command, _ []string) error {
			filters, err := flags.removals()
			if err != nil {
				return err
			}
			return s.MutateSecurity(cmd, dryRun,
				"remove ACLs", func(ctx context.Context, c session.SecurityClient) (session.Outcome, error) {
					return removeACLs(ctx, c, filters, dryRun)
				})
		},
	}
	flags.add(cmd.Flags())
	cmd.Flags().Bool("force", false, "accepted for scripts that use kafka-acls.sh; this command never prompts")
	return session.DryRunFlag(cmd, &dryRun)
}

// removals returns the filters of the ACLs to remove.
func (k *kafkaACLFlags) removals() ([]*controllerv1.AclFilter, error) {
	return expandACLs(k, aclFlags{pattern: "literal", host: "*", operations: []string{"all"}}, func(a *aclFlags) ([]*controllerv1.AclFilter, error) {
		if a.resource+a.name+a.pattern+a.principal+a.host+a.permission == "" && len(a.operations) == 0 {
			return nil, exit.Usage("pass at least one filter, for example --principal User:alice", "no ACL filter was given")
		}
		return a.filters()
	})
}

func removeACLs(ctx context.Context, c session.SecurityClient, filters []*controllerv1.AclFilter, dryRun bool) (session.Outcome, error) {
	resp, err := c.DeleteAcls(ctx, &controllerv1.DeleteAclsRequest{Context: session.RequestContext("DeleteAcls"), Filters: filters, ValidateOnly: dryRun})
	out := session.Outcome{DryRun: resp.GetDryRun()}
	for _, r := range resp.GetResults() {
		if r.GetError() != nil {
			out.Items = append(out.Items, session.Item("filter", r.GetError()))
		}
		for _, e := range r.GetEntries() {
			out.Items = append(out.Items, session.Item(aclText(e), nil))
		}
	}
	return out, err
}
