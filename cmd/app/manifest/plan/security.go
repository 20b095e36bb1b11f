package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Caller is the user that applies the plan.
type Caller struct {
	// Principals are its possible names. Unless Certain is set, it may have another one, for example by a mapping rule.
	Principals []string
	Certain    bool
	// ClusterAction is set if a broker grants it that operation. A super user has it without an ACL.
	ClusterAction bool
}

func (b *builder) acls() {
	var changed []fsm.ACL
	kept := slices.Collect(maps.Keys(b.want.ACLs))
	for _, a := range kept {
		if !b.have.ACLs[a] {
			changed = append(changed, a)
		}
	}
	for a := range b.have.ACLs {
		spared := b.Spare[a] || slices.Contains(b.SparedPrincipals, a.Principal)
		switch {
		case b.want.ACLs[a]:
		case !spared && b.prunes(a):
			changed = append(changed, a)
		default:
			kept = append(kept, a)
		}
	}
	slices.SortFunc(changed, manifest.CompareACLs)
	b.checkOwnAccess(changed, kept)
	remains := map[fsm.ACL]bool{}
	for _, a := range kept {
		remains[resourceOf(a)] = true
	}
	for _, a := range changed {
		b.acl(a, remains[resourceOf(a)])
	}
}

func resourceOf(a fsm.ACL) fsm.ACL {
	return fsm.ACL{ResourceType: a.ResourceType, ResourceName: a.ResourceName, PatternType: a.PatternType}
}

func (b *builder) acl(a fsm.ACL, othersRemain bool) {
	if b.want.ACLs[a] {
		entry := a.Record()
		entry.Id = nil
		action := AddAllow
		if a.Permission == manifest.Deny {
			action = AddDeny
		}
		b.add(b.step(action, a, appears()), entry)
		return
	}
	action, gone := RemoveAllow, disappears()
	if a.Permission == manifest.Deny {
		action, gone.Risk = RemoveDeny, "removing a deny can allow access"
	} else if !othersRemain {
		gone.Risk = "the resource has no ACL left, so allow.everyone.if.no.acl.found can open it"
	}
	b.add(b.step(action, a, gone), &controllerv1.AclFilter{
		ResourceType: a.ResourceType, ResourceName: &a.ResourceName, PatternType: a.PatternType,
		Principal: &a.Principal, Host: &a.Host, Operation: a.Operation, Permission: a.Permission,
	})
}

// checkOwnAccess refuses to remove an ACL of the caller. It also refuses to take the rights that apply itself needs,
// through a deny or by removing an ACL of all users. Hosts do not count, because the caller's address is unknown.
func (b *builder) checkOwnAccess(changed, kept []fsm.ACL) {
	if b.Caller == nil || len(changed) == 0 {
		return
	}
	own := func(a fsm.ACL) bool { return slices.Contains(b.Caller.Principals, a.Principal) }
	before := slices.Collect(maps.Keys(b.have.ACLs))
	identified := b.Caller.Certain ||
		slices.ContainsFunc(before, func(a fsm.ACL) bool { return own(a) && onCluster(a) })
	mayBeOwn := func(a fsm.ACL) bool { return own(a) || a.Principal == everyone || !identified && onCluster(a) }
	explains := func(a fsm.ACL) bool { return mayBeOwn(a) && onCluster(a) && includes(a, authorizer.ClusterAction) }
	if b.Caller.ClusterAction && !slices.ContainsFunc(before, explains) {
		return // a super user
	}
	// stays reports whether the caller is sure to keep an operation on the resource of a.
	stays := func(a fsm.ACL, op authorizer.Operation) bool {
		return slices.ContainsFunc(kept, func(k fsm.ACL) bool {
			sure := k.Principal == a.Principal || k.Principal == everyone || own(k) && b.Caller.Certain
			return sure && includes(k, op) && replaces(k, a)
		})
	}
	for _, a := range changed {
		needed := authorizer.AlterConfigs
		if onCluster(a) {
			needed = authorizer.Alter
		}
		addsDeny := b.want.ACLs[a] && a.Permission == manifest.Deny
		removesAllow := !b.want.ACLs[a] && a.Permission == manifest.Allow
		takes := false
		switch {
		case addsDeny && (own(a) || mayBeOwn(a) && onCluster(a)):
			takes = includes(a, needed) || includes(a, authorizer.Describe)
		case removesAllow && own(a):
			takes = !stays(a, authorizer.Operation(a.Operation))
		case removesAllow && mayBeOwn(a):
			takes = includes(a, needed) && !stays(a, needed)
		}
		if takes && b.err == nil {
			b.err = exit.Usage("keep that access in the file, or apply it with the certificate of a super user",
				"changing the ACL %q would take your own access; nothing was changed", a)
		}
	}
}

func onCluster(a fsm.ACL) bool { return a.ResourceType == int32(authorizer.TypeCluster) }

const everyone = "User:*"

func includes(a fsm.ACL, op authorizer.Operation) bool {
	return a.Operation == int32(op) || a.Operation == int32(authorizer.All)
}

// replaces reports whether k is an allow for all the names and hosts of a.
func replaces(k, a fsm.ACL) bool {
	covers := resourceOf(k) == resourceOf(a) || k.PatternType == manifest.Literal && k.ResourceName == "*" ||
		k.PatternType == manifest.Prefixed && strings.HasPrefix(a.ResourceName, k.ResourceName)
	return covers && k.ResourceType == a.ResourceType &&
		k.Permission == manifest.Allow && (k.Host == "*" || k.Host == a.Host)
}

// QuotaName returns the name of a quota's step, such as `quota of user "alice"`. The quotes keep the names unique.
func QuotaName(e fsm.QuotaEntity) string {
	var parts []string
	for _, p := range slices.Backward(e.Proto()) {
		if p.Name == nil {
			parts = append(parts, "the default "+p.GetType())
		} else {
			parts = append(parts, fmt.Sprintf("%s %q", p.GetType(), p.GetName()))
		}
	}
	return "quota of " + strings.Join(parts, " with ")
}

func (b *builder) quotas() {
	for _, entity := range union(b.want.Quotas, b.have.Quotas, manifest.CompareEntities) {
		want, listed := b.want.Quotas[entity]
		changes := differences(manifest.FormatLimits(b.have.Quotas[entity]), manifest.FormatLimits(want))
		s := b.step(SetQuota, entity, changes...)
		s.Name = QuotaName(entity)
		if len(s.Changes) == 0 || !listed && (!manifest.Listable(entity) || !b.prunes(entity)) {
			continue
		}
		item := &controllerv1.AlterQuotas{Entity: entity.Proto()}
		for _, c := range s.Changes {
			change := &controllerv1.QuotaChange{Key: c.Key}
			if c.New != nil {
				change.Value = new(want[c.Key])
			}
			item.Changes = append(item.Changes, change)
		}
		b.add(s, item)
	}
}

// iterations is Kafka's default. A request can set only one credential of a user (KIP-554), so a run can stop after the
// first. That one has iterationsOfFirst, so that the next run can tell it from a user who is meant to have only one.
const iterations, iterationsOfFirst = 4096, 4097

func (b *builder) users() {
	for _, name := range slices.Sorted(maps.Keys(b.want.Users)) {
		want, has := b.want.Users[name], b.have.Users[name]
		for _, m := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
			s := b.step(SetPassword, fsm.ScramID{User: string(name), Mechanism: m}, appears())
			s.At = b.want.At[name]
			exists := has[m] > 0
			unfinished := has[fsm.ScramSHA256] == iterationsOfFirst && want.HasPassword()
			missing := !exists && (want.Mechanism == m || want.Mechanism == 0 && (len(has) == 0 || unfinished))
			if missing && !want.HasPassword() {
				s.Name = name.String()
				b.skip(s, fmt.Sprintf("add password_file or password_env, or run `%s`",
					advice.Command("user set", string(name), "")),
					"it does not exist, and the file names no password")
				break
			}
			if exists {
				s.Changes = []*Change{{Key: "password", Old: new("(hidden)"), New: new("(hidden)")}}
			}
			if missing || exists && b.SetPasswords && want.HasPassword() {
				item := &controllerv1.ScramUpsertion{Name: string(name), Mechanism: int32(m), Iterations: iterations}
				if missing && want.Mechanism == 0 && m == fsm.ScramSHA256 {
					item.Iterations = iterationsOfFirst
				}
				b.add(s, item)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.have.Users)) {
		if _, listed := b.want.Users[name]; !listed {
			b.unlisted(manifest.Users, name)
		}
	}
}
