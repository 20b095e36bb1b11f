package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
)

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
			return exit.Failed("write "+mechanism+"=[iterations=4096,password=PASSWORD], or use `skiff user set`", "the value of %s is invalid", mechanism)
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
