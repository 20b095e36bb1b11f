// Package access authorizes the requests that a running process receives.
//
// A [Checker] keeps an index of the current ACLs (package fsm/authorizer), applies the process's settings to it, and
// writes the audit log. Brokers use it for Kafka requests, and quorum nodes for gRPC calls.
package access

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Settings configures authorization.
type Settings struct {
	// Enabled is true if authorizer.class.name is set. Otherwise ACLs have no effect, and a Checker allows only super
	// users. A broker then uses no Checker.
	Enabled bool
	// SuperUsers are principals, such as "User:admin", that may do everything.
	SuperUsers []string
	// AllowIfNoACL opens resources without any ACL to all clients (allow.everyone.if.no.acl.found).
	AllowIfNoACL bool
	// AuditOnly logs and counts denials, but lets the requests pass (authorizer.enforce=false).
	AuditOnly bool
}

// Checker authorizes requests. It is safe for concurrent use.
type Checker struct {
	settings Settings
	audit    *Audit
	// index is nil before the first image.
	index atomic.Pointer[authorizer.Index]
	// updating serializes the writers of index.
	updating sync.Mutex
	denials  [authorizer.TypeUser + 1]atomic.Uint64
}

// NewChecker returns a Checker that allows only super users until it receives an image.
func NewChecker(settings Settings, logger hclog.Logger) *Checker {
	return &Checker{settings: settings, audit: NewAudit(logger)}
}

// Audit returns the audit log, for denials that do not come from ACLs.
func (c *Checker) Audit() *Audit { return c.audit }

// Denials returns how many operations on resources of a type were denied, including those that AuditOnly let pass.
func (c *Checker) Denials(t authorizer.ResourceType) uint64 { return c.denials[t].Load() }

// Apply updates the ACLs that [Checker.Rights] uses. It must receive every delta, in order.
func (c *Checker) Apply(delta *fsm.Delta, img *fsm.Image) { c.indexOf(img, delta) }

// indexOf brings the index up to date with an image. Without an incremental delta, it compares all ACLs.
func (c *Checker) indexOf(img *fsm.Image, delta *fsm.Delta) *authorizer.Index {
	if img == nil || !c.settings.Enabled {
		return nil
	}
	c.updating.Lock()
	defer c.updating.Unlock()
	index, acls := c.index.Load(), img.ACLSet()
	switch {
	case index == nil:
		index = authorizer.NewIndex(acls)
	case index.ACLs() == acls:
	case delta == nil || delta.Snapshot:
		index = index.Update(acls, acls.ChangedSince(index.ACLs()))
	default:
		index = index.Update(acls, delta.Security.ACLs)
	}
	c.index.Store(index)
	return index
}

// Rights returns a client's rights under the ACLs of the last [Checker.Apply]. request is the name of the API, for the
// audit log. Call it once per request to get a consistent view.
func (c *Checker) Rights(client authorizer.Client, request string) Rights {
	super := slices.Contains(c.settings.SuperUsers, client.Principal)
	return Rights{checker: c, index: c.index.Load(), client: client, request: request, super: super}
}

// RightsAt is like [Checker.Rights] for a process that does not call Apply. img may be nil. The first call after a
// change of the ACLs compares all of them, unless the client is a super user.
func (c *Checker) RightsAt(img *fsm.Image, client authorizer.Client, request string) Rights {
	r := c.Rights(client, request)
	if !r.super {
		r.index = c.indexOf(img, nil)
	}
	return r
}

// Rights authorizes the operations of one request. The zero value denies everything.
type Rights struct {
	checker *Checker
	index   *authorizer.Index
	client  authorizer.Client
	request string
	super   bool
	// Denial is the last operation that Authorize has refused, or nil.
	Denial *Event
}

// Unrestricted returns rights that allow everything and log nothing. A broker without an authorizer uses them.
func Unrestricted() Rights { return Rights{super: true} }

// Authorize reports whether the client may perform an operation that it has asked for. A denial is logged and counted.
// With Settings.AuditOnly the result is always true.
func (r *Rights) Authorize(op authorizer.Operation, resource authorizer.Resource) bool {
	allowed, reason := r.decide(op, r.lookup(resource))
	if r.checker == nil {
		return allowed
	}
	event := Event{Client: r.client, Request: r.request, Operation: op, Resource: resource, Reason: reason}
	if allowed {
		r.checker.audit.Allowed(event)
		return true
	}
	event.NotEnforced = r.auditOnly()
	r.checker.denials[resource.Type].Add(1)
	r.checker.audit.Denied(event)
	if !event.NotEnforced {
		r.Denial = new(event)
	}
	return event.NotEnforced
}

// AuthorizeIdempotentWrite is Authorize for a producer id. That needs IdempotentWrite on the cluster, or Write on any
// topic (KIP-679).
func (r *Rights) AuthorizeIdempotentWrite() bool {
	if !r.super && r.index != nil {
		if allowed, _ := r.decide(authorizer.Write, r.index.AnyTopic(r.client)); allowed {
			return true
		}
	}
	return r.Authorize(authorizer.IdempotentWrite, authorizer.Cluster())
}

// Has reports whether the client has a right. It logs nothing and ignores Settings.AuditOnly. Use it for the first of
// two rights that each suffice: Has(Create, cluster) || Authorize(Create, topic).
func (r *Rights) Has(op authorizer.Operation, resource authorizer.Resource) bool {
	allowed, _ := r.decide(op, r.lookup(resource))
	return allowed
}

// Visible reports whether a response may include something that the client did not name, such as a topic in the list of
// all topics. Omissions are normal, so they are not logged. With Settings.AuditOnly the result is always true.
func (r *Rights) Visible(op authorizer.Operation, resource authorizer.Resource) bool {
	return r.auditOnly() || r.Has(op, resource)
}

// Operations returns the operations on a resource for which Authorize would return true. It logs nothing.
func (r *Rights) Operations(resource authorizer.Resource) authorizer.Operations {
	p, result := r.lookup(resource), resource.Type.Operations()
	for op := authorizer.Read; op <= authorizer.TwoPhaseCommit; op++ {
		if allowed, _ := r.decide(op, p); !allowed && !r.auditOnly() {
			result &^= 1 << op
		}
	}
	return result
}

func (r *Rights) auditOnly() bool { return r.checker != nil && r.checker.settings.AuditOnly }

func (r *Rights) lookup(resource authorizer.Resource) authorizer.Permissions {
	if r.super || r.index == nil {
		return authorizer.Permissions{}
	}
	return r.index.Permissions(r.client, resource)
}

func (r *Rights) decide(op authorizer.Operation, p authorizer.Permissions) (allowed bool, reason string) {
	switch {
	case r.super:
		return true, ReasonSuperUser
	case r.index == nil:
		return false, ReasonNotLoaded
	case p.Denied().Has(op):
		return false, ReasonDenyACL
	case p.Allowed().Has(op):
		return true, ReasonAllowACL
	case p.Covered():
		return false, ReasonNoMatch
	}
	return r.checker.settings.AllowIfNoACL, ReasonNoACL
}
