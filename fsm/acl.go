package fsm

import (
	"fmt"
	"iter"
	"math"
	"strings"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// MaxACLs bounds the access control entries of a cluster (I20).
const MaxACLs = 100_000

// ACL is an access control entry: it allows or denies a principal an operation on a resource. The numeric fields use
// the values of Kafka's protocol; see metadata.v1.AccessControlEntry. ACLs can be compared with ==.
type ACL struct {
	// ID is unique within the cluster. The controller does not create two entries with the same Binding.
	ID           UUID
	ResourceType int32
	ResourceName string
	PatternType  int32
	// Principal includes its type, for example "User:alice". Host is an IP address, a range such as 10.0.0.0/8, or "*".
	Principal, Host string
	Operation       int32
	Permission      int32
}

// Binding returns the entry without its id, like Kafka's AclBinding. Use it to find duplicates.
func (a ACL) Binding() ACL {
	a.ID = UUID{}
	return a
}

// ACLs yields the access control entries, by id.
func (img *Image) ACLs() iter.Seq[ACL] { return sortedValues(img.acls) }

// NumACLs returns the number of access control entries.
func (img *Image) NumACLs() int { return img.acls.Len() }

// ACL returns the entry with this id.
func (img *Image) ACL(id UUID) (ACL, bool) { return img.acls.Get(id) }

// Record converts the entry to a metadata record.
func (a ACL) Record() *metadatav1.AccessControlEntry {
	return &metadatav1.AccessControlEntry{
		Id: a.ID.Bytes(), ResourceType: a.ResourceType, ResourceName: a.ResourceName, PatternType: a.PatternType,
		Principal: a.Principal, Host: a.Host, Operation: a.Operation, Permission: a.Permission,
	}
}

// ACLFromProto converts an entry without validating it. A missing id becomes the zero UUID.
func ACLFromProto(r *metadatav1.AccessControlEntry) (ACL, error) {
	a := ACL{
		ResourceType: r.GetResourceType(), ResourceName: r.GetResourceName(), PatternType: r.GetPatternType(),
		Principal: r.GetPrincipal(), Host: r.GetHost(), Operation: r.GetOperation(), Permission: r.GetPermission(),
	}
	var err error
	if len(r.GetId()) > 0 {
		a.ID, err = UUIDFromBytes(r.GetId())
	}
	return a, err
}

// aclFromRecord converts and validates a record. It rejects filter values such as ANY, but accepts unknown resource
// types and operations, because a newer build may define more of them.
func aclFromRecord(r *metadatav1.AccessControlEntry) (ACL, error) {
	if _, err := requireUUID("id", r.GetId()); err != nil {
		return ACL{}, err
	}
	a, err := ACLFromProto(r)
	if err != nil {
		return a, err
	}
	for _, n := range []struct {
		what     string
		is, from int32
	}{{"resource type", a.ResourceType, 2}, {"pattern type", a.PatternType, 3}, {"operation", a.Operation, 2}, {"permission", a.Permission, 2}} {
		if n.is < n.from || n.is > math.MaxInt8 {
			return a, fmt.Errorf("invalid %s %d: filter values such as ANY cannot be stored", n.what, n.is)
		}
	}
	for _, s := range []struct{ what, is string }{{"resource name", a.ResourceName}, {"principal", a.Principal}, {"host", a.Host}} {
		if err := checkText(s.what, s.is); err != nil {
			return a, err
		}
	}
	return a, checkPrincipal(a.Principal)
}

// MaxNameBytes is the maximum length of a name in an ACL, a credential or a token.
const MaxNameBytes = maxStringBytes

// checkText checks that s has 1 to maxStringBytes bytes.
func checkText(what, s string) error {
	if s == "" || len(s) > maxStringBytes {
		return fmt.Errorf("%s has %d bytes, want 1 to %d", what, len(s), maxStringBytes)
	}
	return nil
}

// checkPrincipal checks that a principal has Kafka's form type:name.
func checkPrincipal(principal string) error {
	kind, name, ok := strings.Cut(principal, ":")
	if !ok || kind == "" || name == "" || len(principal) > maxStringBytes {
		return fmt.Errorf("principal %.60q must have the form type:name, for example User:alice", principal)
	}
	return nil
}

func (a ACL) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], aclObject)
	c = c.uuid(a.ID)
	c = c.int32(a.ResourceType).string(a.ResourceName).int32(a.PatternType)
	c = c.string(a.Principal).string(a.Host)
	c = c.int32(a.Operation).int32(a.Permission)
	return c.sum()
}

// accessControlEntry adds an entry. Existing entries can be removed but not changed.
func (f *fold) accessControlEntry(r *metadatav1.AccessControlEntry) error {
	a, err := aclFromRecord(r)
	if err != nil {
		return violation(0, "access control entry", "%v", err)
	}
	if _, exists := f.img.acls.Get(a.ID); exists {
		return violation(0, "access control entry", "id %s already exists", a.ID)
	}
	return aclTable.set(f, a.ID, a)
}

func (f *fold) removeAccessControlEntry(r *metadatav1.RemoveAccessControlEntry) error {
	id, err := requireUUID("id", r.GetId())
	if err != nil {
		return violation(0, "access control entry", "%v", err)
	}
	if !aclTable.delete(f, id) {
		return violation(0, "access control entry", "no entry has id %s", id)
	}
	return nil
}

var aclTable = &table[UUID, ACL]{
	name: "access control entries", limit: MaxACLs, public: true, compare: byUUID, field: "access_control_entry",
	in:      func(img *Image) **immutable.SortedMap[UUID, ACL] { return &img.acls },
	changed: func(d *Delta) *[]UUID { return &d.Security.ACLs },
	sum:     func(_ UUID, a ACL) sum { return a.sum() },
	record: func(_ UUID, a ACL) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: a.Record()}}
	},
	parse: func(r *metadatav1.Record) (UUID, ACL, error) {
		a, err := aclFromRecord(r.GetAccessControlEntry())
		return a.ID, a, err
	},
	line: func(id UUID, a ACL) string { return fmt.Sprintf("acl %s %s", id, a) },
	change: func(w *changeWalk, id UUID, a, b ACL) {
		w.setting("access control entry", id.String(), "entry", orNothing(a), orNothing(b))
	},
}

// The names that Kafka's tools print, indexed by protocol value.
var (
	aclResourceTypes = []string{2: "topic", 3: "group", 4: "cluster", 5: "transactional-id", 6: "delegation-token", 7: "user"}
	aclPatternTypes  = []string{1: "any", 2: "match", 3: "literal", 4: "prefixed"}
	aclOperations    = []string{
		1: "any", 2: "all", 3: "read", 4: "write", 5: "create", 6: "delete", 7: "alter", 8: "describe", 9: "cluster-action",
		10: "describe-configs", 11: "alter-configs", 12: "idempotent-write", 13: "create-tokens", 14: "describe-tokens",
		15: "two-phase-commit",
	}
	aclPermissions = []string{1: "any", 2: "deny", 3: "allow"}
)

func aclWord(words []string, n int32) string {
	if n < 0 || int(n) >= len(words) || words[n] == "" {
		return fmt.Sprintf("unknown(%d)", n)
	}
	return words[n]
}

// ACLNumber returns the protocol value of a name that [ACL.String] prints. The enumeration is "resource", "pattern",
// "operation" or "permission". For example, ACLNumber("operation", "read") is 3.
func ACLNumber(enumeration, word string) (int32, bool) {
	words := map[string][]string{
		"resource": aclResourceTypes, "pattern": aclPatternTypes, "operation": aclOperations, "permission": aclPermissions,
	}[enumeration]
	for n, w := range words {
		if w == word && w != "" {
			return int32(n), true //nolint:gosec // the lists are short
		}
	}
	return 0, false
}

// String returns the entry in words, for example "allow User:alice from * to read topic prefixed foo".
func (a ACL) String() string {
	return fmt.Sprintf("%s %s from %s to %s %s %s %s", aclWord(aclPermissions, a.Permission), a.Principal, a.Host,
		aclWord(aclOperations, a.Operation), aclWord(aclResourceTypes,
			a.ResourceType), aclWord(aclPatternTypes, a.PatternType), a.ResourceName)
}

// ACLSet is the ACLs of an image. Holding it does not keep the rest of the image in memory. The zero value is empty.
//
// A fold that changes no ACL keeps the set, so == is a quick test that nothing has changed.
type ACLSet struct {
	byID *immutable.SortedMap[UUID, ACL]
}

// ACLSet returns the image's ACLs.
func (img *Image) ACLSet() ACLSet { return ACLSet{img.acls} }

// Get returns the entry with this id.
func (s ACLSet) Get(id UUID) (ACL, bool) {
	if s.byID == nil {
		return ACL{}, false
	}
	return s.byID.Get(id)
}

// ChangedSince returns the ids of the entries in which two sets differ. It visits every entry, so use a Delta where
// there is one.
func (s ACLSet) ChangedSince(old ACLSet) []UUID {
	var ids []UUID
	merge(old.orEmpty(), s.orEmpty(), func(id UUID, a, b ACL) {
		if a != b {
			ids = append(ids, id)
		}
	})
	return ids
}

func (s ACLSet) orEmpty() *immutable.SortedMap[UUID, ACL] {
	if s.byID == nil {
		return immutable.NewSortedMap[UUID, ACL](byUUID)
	}
	return s.byID
}
