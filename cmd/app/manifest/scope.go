package manifest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Kind is a section of the file.
type Kind = string

// The kinds.
const (
	Cluster Kind = "cluster"
	Brokers Kind = "brokers"
	Topics  Kind = "topics"
	Groups  Kind = "groups"
	Users   Kind = "users"
	ACLs    Kind = "acls"
	Quotas  Kind = "quotas"
)

// AllKinds lists the kinds in the order of an export.
var AllKinds = []Kind{Cluster, Brokers, Topics, Groups, Users, ACLs, Quotas}

// KindOf returns the section that has the configs of a resource.
func KindOf(r fsm.ConfigResource) Kind {
	switch r {
	case fsm.TopicResource(r.Name):
		return Topics
	case fsm.GroupResource(r.Name):
		return Groups
	case fsm.BrokerResource(""):
		return Cluster
	}
	return Brokers
}

// Scope is the part of a cluster that a file lists completely. It limits an export, and what --prune removes.
type Scope struct {
	Kinds []Kind
	// Prefix limits the scope to the names that begin with it. It may be empty.
	Prefix string
}

// NewScope checks the names of kinds, and sorts them. Without any, it selects all kinds that the prefix allows.
func NewScope(kinds []string, prefix string) (Scope, error) {
	s := Scope{Prefix: prefix}
	for _, k := range kinds {
		if !slices.Contains(AllKinds, k) {
			return s, fmt.Errorf("%.60q is not a kind; expected one of %s", k, join(AllKinds))
		}
	}
	for _, k := range AllKinds {
		named := slices.Contains(kinds, k)
		possible := prefix == "" || k != Cluster && k != Brokers
		if named && !possible {
			return s, fmt.Errorf("a scope with a prefix cannot have the kind %s, because that belongs to all teams", k)
		}
		if named || possible && len(kinds) == 0 {
			s.Kinds = append(s.Kinds, k)
		}
	}
	return s, nil
}

// Covers reports whether a key of [Manifest.At] affects only names in the scope. For example, the prefix "team-a."
// covers an ACL for the prefix "team-a.x", but none for the prefix "team", for the topic "*" or for the cluster.
func (s Scope) Covers(object fmt.Stringer) bool {
	named := func(name string) bool { return strings.HasPrefix(name, s.Prefix) }
	has := func(k Kind) bool { return slices.Contains(s.Kinds, k) }
	switch o := object.(type) {
	case fsm.ConfigResource:
		return has(KindOf(o)) && named(o.Name)
	case UserName:
		return has(Users) && named(string(o))
	case fsm.ACL:
		shared := o.ResourceType == int32(authorizer.TypeCluster) || o.ResourceName == "*"
		return has(ACLs) && (s.Prefix == "" || !shared && named(o.ResourceName))
	case fsm.QuotaEntity:
		own := func(p fsm.QuotaPart) bool { return !p.Given || named(p.Name) } // a default has no name
		return has(Quotas) && (s.Prefix == "" || !o.IP.Given && own(o.User) && own(o.ClientID))
	}
	return false
}

func join(words []string) string { return strings.Join(words, ", ") }
