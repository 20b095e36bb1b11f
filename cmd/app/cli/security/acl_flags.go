package security

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// kafkaACLFlags are the flags of kafka-acls.sh. One command line can describe many ACLs.
type kafkaACLFlags struct {
	aclFlags
	topics, groups, transactionalIDs, tokens, users []string
	allow, deny, allowHosts, denyHosts              []string
	cluster, producer, consumer, idempotent         bool
}

func (k *kafkaACLFlags) add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&k.topics, "topic", nil, "`NAME` of a topic, or * for all (repeatable)")
	flags.StringArrayVar(&k.groups, "group", nil, "`NAME` of a consumer group, or * for all (repeatable)")
	flags.StringArrayVar(&k.transactionalIDs, "transactional-id", nil, "a transactional `ID`, or * for all (repeatable)")
	flags.StringArrayVar(&k.tokens, "delegation-token", nil, "`ID` of a delegation token, or * for all (repeatable)")
	flags.StringArrayVar(&k.users, "user-principal", nil, "`PRINCIPAL` that owns the delegation tokens (repeatable)")
	flags.BoolVar(&k.cluster, "cluster", false, "select the cluster resource")
	flags.StringVar(&k.pattern, "resource-pattern-type", "",
		"`TYPE` of the names: literal or prefixed. To list or remove all ACLs that apply to a name, use match")
	flags.StringArrayVar(&k.allow, "allow-principal", nil,
		"`PRINCIPAL` that is allowed, for example User:alice (repeatable)")
	flags.StringArrayVar(&k.deny, "deny-principal", nil, "`PRINCIPAL` that is denied (repeatable)")
	flags.StringArrayVar(&k.allowHosts, "allow-host", nil,
		"IP `ADDRESS` or range such as 10.0.0.0/8 for --allow-principal (repeatable; default *)")
	flags.StringArrayVar(&k.denyHosts, "deny-host", nil,
		"IP `ADDRESS` or range such as 10.0.0.0/8 for --deny-principal (repeatable; default *)")
	flags.StringVar(&k.principal, "principal", "", "list or remove both the allow and the deny ACLs of this `PRINCIPAL`")
	flags.StringSliceVar(&k.operations, "operation", nil, "comma-separated `OPERATIONS`: "+aclWords["operation"])
	flags.BoolVar(&k.producer, "producer", false, "the operations of a producer: write, describe and create on --topic")
	flags.BoolVar(&k.consumer, "consumer", false,
		"the operations of a consumer: read and describe on --topic, and read on --group")
	flags.BoolVar(&k.idempotent, "idempotent", false, "with --producer: also idempotent-write on the cluster")
}

// check rejects flags that would be ignored.
func (k *kafkaACLFlags) check() error {
	principals, problem := len(k.allow)+len(k.deny) > 0, ""
	switch {
	case len(k.allowHosts) > 0 && len(k.allow) == 0 || len(k.denyHosts) > 0 && len(k.deny) == 0:
		problem = "--allow-host needs --allow-principal, and --deny-host needs --deny-principal"
	case principals && k.principal != "":
		problem = "--allow-principal and --deny-principal cannot be combined with --principal"
	case k.idempotent && !k.producer:
		problem = "--idempotent needs --producer"
	case !k.producer && !k.consumer:
	case len(k.operations) > 0 || len(k.deny) > 0:
		problem = "--producer and --consumer cannot be combined with --operation or --deny-principal"
	case len(k.topics) == 0 || k.consumer && len(k.groups) == 0:
		problem = "--producer needs --topic, and --consumer needs --topic and --group"
	case slices.ContainsFunc(k.resources(""), func(r aclFlags) bool { return len(r.operations) == 0 }):
		problem = "--producer applies only to --topic and --transactional-id, and --consumer only to --topic and --group"
	}
	if problem == "" {
		return nil
	}
	return exit.Usage("skiff acl add --help", "%s", problem)
}

// operationsOn returns the operations for a resource type.
func (k *kafkaACLFlags) operationsOn(resource string) []string {
	operations := slices.Clone(k.operations)
	if k.producer {
		operations = map[string][]string{"topic": {"write", "describe", "create"}, "transactional-id": {"write", "describe"}}[resource]
	}
	if k.consumer {
		operations = append(operations, map[string][]string{"topic": {"read", "describe"}, "group": {"read"}}[resource]...)
	}
	if k.idempotent && resource == "cluster" {
		operations = []string{"idempotent-write"}
	}
	slices.Sort(operations)
	return slices.Compact(operations)
}

// resources returns the flags for each resource. The argument is the default of --resource-pattern-type.
func (k *kafkaACLFlags) resources(pattern string) (list []aclFlags) {
	add := func(resource, pattern string, names ...string) {
		for _, name := range names {
			one := k.aclFlags
			one.resource, one.name, one.pattern, one.operations = resource, name, pattern, k.operationsOn(resource)
			list = append(list, one)
		}
	}
	pattern = cmp.Or(k.pattern, pattern)
	add("topic", pattern, k.topics...)
	add("group", pattern, k.groups...)
	add("transactional-id", pattern, k.transactionalIDs...)
	add("delegation-token", pattern, k.tokens...)
	add("user", pattern, k.users...)
	if k.cluster || k.idempotent {
		add("cluster", "literal", "kafka-cluster")
	}
	if len(list) == 0 {
		add("", k.pattern, "")
	}
	return list
}

// expandACLs calls convert for every combination of resource, principal and host. Omitted flags get the pattern type,
// host and operations of defaults.
func expandACLs[T any](k *kafkaACLFlags, defaults aclFlags, convert func(*aclFlags) ([]T, error)) (all []T, err error) {
	if err := k.check(); err != nil {
		return nil, err
	}
	for _, r := range k.resources(defaults.pattern) {
		combinations := slices.Concat(r.forEach("allow", k.allow, k.allowHosts, defaults),
			r.forEach("deny", k.deny, k.denyHosts, defaults))
		if len(combinations) == 0 {
			combinations = []aclFlags{r}
		}
		for _, one := range combinations {
			converted, err := convert(&one)
			if err != nil {
				return nil, err
			}
			all = append(all, converted...)
		}
	}
	return all, nil
}

// forEach returns a copy of the flags for each principal and host.
func (a *aclFlags) forEach(permission string, principals, hosts []string, defaults aclFlags) (list []aclFlags) {
	one := *a
	if len(hosts) == 0 {
		hosts = []string{defaults.host}
	}
	if len(one.operations) == 0 {
		one.operations = defaults.operations
	}
	for _, principal := range principals {
		for _, host := range hosts {
			one.permission, one.principal, one.host = permission, principal, host
			list = append(list, one)
		}
	}
	return list
}

// ACLs are the ACLs that the flags of kafka-acls.sh describe. The image's script of that name uses them.
type ACLs struct{ flags kafkaACLFlags }

// NewACLs adds the flags to a set.
func NewACLs(flags *pflag.FlagSet) *ACLs {
	a := &ACLs{}
	a.flags.add(flags)
	return a
}

// Add creates the ACLs and returns them. As in Kafka, the default operation is All.
func (a *ACLs) Add(ctx context.Context, cl *kgo.Client) ([]*metadatav1.AccessControlEntry, error) {
	entries, err := expandACLs(&a.flags, aclFlags{operations: []string{"all"}}, (*aclFlags).entries)
	if err != nil {
		return nil, err
	}
	resp, err := viabroker.Client{Kafka: cl}.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Entries: entries})
	if err != nil {
		return nil, err
	}
	var out session.Outcome
	for i, r := range resp.GetResults() {
		out.Items = append(out.Items, session.Item(aclText(entries[i]), r.GetError()))
	}
	return entries, out.Failed("add ACLs")
}

// List returns the existing ACLs that match.
func (a *ACLs) List(ctx context.Context, cl *kgo.Client) (entries []*metadatav1.AccessControlEntry, _ error) {
	filters, err := expandACLs(&a.flags, aclFlags{}, (*aclFlags).filters)
	for i := 0; err == nil && i < len(filters); i++ {
		var resp *controllerv1.ListAclsResponse
		resp, err = viabroker.Client{Kafka: cl}.ListAcls(ctx, &controllerv1.ListAclsRequest{Filter: filters[i]})
		entries = append(entries, resp.GetEntries()...)
	}
	return entries, err
}

// Remove deletes the ACLs that match.
func (a *ACLs) Remove(ctx context.Context, cl *kgo.Client) error {
	filters, err := a.flags.removals()
	if err != nil {
		return err
	}
	out, err := removeACLs(ctx, viabroker.Client{Kafka: cl}, filters, false)
	if err != nil {
		return err
	}
	return out.Failed("remove ACLs")
}
