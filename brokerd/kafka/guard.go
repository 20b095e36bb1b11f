package kafka

import (
	"context"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/principal"
)

// guard states which right an API needs, and where it is checked. The check comes before any lookup by name, so that a
// client without rights cannot find out what exists.
type guard struct {
	// cluster is checked before the handler runs. If it is denied, deny builds the response.
	cluster authorizer.Operation
	deny    func(kmsg.Request) kmsg.Response
	// topics is checked for each topic by call.authorizeTopic, which finder calls.
	topics authorizer.Operation
	// groups is checked for each group by Server.groupRequest.
	groups authorizer.Operation
	// transactions is checked for each transactional id by call.authorizeTransaction.
	transactions authorizer.Operation
	// note explains the rule if the fields above do not.
	note string
}

// guardCluster requires an operation on the cluster. deny sets CLUSTER_AUTHORIZATION_FAILED in an empty response.
func guardCluster[Q kmsg.Request, P kmsg.Response](op authorizer.Operation, deny func(Q, P)) guard {
	return guard{cluster: op, deny: func(req kmsg.Request) kmsg.Response {
		resp := newResponse[P](req)
		deny(req.(Q), resp)
		return resp
	}}
}

// guardInHandler is for a handler that checks call.rights itself. rule only documents that check.
func guardInHandler(rule string) guard { return guard{note: rule} }

// guardNone is for an API that every client may use, for the given reason.
func guardNone(reason string) guard { return guard{note: reason} }

func (g *guard) isZero() bool {
	return g.cluster == 0 && g.topics == 0 && g.groups == 0 && g.transactions == 0 && g.note == ""
}

// authorization is the part of a call that authorizes it.
type authorization struct {
	guard  *guard
	rights access.Rights
	// open is set if the server was open before rights were read. Otherwise the ACLs may be missing or stale, and a
	// denial would be fatal for a client that should retry.
	open bool
	// lastTopic caches one result of authorizeTopic, because requests list the partitions of a topic together.
	lastTopic   string
	lastAllowed bool
}

// serve authorizes a request and calls the handler.
func (a *api) serve(ctx context.Context, s *Server, c *call, req kmsg.Request) (kmsg.Response, error) {
	c.guard, c.open, c.rights = &a.guard, s.isOpen(), access.Unrestricted()
	if a.alters {
		c.frame.subject.dryRun = fieldText(reflect.ValueOf(req).Elem(), "ValidateOnly") == "true"
	}
	if s.config.Authorizer != nil {
		c.rights = s.config.Authorizer.Rights(authorizer.Client{Principal: c.conn.principal, Address: c.conn.address},
			kmsg.NameForKey(a.key))
		defer func() { c.frame.subject.denial = c.rights.Denial }()
	}
	if a.guard.cluster != 0 && !c.rights.Authorize(a.guard.cluster, authorizer.Cluster()) {
		return a.guard.deny(req), nil
	}
	if a.listing {
		if err := c.chargeListing(ctx); err != nil {
			return nil, err
		}
	}
	return a.handle(ctx, s, c, req)
}

// authorizeTopic checks the guard's operation on a topic.
func (c *call) authorizeTopic(name string) bool {
	if name != c.lastTopic || name == "" {
		c.lastTopic, c.lastAllowed = name, c.rights.Authorize(c.guard.topics, authorizer.Topic(name))
	}
	return c.lastAllowed
}

// authorizeGroup checks the guard's operation on a group.
func (c *call) authorizeGroup(id string) bool {
	c.frame.subject.group = id
	return c.rights.Authorize(c.guard.groups, authorizer.Group(id))
}

// authorizeCreate checks that the client may create a topic, explicitly or by auto-creation.
func (c *call) authorizeCreate(name string) bool {
	return c.rights.Has(authorizer.Create, authorizer.Cluster()) ||
		c.rights.Authorize(authorizer.Create, authorizer.Topic(name))
}

// authorizeConfigs checks an operation on a config resource. It returns an error code and a message, or 0.
func (c *call) authorizeConfigs(op authorizer.Operation, kind kmsg.ConfigResourceType, name string) (int16, string) {
	resource, denial := authorizer.Cluster(), kerr.ClusterAuthorizationFailed
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		resource, denial = authorizer.Topic(name), kerr.TopicAuthorizationFailed
	case kmsg.ConfigResourceTypeGroupConfig:
		resource, denial = authorizer.Group(name), kerr.GroupAuthorizationFailed
	default: // brokers, loggers and client metrics belong to the cluster
	}
	if c.rights.Authorize(op, resource) {
		return 0, ""
	}
	return denial.Code, notAuthorized
}

// hasClusterAction reports whether the client may act as a broker. The certificate of a registered broker replaces the
// ACL, so that replication works before the first ACL exists.
func (c *call) hasClusterAction() bool {
	return c.isRegisteredBroker() || c.rights.Has(authorizer.ClusterAction, authorizer.Cluster())
}

// authorizeBroker checks that a request which only brokers send comes from one, by the rules of a follower's Fetch. A
// forged marker or verification could end or begin the transaction of another client.
func (c *call) authorizeBroker() bool {
	switch s := c.server; {
	case !c.hasClusterAction() && !c.rights.Authorize(authorizer.ClusterAction, authorizer.Cluster()): // logs the denial
		return false
	case !slices.Contains(s.config.FollowerListeners, c.listener):
		s.limited.Warn("request of a broker rejected on a client listener",
			"request", kmsg.NameForKey(c.header.Key), "client", c.peer, "listener", c.listener,
			"fix", "use the same inter.broker.listener.name on all brokers, or add the listener to follower.listeners")
		return false
	case !c.certifiedAsBroker(principal.AnyID):
		return false
	case c.conn.tls != nil && c.hasClusterAction(): // a broker whose certificate has no node name
		c.conn.tls.KeepAfterExpiry()
	}
	return true
}

// clusterOperations returns the authorized operations on the cluster (KIP-430). Listing them needs Describe.
func (c *call) clusterOperations() int32 {
	if operations := c.rights.Operations(authorizer.Cluster()); operations.Has(authorizer.Describe) {
		return int32(operations)
	}
	return 0
}

// notAuthorized is the message of every denial. It does not depend on the resource or on the ACLs.
const notAuthorized = "not authorized; the broker's audit log names the missing right"

// clusterDenied returns the error code and the message for a denied operation on the cluster.
func clusterDenied() (int16, *string) {
	return kerr.ClusterAuthorizationFailed.Code, kmsg.StringPtr(notAuthorized)
}
