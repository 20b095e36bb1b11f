package rpc

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// checkForwarder makes sure that a request with a broker's rights names the broker of the certificate. The decision then
// refuses it unless that broker is registered, with that epoch. Only the active controller's image is recent enough
// for this second check.
//
// A request that names no broker cannot be for another user. The skiff tool sends such requests with the certificate of
// a container.
func (c *call) checkForwarder(message any) error {
	request, ok := message.(proto.Message)
	if !ok {
		return nil
	}
	holder := childOf(request.ProtoReflect(), "context")
	var by *controllerv1.ForwardingBroker
	if h, ok := holder.Interface().(interface {
		GetForwardedBy() *controllerv1.ForwardingBroker
	}); ok {
		by = h.GetForwardedBy()
	}
	if by != nil {
		if by.GetBrokerId() < 0 || by.BrokerEpoch == nil {
			return fmt.Errorf("%s has no valid id and epoch of the forwarding broker", c.event.Request)
		}
		err := c.actsAs(principal.Broker, by.GetBrokerId())
		c.forwards = err == nil
		return err
	}
	c.forwards = false
	if c.policy.IsSuperUser(c.peer.Principal) {
		return nil
	}
	own := slices.IndexFunc(c.peer.Nodes, func(n principal.Node) bool { return n.Role == principal.Broker && n.Cluster == c.policy.Cluster })
	if own >= 0 {
		if by, ok := childOf(holder, "forwarded_by").Interface().(*controllerv1.ForwardingBroker); ok {
			by.BrokerId, by.MetadataOffset = c.peer.Nodes[own].ID, math.MaxInt64
			return nil
		}
	}
	return fmt.Errorf("%s does not name the forwarding broker", c.event.Request)
}

// isNode reports whether an allowed call shows that the caller is a node, and not an operator. Without node names in the
// certificates a super user may act as any node, so only the message can show it.
func (c *call) isNode(rule accessRule, message any) bool {
	follow, _ := message.(*controllerv1.FollowRequest)
	return c.event.Reason == access.ReasonNode &&
		(len(c.peer.Nodes) > 0 || rule.sender != nil && message != nil || strings.HasPrefix(follow.GetFollower(), "broker "))
}
