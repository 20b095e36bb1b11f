package rpc

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// accessRule says who may call a method. The zero value allows only super users.
type accessRule struct {
	// roles are the kinds of node that may call it. A broker has authorized its client before it forwards a request.
	roles []principal.Role
	// sender returns the node that a message claims to come from. If it is set, only that node may send the message, and
	// being a super user does not help.
	sender func(message any) int32
	// acl decides for other users, who need Describe on the cluster too. The request is nil when a stream opens.
	acl func(c *call, request any) bool
}

// forwarded reports whether the rule is for requests that brokers send on behalf of their clients.
func (r accessRule) forwarded() bool { return r.sender == nil && slices.Equal(r.roles, brokers) }

var (
	brokers     = []principal.Role{principal.Broker}
	controllers = []principal.Role{principal.Controller}
	allNodes    = []principal.Role{principal.Controller, principal.Broker}

	superUsersOnly  = accessRule{}
	describeCluster = onCluster(authorizer.Describe)
	alterCluster    = onCluster(authorizer.Alter)

	// anyRight is the weakest rule. A caller that it denies is denied by every other rule too.
	anyRight = accessRule{roles: allNodes, acl: describeCluster}
)

// accessRules has a row for every gRPC method; TestEveryMethodHasAnAccessRule checks that. Where Kafka has the same
// request, the ACLs are Kafka's.
var accessRules = map[string]accessRule{
	controllerv1.BrokerService_Register_FullMethodName:           {roles: brokers, sender: senderID},
	controllerv1.BrokerService_Session_FullMethodName:            {roles: brokers, sender: senderID},
	controllerv1.BrokerService_AlterPartitions_FullMethodName:    {roles: brokers, sender: senderID},
	controllerv1.BrokerService_ReserveProducerIDs_FullMethodName: {roles: brokers, sender: senderID},
	controllerv1.BrokerService_ReportInventory_FullMethodName:    {roles: brokers, sender: senderID},
	controllerv1.BrokerService_AssignReplicas_FullMethodName:     {roles: brokers, sender: senderID},
	controllerv1.BrokerService_ReportUsage_FullMethodName:        {roles: brokers, sender: senderID},

	// These carry SCRAM keys, so only nodes and super users may read them.
	controllerv1.MetadataService_Follow_FullMethodName: {roles: allNodes},
	quorumv1.QuorumService_SaveSnapshot_FullMethodName: {roles: controllers},
	quorumv1.HistoryService_Entries_FullMethodName:     {roles: controllers},

	controllerv1.MetadataService_FollowPublic_FullMethodName: {acl: describeCluster},
	quorumv1.HistoryService_ReplayPublic_FullMethodName:      {acl: describeCluster},

	// An empty node has no ACLs. The active controller makes these calls to add a voter, and a container to run init.
	quorumv1.QuorumService_Prepare_FullMethodName:       {roles: controllers},
	quorumv1.QuorumService_Commit_FullMethodName:        {roles: controllers},
	quorumv1.QuorumService_StageSnapshot_FullMethodName: {roles: controllers},
	quorumv1.QuorumService_Reach_FullMethodName:         {roles: controllers},

	quorumv1.QuorumService_RegisterController_FullMethodName: {roles: controllers, sender: senderID},
	quorumv1.QuorumService_Join_FullMethodName:               {roles: controllers, sender: senderID},
	quorumv1.QuorumService_ProveAddress_FullMethodName:       {roles: controllers},
	quorumv1.QuorumService_Status_FullMethodName:             {roles: allNodes, acl: describeCluster},
	quorumv1.QuorumService_ChangeQuorum_FullMethodName:       {roles: brokers, acl: alterCluster},
	quorumv1.QuorumService_TransferLeadership_FullMethodName: {acl: alterCluster},
	quorumv1.QuorumService_CheckTransfer_FullMethodName:      {acl: alterCluster},
	quorumv1.QuorumService_Announce_FullMethodName:           {acl: alterCluster},
	quorumv1.HistoryService_History_FullMethodName:           {roles: controllers, acl: describeCluster},

	quorumv1.HealthService_ReportHealth_FullMethodName: {roles: brokers, sender: senderID},
	quorumv1.HealthService_ListHealth_FullMethodName:   {roles: allNodes, acl: describeCluster},
	quorumv1.HealthService_ReadMetadata_FullMethodName: {roles: allNodes, acl: describeCluster},

	// A quorum without a majority may have stale ACLs, and a recovery replaces them.
	// A container inspects the nodes for init.
	quorumv1.RecoveryService_ReportPosition_FullMethodName:  {roles: brokers, sender: senderID},
	quorumv1.RecoveryService_UploadCopy_FullMethodName:      {roles: brokers, sender: senderID},
	quorumv1.RecoveryService_Inspect_FullMethodName:         {roles: controllers},
	quorumv1.RecoveryService_DownloadCopy_FullMethodName:    superUsersOnly,
	quorumv1.RecoveryService_PrepareRecovery_FullMethodName: superUsersOnly,
	quorumv1.RecoveryService_AbandonRecovery_FullMethodName: superUsersOnly,
	quorumv1.RecoveryService_FindSuccessor_FullMethodName:   {roles: controllers},

	controllerv1.AdminService_CreateTopics_FullMethodName:       {roles: brokers, acl: typed(mayCreateTopics)},
	controllerv1.AdminService_DeleteTopics_FullMethodName:       {roles: brokers, acl: typed(mayDeleteTopics)},
	controllerv1.AdminService_CreatePartitions_FullMethodName:   {roles: brokers, acl: typed(mayCreatePartitions)},
	controllerv1.AdminService_AlterConfigs_FullMethodName:       {roles: brokers, acl: typed(mayAlterConfigs)},
	controllerv1.AdminService_AlterClientQuotas_FullMethodName:  {roles: brokers, acl: onCluster(authorizer.AlterConfigs)},
	controllerv1.AdminService_ElectLeaders_FullMethodName:       {roles: brokers, acl: alterCluster},
	controllerv1.AdminService_UnregisterBroker_FullMethodName:   {roles: brokers, acl: alterCluster},
	controllerv1.AdminService_AlterReassignments_FullMethodName: {roles: brokers, acl: alterCluster},
	controllerv1.AdminService_UpdateFeatures_FullMethodName:     {roles: brokers, acl: alterCluster},
	controllerv1.AdminService_HoldBroker_FullMethodName:         {acl: alterCluster},
	controllerv1.AdminService_RemoveBrokers_FullMethodName:      {acl: alterCluster},
	controllerv1.AdminService_ApplyBalance_FullMethodName:       {acl: alterCluster},
	controllerv1.AdminService_DescribeBalance_FullMethodName:    {acl: describeCluster},
	controllerv1.AdminService_ConfirmLineage_FullMethodName:     {acl: alterCluster},
	controllerv1.AdminService_ElectAwaiting_FullMethodName:      {acl: alterCluster},
	controllerv1.AdminService_UndeleteTopic_FullMethodName:      {acl: typed(mayUndelete)},
	controllerv1.AdminService_ListAwaiting_FullMethodName:       {acl: describeCluster},
	controllerv1.AdminService_DescribeUsage_FullMethodName:      {acl: describeCluster},
	controllerv1.AdminService_ListStrays_FullMethodName:         {acl: describeCluster},
	controllerv1.AdminService_Diagnose_FullMethodName:           {acl: describeCluster},

	controllerv1.SecurityService_CreateAcls_FullMethodName:            {roles: brokers, acl: alterCluster},
	controllerv1.SecurityService_DeleteAcls_FullMethodName:            {roles: brokers, acl: alterCluster},
	controllerv1.SecurityService_AlterScramCredentials_FullMethodName: {roles: brokers, acl: alterCluster},
	controllerv1.SecurityService_ListAcls_FullMethodName:              {roles: brokers, acl: describeCluster},
	controllerv1.SecurityService_ListScramCredentials_FullMethodName:  {roles: brokers, acl: describeCluster},
	controllerv1.SecurityService_CreateDelegationToken_FullMethodName: {roles: brokers, acl: typed(mayCreateToken)},
	controllerv1.SecurityService_RenewDelegationToken_FullMethodName:  {roles: brokers, acl: typed(mayChangeToken)},
	controllerv1.SecurityService_ExpireDelegationToken_FullMethodName: {roles: brokers, acl: typed(mayChangeToken)},
	controllerv1.SecurityService_ListDelegationTokens_FullMethodName:  {roles: brokers, acl: typed(mayListTokens)},

	controllerv1.SecurityService_DenyCertificate_FullMethodName:        {acl: alterCluster},
	controllerv1.SecurityService_AllowCertificate_FullMethodName:       {acl: alterCluster},
	controllerv1.SecurityService_ListDeniedCertificates_FullMethodName: {acl: describeCluster},

	controllerv1.MirrorService_CreateMirror_FullMethodName:  {acl: alterCluster},
	controllerv1.MirrorService_AlterMirror_FullMethodName:   {acl: alterCluster},
	controllerv1.MirrorService_DeleteMirror_FullMethodName:  {acl: alterCluster},
	controllerv1.MirrorService_PromoteTopics_FullMethodName: {acl: alterCluster},
	controllerv1.MirrorService_FollowTopics_FullMethodName:  {roles: brokers, sender: senderID},
}

// senderID returns the node id in a message that a node sends about itself. It is negative if there is none.
func senderID(message any) int32 {
	switch m := message.(type) {
	case *quorumv1.RegisterControllerRequest:
		return m.GetRegistration().GetNodeId()
	case *quorumv1.ReportPositionRequest:
		return m.GetPosition().GetBrokerId()
	case interface{ GetNodeId() int32 }:
		return m.GetNodeId()
	case interface{ GetBrokerId() int32 }:
		return m.GetBrokerId()
	}
	return -1
}

func onCluster(op authorizer.Operation) func(*call, any) bool {
	return func(c *call, _ any) bool { return c.may(op, authorizer.Cluster()) }
}

// typed adapts a check of one request type to accessRule.acl. It denies requests of other types.
func typed[Request any](may func(*call, Request) bool) func(*call, any) bool {
	return func(c *call, message any) bool {
		request, ok := message.(Request)
		return ok && may(c, request)
	}
}

// all reports whether every item is allowed. Unlike in Kafka, one denied item fails the whole request.
func all[Item any](items []Item, allowed func(Item) bool) bool {
	return !slices.ContainsFunc(items, func(item Item) bool { return !allowed(item) })
}

func mayCreateTopics(c *call, req *controllerv1.CreateTopicsRequest) bool {
	return c.may(authorizer.Create, authorizer.Cluster()) ||
		all(req.GetTopics(), func(t *controllerv1.CreatableTopic) bool {
			return c.may(authorizer.Create, authorizer.Topic(t.GetName()))
		})
}

func mayDeleteTopics(c *call, req *controllerv1.DeleteTopicsRequest) bool {
	return c.may(authorizer.Delete, authorizer.Cluster()) ||
		all(req.GetTopics(), func(t *controllerv1.DeletableTopic) bool {
			if len(t.GetTopicId()) == 0 {
				return c.may(authorizer.Delete, authorizer.Topic(t.GetName()))
			}
			id, err := fsm.UUIDFromBytes(t.GetTopicId())
			topic, exists := c.image.Topic(id)
			// This does not use may, because the error would then reveal the topic's name.
			return err == nil && exists && t.GetName() == "" && c.rights.Has(authorizer.Delete, authorizer.Topic(topic.Name()))
		})
}

func mayUndelete(c *call, req *controllerv1.UndeleteTopicRequest) bool {
	return c.may(authorizer.Alter, authorizer.Cluster()) &&
		(len(req.GetConfigChanges()) == 0 || req.GetName() != "" && c.may(authorizer.AlterConfigs, authorizer.Topic(req.GetName())))
}

func mayCreatePartitions(c *call, req *controllerv1.CreatePartitionsRequest) bool {
	return all(req.GetTopics(), func(t *controllerv1.GrowingTopic) bool { return c.may(authorizer.Alter, authorizer.Topic(t.GetName())) })
}

func mayAlterConfigs(c *call, req *controllerv1.AlterConfigsRequest) bool {
	return all(req.GetResources(), func(r *controllerv1.AlterConfigsResource) bool {
		switch r.GetType() {
		case int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC):
			return c.may(authorizer.AlterConfigs, authorizer.Topic(r.GetName()))
		case int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_GROUP):
			return c.may(authorizer.AlterConfigs, authorizer.Group(r.GetName()))
		}
		return c.may(authorizer.AlterConfigs, authorizer.Cluster())
	})
}

func mayCreateToken(c *call, req *controllerv1.CreateDelegationTokenRequest) bool {
	owner := req.GetOwner()
	return owner == "" || owner == c.event.Client.Principal || c.may(authorizer.CreateTokens, authorizer.User(owner))
}

// mayChangeToken leaves a request with an HMAC to the controller, which checks owner and renewers. Naming the token by
// its id skips that check.
func mayChangeToken(c *call, req interface{ GetTokenId() string }) bool {
	return req.GetTokenId() == "" || c.may(authorizer.Alter, authorizer.Cluster())
}

func mayListTokens(c *call, req *controllerv1.ListDelegationTokensRequest) bool {
	return c.may(authorizer.Alter, authorizer.Cluster()) ||
		len(req.GetOwners()) > 0 && all(req.GetOwners(), func(owner string) bool {
			return owner == c.event.Client.Principal || c.may(authorizer.DescribeTokens, authorizer.User(owner))
		})
}

// checkForwarder makes sure that a request with a broker's rights names the broker of the certificate. The decision
// then refuses it unless that broker is registered, with that epoch. Only the active controller's image is recent
// enough for this second check.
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

// isNode reports whether an allowed call shows that the caller is a node, and not an operator. Without node names in
// the certificates a super user may act as any node, so only the message can show it.
func (c *call) isNode(rule accessRule, message any) bool {
	follow, _ := message.(*controllerv1.FollowRequest)
	return c.event.Reason == access.ReasonNode &&
		(len(c.peer.Nodes) > 0 || rule.sender != nil && message != nil || strings.HasPrefix(follow.GetFollower(), "broker "))
}
