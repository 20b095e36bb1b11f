package access

import "github.com/skiffmq/skiff/fsm/authorizer"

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
