package security

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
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
		return nil, exit.Usage("skiff acl add --allow-principal User:alice --operation read --topic orders", "an ACL needs a principal, an operation and a resource")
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
