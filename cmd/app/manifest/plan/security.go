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
	var changed, kept []fsm.ACL
	for a := range b.want.ACLs {
		if kept = append(kept, a); !b.have.ACLs[a] {
			changed = append(changed, a)
		}
	}
	for a := range b.have.ACLs {
		if !b.want.ACLs[a] && b.prunes(a) {
			changed = append(changed, a)
		} else if !b.want.ACLs[a] {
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
		b.add(b.step(map[int32]Action{manifest.Deny: AddDeny, manifest.Allow: AddAllow}[a.Permission], a, appears()), entry)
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

// checkOwnAccess refuses to remove a right of the caller, and to take or deny its right to change ACLs. Hosts do not
// count, because the caller cannot know the address that a broker sees.
func (b *builder) checkOwnAccess(changed, kept []fsm.ACL) {
	if b.Caller == nil || len(changed) == 0 {
		return
	}
	own := func(a fsm.ACL) bool { return slices.Contains(b.Caller.Principals, a.Principal) }
	onCluster := func(a fsm.ACL) bool { return a.ResourceType == int32(authorizer.TypeCluster) }
	before := slices.Collect(maps.Keys(b.have.ACLs))
	certain := b.Caller.Certain || slices.ContainsFunc(before, func(a fsm.ACL) bool { return own(a) && onCluster(a) })
	mayApply := func(a fsm.ACL, op authorizer.Operation) bool {
		return onCluster(a) && includes(a, int32(op)) && (own(a) || !certain || a.Principal == everyone)
	}
	if b.Caller.ClusterAction && !slices.ContainsFunc(before, func(a fsm.ACL) bool { return mayApply(a, authorizer.ClusterAction) }) {
		return // a super user
	}
	for _, a := range changed {
		needed, takes := a, false
		switch added := b.want.ACLs[a]; {
		case added && a.Permission == manifest.Deny:
			takes = mayApply(a, authorizer.Alter) || mayApply(a, authorizer.Describe)
		case !added && a.Permission == manifest.Allow && (own(a) || mayApply(a, authorizer.Alter)):
			if !own(a) {
				needed.Operation = int32(authorizer.Alter)
			}
			takes = !slices.ContainsFunc(kept, func(k fsm.ACL) bool {
				return (own(k) || k.Principal == a.Principal || k.Principal == everyone) && replaces(k, needed)
			})
		}
		if takes && b.err == nil {
			b.err = exit.Usage("keep that access in the file, or apply it with the certificate of a super user",
				"changing the ACL %q would take your own access; nothing was changed", a)
		}
	}
}

const everyone = "User:*"

func includes(a fsm.ACL, operation int32) bool {
	return a.Operation == operation || a.Operation == int32(authorizer.All)
}

// replaces reports whether k allows all that a allows, apart from the principal.
func replaces(k, a fsm.ACL) bool {
	covers := resourceOf(k) == resourceOf(a) || k.PatternType == manifest.Literal && k.ResourceName == "*" ||
		k.PatternType == manifest.Prefixed && strings.HasPrefix(a.ResourceName, k.ResourceName)
	return covers && k.ResourceType == a.ResourceType && k.Permission == manifest.Allow && includes(k, a.Operation) &&
		(k.Host == "*" || k.Host == a.Host)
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
	texts := func(limits map[string]float64) map[string]string {
		values := map[string]string{}
		for key, value := range limits {
			values[key] = manifest.FormatLimit(value)
		}
		return values
	}
	for _, entity := range union(b.want.Quotas, b.have.Quotas, manifest.CompareEntities) {
		want, listed := b.want.Quotas[entity]
		s := b.step(SetQuota, entity, differences(texts(b.have.Quotas[entity]), texts(want))...)
		if s.Name = QuotaName(entity); len(s.Changes) == 0 || !listed && (!manifest.Listable(entity) || !b.prunes(entity)) {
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

// users sets each missing credential. A request can set only one of a user (KIP-554), so a run can stop after the
// first. A user with only SCRAM-SHA-256 therefore gets the second too, unless the file names the mechanism.
func (b *builder) users() {
	for _, name := range slices.Sorted(maps.Keys(b.want.Users)) {
		want, has := b.want.Users[name], b.have.Users[name]
		for _, m := range []fsm.ScramMechanism{fsm.ScramSHA256, fsm.ScramSHA512} {
			s := b.step(SetPassword, fsm.ScramID{User: string(name), Mechanism: m}, appears())
			s.At = b.want.At[name]
			exists, unfinished := slices.Contains(has, m), want.HasPassword() && m == fsm.ScramSHA512
			missing := !exists && (want.Mechanism == m || want.Mechanism == 0 && (len(has) == 0 || unfinished))
			if missing && !want.HasPassword() {
				s.Name = name.String()
				b.skip(s, fmt.Sprintf("add password_file or password_env, or run `%s`", advice.Command("user set", string(name), "")),
					"it does not exist, and the file names no password")
				break
			}
			if exists {
				s.Changes = []*Change{{Key: "password", Old: new("(hidden)"), New: new("(hidden)")}}
			}
			if missing || exists && b.SetPasswords && want.HasPassword() {
				b.add(s)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.have.Users)) {
		if _, listed := b.want.Users[name]; !listed {
			b.unlisted(manifest.Users, name)
		}
	}
}
