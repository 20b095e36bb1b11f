package manifest

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Kafka's numbers of the pattern types and the permissions.
const (
	Literal, Prefixed = 3, 4
	Deny, Allow       = 2, 3
)

// resourceKeys are the keys that name the resource of an ACL, from [authorizer.TypeTopic] on.
var resourceKeys = []string{"topic", "group", "cluster", "transactional_id", "delegation_token", "user"}

// operations are the words of `skiff acl`, such as describe-configs, from [authorizer.All] on.
var operations = func() (words []string) {
	boundary := regexp.MustCompile(`\B[A-Z]`)
	for op := authorizer.All; op <= authorizer.TwoPhaseCommit; op++ {
		words = append(words, strings.ToLower(boundary.ReplaceAllString(op.String(), "-$0")))
	}
	return words
}()

var aclKeys = slices.Concat([]string{"principal"}, resourceKeys, []string{"pattern", "host", "allow", "deny"})

// CompareACLs orders ACLs by principal, and then by resource.
func CompareACLs(a, b fsm.ACL) int {
	return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType),
		cmp.Compare(a.ResourceName, b.ResourceName), cmp.Compare(a.PatternType, b.PatternType),
		cmp.Compare(a.Host, b.Host), cmp.Compare(b.Permission, a.Permission), cmp.Compare(a.Operation, b.Operation))
}

// whyInvalid returns why Skiff would refuse an ACL, or "".
func whyInvalid(a fsm.ACL) string {
	kind, name, _ := strings.Cut(a.Principal, ":")
	_, isHost := authorizer.ParseHost(a.Host)
	switch {
	case kind == "" || name == "":
		return "the principal must have the form User:NAME"
	case !isHost:
		return "the host must be an IP address, a range such as 10.0.0.0/8, or *"
	case a.ResourceType == int32(authorizer.TypeCluster) && a.ResourceName != authorizer.Cluster().Name:
		return "the name of the cluster must be " + authorizer.Cluster().Name
	case a.ResourceType < int32(authorizer.TypeTopic) || a.ResourceType > int32(authorizer.TypeUser),
		a.Operation < int32(authorizer.All) || a.Operation > int32(authorizer.TwoPhaseCommit):
		return "Skiff does not have this resource type or operation"
	}
	return ""
}

// acl reads one entry, which is one ACL for each of its operations.
func (p *parser) acl(n *yaml.Node) {
	f := p.fields(n, aclKeys...)
	a := fsm.ACL{Principal: p.required(f, "principal"), Host: cmp.Or(p.text(f, "host"), "*"), PatternType: Literal}
	if p.word(f, "pattern", "literal", "prefixed") == "prefixed" {
		a.PatternType = Prefixed
	}
	resources := 0
	for i, key := range resourceKeys {
		if name := p.text(f, key); name != "" {
			a.ResourceType, a.ResourceName = int32(authorizer.TypeTopic)+int32(i), name
			resources++
		}
	}
	if resources != 1 {
		p.fail(n, "an ACL needs exactly one of the keys %s", join(resourceKeys))
	}
	allowed, denied := p.list(f.values["allow"]), p.list(f.values["deny"])
	if len(allowed)+len(denied) == 0 {
		p.fail(n, "an ACL needs a list of operations in allow or deny, such as [read, describe]")
	}
	for i, op := range slices.Concat(allowed, denied) {
		at := slices.Index(operations, p.scalar(op))
		if at < 0 {
			p.fail(op, "%.60q is not an operation; expected one of %s", p.scalar(op), join(operations))
		}
		a.Operation, a.Permission = int32(authorizer.All)+int32(at), Allow
		if i >= len(allowed) {
			a.Permission = Deny
		}
		if why := whyInvalid(a); why != "" {
			p.fail(n, "invalid ACL %q: %s", a, why)
		}
		p.claim(op, a)
		p.m.ACLs[a] = true
	}
}

// aclNodes writes one line for each principal, resource and host.
func aclNodes(sorted []fsm.ACL) (nodes []*yaml.Node) {
	var lines []fsm.ACL
	allowed, denied := map[fsm.ACL][]string{}, map[fsm.ACL][]string{}
	for _, a := range sorted {
		line, word := a, operations[a.Operation-int32(authorizer.All)]
		line.Operation, line.Permission = 0, 0
		lines = append(lines, line)
		if a.Permission == Allow {
			allowed[line] = append(allowed[line], word)
		} else {
			denied[line] = append(denied[line], word)
		}
	}
	for _, a := range slices.Compact(lines) {
		n := mapping("principal", a.Principal, resourceKeys[a.ResourceType-int32(authorizer.TypeTopic)], a.ResourceName)
		if a.PatternType == Prefixed {
			add(n, "pattern", "prefixed")
		}
		if a.Host != "*" {
			add(n, "host", a.Host)
		}
		if allowed[a] != nil {
			add(n, "allow", sequence(allowed[a]))
		}
		if denied[a] != nil {
			add(n, "deny", sequence(denied[a]))
		}
		nodes = append(nodes, flow(n))
	}
	return nodes
}
