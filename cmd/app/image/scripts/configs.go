package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// configResources are the entity types that have configs. Users, clients and IP addresses have quotas instead.
var configResources = map[string]kmsg.ConfigResourceType{
	"topic": kmsg.ConfigResourceTypeTopic, "broker": kmsg.ConfigResourceTypeBroker,
	"group": kmsg.ConfigResourceTypeGroupConfig,
}

// addedConfig matches the first item of --add-config. Square brackets protect the commas in a value.
var addedConfig = regexp.MustCompile(`^\s*([^=,\s]+)\s*=\s*(?:\[([^\]]*)\]\s*|([^,]*))(?:,|$)`)

// configsCall is a run of kafka-configs.
type configsCall struct {
	*call
	// types are in the singular. names has the name for each type, or "" for its default. It is shorter to select all.
	types, names []string
	set          map[string]string
	unset        []string
	all          bool
}

func (c *call) configs(ctx context.Context) error {
	k, to, parse := &configsCall{call: c, set: map[string]string{}}, c.connectionFlags(), c.actions("alter", "describe")
	k.addFlags()
	action, err := parse()
	if err != nil {
		return err
	}
	valid := len(k.types) == 1 && (configResources[k.types[0]] != 0 || quotaTypes[k.types[0]].name != "") ||
		slices.Equal(slices.Sorted(slices.Values(k.types)), []string{"client", "user"})
	switch {
	case !valid || len(k.names) > len(k.types):
		return c.unsupported(
			"the entity types are %q, want topics, brokers, groups, users, clients or ips, each with one name", k.types)
	case action == "alter" && (len(k.names) < len(k.types) || len(k.set)+len(k.unset) == 0):
		return c.unsupported("--alter needs --entity-name or --entity-default, and --add-config or --delete-config")
	}
	return c.withAdmin(ctx, to, func(ctx context.Context, admin *inspect.Admin) error {
		describe, alter := k.describeQuotas, k.alterQuotas
		if configResources[k.types[0]] != 0 {
			describe, alter = k.describeConfigs, k.alterConfigs
		}
		if action == "describe" {
			return describe(ctx, admin)
		}
		if err := alter(ctx, admin); err != nil {
			return err
		}
		if kind, name := k.types[len(k.types)-1], k.names[len(k.names)-1]; name == "" {
			c.printf("Completed updating default config for %ss in the cluster.\n", kind)
		} else {
			c.printf("Completed updating config for %s %s.\n", kind, name)
		}
		return settle(ctx, admin)
	})
}

func (k *configsCall) addFlags() {
	add := func(list *[]string, value string) error {
		*list = append(*list, value)
		return nil
	}
	named := func(name string) error {
		if name == "" { // an unset shell variable must not change the default for all
			return k.unsupported("the name is empty")
		}
		return add(&k.names, name)
	}
	k.flags.Func("entity-type", "topics, brokers, groups, users, clients or ips", func(s string) error { return add(&k.types, strings.TrimSuffix(s, "s")) })
	k.flags.Func("entity-name", "`NAME` of the entity", named)
	k.flags.BoolFunc("entity-default", "select the default for the type", func(string) error { return add(&k.names, "") })
	for _, kind := range []string{"topic", "broker", "group", "user", "client", "ip"} {
		k.flags.Func(kind, "`NAME` of the "+kind, func(s string) error { return cmp.Or(add(&k.types, kind), named(s)) })
		if kind != "topic" && kind != "group" {
			k.flags.BoolFunc(kind+"-defaults", "select the default for each "+kind, func(string) error { return cmp.Or(add(&k.types, kind), add(&k.names, "")) })
		}
	}
	k.flags.Func("add-config", "`KEY=VALUE,...` to set; write a list as KEY=[a,b]", func(s string) error { return splitConfigs(k.set, s) })
	k.flags.Func("add-config-file", "`FILE` with the keys to set", func(path string) (err error) {
		k.set, err = config.ReadProperties(path)
		return err
	})
	k.flags.StringSliceVar(&k.unset, "delete-config", nil, "`KEY,...` to remove")
	k.flags.BoolVar(&k.all, "all", false, "also describe static values and defaults")
}

// splitConfigs parses a=1,b=[2,3] into a map.
func splitConfigs(into map[string]string, list string) error {
	for strings.TrimSpace(list) != "" {
		match := addedConfig.FindStringSubmatch(list)
		if match == nil {
			return exit.Failed("write KEY=VALUE,KEY=[a,b]", "an item is not KEY=VALUE")
		}
		into[match[1]], list = strings.TrimSpace(match[2]+match[3]), list[len(match[0]):]
	}
	return nil
}

func (k *configsCall) alterConfigs(ctx context.Context, admin *inspect.Admin) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: configResources[k.types[0]], ResourceName: k.names[0]}
	k.raiseSegmentBytes(k.set)
	for _, key := range sortedKeys(k.set) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(k.set[key])})
	}
	for _, key := range k.unset {
		resource.Configs = append(resource.Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, resource)
	resp, err := req.RequestWith(ctx, admin.Kafka)
	for i := 0; err == nil && i < len(resp.Resources); i++ {
		err = refusal(kerr.ErrorForCode(resp.Resources[i].ErrorCode), text(resp.Resources[i].ErrorMessage))
	}
	return err
}

// selectedNames returns the named entity, or else all entities of the type.
func (k *configsCall) selectedNames(ctx context.Context, admin *inspect.Admin) (names []string, err error) {
	switch {
	case len(k.names) > 0:
		return k.names, nil
	case k.types[0] == "group":
		groups, err := admin.ListGroups(ctx)
		return groups.Groups(), err
	}
	metadata, err := admin.Metadata(ctx)
	if k.types[0] == "topic" {
		return metadata.Topics.Names(), err
	}
	for _, id := range metadata.Brokers.NodeIDs() {
		names = append(names, strconv.Itoa(int(id)))
	}
	return append(names, ""), err
}

func (k *configsCall) describeConfigs(ctx context.Context, admin *inspect.Admin) error {
	names, err := k.selectedNames(ctx, admin)
	for i := 0; err == nil && i < len(names); i++ {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources, req.IncludeSynonyms = []kmsg.DescribeConfigsRequestResource{{ResourceType: configResources[k.types[0]], ResourceName: names[i]}}, true
		var resp *kmsg.DescribeConfigsResponse
		if resp, err = req.RequestWith(ctx, admin.Kafka); err == nil && len(resp.Resources) > 0 {
			err = k.printConfigs(resp.Resources[0])
		}
	}
	return err
}

func (k *configsCall) printConfigs(r kmsg.DescribeConfigsResponseResource) error {
	kind, own := k.types[0], "DYNAMIC_"+strings.ToUpper(k.types[0])+"_CONFIG"
	switch {
	case r.ErrorCode == kerr.UnknownTopicOrPartition.Code && !k.all:
		k.printf("The topic '%s' doesn't exist and doesn't have dynamic config.\n", r.ResourceName)
		return nil
	case r.ErrorCode != 0:
		return refusal(kerr.ErrorForCode(r.ErrorCode), text(r.ErrorMessage))
	case r.ResourceName == "":
		own = "DYNAMIC_DEFAULT_BROKER_CONFIG"
		k.printf("Default configs for brokers in the cluster are:\n")
	case k.all:
		k.printf("All configs for %s %s are:\n", kind, r.ResourceName)
	default:
		k.printf("Dynamic configs for %s %s are:\n", kind, r.ResourceName)
	}
	slices.SortFunc(r.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return cmp.Compare(a.Name, b.Name) })
	for _, c := range r.Configs {
		var synonyms []string
		for _, s := range c.ConfigSynonyms {
			synonyms = append(synonyms, fmt.Sprintf("%s:%s=%s", sourceName(s.Source), s.Name, *cmp.Or(s.Value, new("null"))))
		}
		if k.all || sourceName(c.Source) == own {
			k.printf("  %s=%s sensitive=%t synonyms={%s}\n",
				c.Name, *cmp.Or(c.Value, new("null")), c.IsSensitive, strings.Join(synonyms, ", "))
		}
	}
	return nil
}

// sourceName returns Kafka's name, which differs from franz-go's only for groups.
func sourceName(source kmsg.ConfigSource) string {
	if source == kmsg.ConfigSourceGroupConfig {
		return "DYNAMIC_GROUP_CONFIG"
	}
	return source.String()
}

// quotaTypes has the name of each entity type in the protocol and in the output.
var quotaTypes = map[string]struct{ name, label string }{
	"user": {"user", "user-principal"}, "client": {"client-id", "client-id"}, "ip": {"ip", "ip"},
}

var scramMechanisms = map[string]kadm.ScramMechanism{"SCRAM-SHA-256": kadm.ScramSha256, "SCRAM-SHA-512": kadm.ScramSha512}

// scramIterations is Kafka's default.
const scramIterations = "4096"

// alterQuotas changes quotas and, as in Kafka, the SCRAM credentials of a user.
func (k *configsCall) alterQuotas(ctx context.Context, admin *inspect.Admin) error {
	var entry kadm.AlterClientQuotaEntry
	for i, kind := range k.types {
		entry.Entity = append(entry.Entity, kadm.ClientQuotaEntityComponent{Type: quotaTypes[kind].name})
		if k.names[i] != "" {
			entry.Entity[i].Name = &k.names[i]
		}
	}
	var mechanisms []string
	for _, key := range slices.Concat(sortedKeys(k.set), k.unset) {
		value, set := k.set[key]
		number, err := strconv.ParseFloat(value, 64)
		switch {
		case scramMechanisms[key] != 0 && slices.Equal(k.types, []string{"user"}):
			mechanisms = append(mechanisms, key)
		case set && err != nil: // the key may be the rest of a password with a comma
			return exit.Failed("write a credential as SCRAM-SHA-512=[password=PASSWORD]; `skiff quota set --help` lists the quotas", "the value of a quota is not a number")
		default:
			entry.Ops = append(entry.Ops, kadm.AlterClientQuotaOp{Key: key, Value: number, Remove: !set})
		}
	}
	for _, mechanism := range mechanisms {
		if err := k.alterCredential(ctx, admin, mechanism); err != nil {
			return err
		}
	}
	if len(entry.Ops) == 0 {
		return nil
	}
	results, err := admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{entry})
	for _, r := range results {
		err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
	}
	return err
}

// alterCredential sends a request for one mechanism, because a request may name a user only once.
func (k *configsCall) alterCredential(ctx context.Context, admin *inspect.Admin, mechanism string) error {
	deletions, upsertions := []kadm.DeleteSCRAM{{User: k.names[0], Mechanism: scramMechanisms[mechanism]}}, []kadm.UpsertSCRAM(nil)
	if value, set := k.set[mechanism]; set {
		fields := map[string]string{"iterations": scramIterations}
		err := splitConfigs(fields, value)
		iterations, invalid := strconv.ParseInt(fields["iterations"], 10, 16) // the controller checks the exact range
		if err != nil || invalid != nil || fields["password"] == "" || len(fields) != 2 {
			return exit.Failed("write "+mechanism+"=[iterations=4096,password=PASSWORD], or use `skiff user set`",
				"the value of %s is invalid", mechanism)
		}
		deletions, upsertions = nil, []kadm.UpsertSCRAM{{User: k.names[0], Mechanism: scramMechanisms[mechanism], Iterations: int32(iterations), Password: fields["password"]}}
	}
	results, err := admin.AlterUserSCRAMs(ctx, deletions, upsertions)
	for _, r := range results {
		err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
	}
	return err
}

func (k *configsCall) describeQuotas(ctx context.Context, admin *inspect.Admin) error {
	var filter []kadm.DescribeClientQuotaComponent
	for i, kind := range k.types {
		component := kadm.DescribeClientQuotaComponent{Type: quotaTypes[kind].name, MatchType: kmsg.QuotasMatchTypeAny}
		if i < len(k.names) && k.names[i] == "" {
			component.MatchType = kmsg.QuotasMatchTypeDefault
		} else if i < len(k.names) {
			component.MatchType, component.MatchName = kmsg.QuotasMatchTypeExact, &k.names[i]
		}
		filter = append(filter, component)
	}
	quotas, err := admin.DescribeClientQuotas(ctx, true, filter)
	for _, q := range quotas {
		var entity, values []string
		for _, e := range q.Entity {
			if label := quotaTypes[strings.TrimSuffix(e.Type, "-id")].label; e.Name == nil {
				entity = append(entity, "the default "+label)
			} else {
				entity = append(entity, fmt.Sprintf("%s '%s'", label, *e.Name))
			}
		}
		for _, v := range q.Values {
			values = append(values, fmt.Sprintf("%s=%.1f", v.Key, v.Value))
		}
		k.printf("Quota configs for %s are %s\n", strings.Join(entity, ", "), strings.Join(values, ", "))
	}
	if err != nil || !slices.Equal(k.types, []string{"user"}) || slices.Contains(k.names, "") {
		return err
	}
	users, err := admin.DescribeUserSCRAMs(ctx, k.names...)
	for _, u := range users.Sorted() {
		var credentials []string
		for _, info := range u.CredInfos {
			credentials = append(credentials, fmt.Sprintf("%v=iterations=%d", info.Mechanism, info.Iterations))
		}
		if u.Err == nil {
			k.printf("SCRAM credential configs for user-principal '%s' are %s\n", u.User, strings.Join(credentials, ", "))
		} else if !errors.Is(u.Err, kerr.ResourceNotFound) {
			return refusal(u.Err, u.ErrMessage)
		}
	}
	return err
}
