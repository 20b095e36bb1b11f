package authorizer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// Values of Kafka's protocol that are valid only in filters.
const (
	filterAny    = 1
	patternMatch = 2
)

// Filter selects ACLs to list or delete, like Kafka's AclBindingFilter. A field matches any value if it is nil or 1
// (Kafka's ANY).
type Filter struct {
	ResourceType, PatternType, Operation, Permission int32
	ResourceName, Principal, Host                    *string
}

// Check returns an error if the filter has an enum value that this build does not know.
func (f Filter) Check() error {
	for _, n := range []struct {
		what    string
		is, max int32
	}{
		{"resource type", f.ResourceType, int32(TypeUser)}, {"pattern type", f.PatternType, patternPrefixed},
		{"operation", f.Operation, int32(TwoPhaseCommit)}, {"permission", f.Permission, permissionAllow},
	} {
		if n.is < filterAny || n.is > n.max {
			return fmt.Errorf("unknown %s %d in the ACL filter", n.what, n.is)
		}
	}
	return nil
}

// Matches reports whether the filter selects an ACL.
func (f Filter) Matches(a fsm.ACL) bool {
	number := func(want, is int32) bool { return want == filterAny || want == is }
	text := func(want *string, is string) bool { return want == nil || *want == is }
	return number(f.ResourceType, a.ResourceType) && f.matchesPattern(a) && number(f.Operation, a.Operation) &&
		number(f.Permission, a.Permission) && text(f.Principal, a.Principal) && text(f.Host, a.Host)
}

// matchesPattern follows Kafka's ResourcePatternFilter.matches. The pattern type MATCH selects every entry that applies
// to the name. For "orders", these include the literal "orders", the prefix "ord" and the wildcard "*".
func (f Filter) matchesPattern(a fsm.ACL) bool {
	switch want := f.PatternType; {
	case want != filterAny && want != patternMatch && want != a.PatternType:
		return false
	case f.ResourceName == nil || *f.ResourceName == a.ResourceName:
		return true
	case want != patternMatch:
		return false
	case a.PatternType == patternPrefixed:
		return strings.HasPrefix(*f.ResourceName, a.ResourceName)
	}
	return a.ResourceName == wildcard
}

// List returns the matching ACLs of an image, sorted by resource pattern and then by principal.
func (f Filter) List(img *fsm.Image) []fsm.ACL {
	var list []fsm.ACL
	for a := range img.ACLs() {
		if f.Matches(a) {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b fsm.ACL) int {
		return cmp.Or(cmp.Compare(a.ResourceType, b.ResourceType),
			strings.Compare(a.ResourceName, b.ResourceName), cmp.Compare(a.PatternType, b.PatternType),
			strings.Compare(a.Principal, b.Principal), strings.Compare(a.Host, b.Host),
			cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
	})
	return list
}
