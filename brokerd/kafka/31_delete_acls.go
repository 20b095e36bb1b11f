package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// DeleteAcls, key 31, versions 1 to 3: removes the ACLs that match filters. The request is forwarded to the
// active controller. The response waits until this broker enforces the change. Other brokers follow a moment later.
var deleteACLsAPI = api{
	key:        31,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyDeleteACLs),
	handle:     handled((*Server).deleteACLs),
}

func (s *Server) deleteACLs(ctx context.Context, c *call, req *kmsg.DeleteACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DeleteACLsResponse](req)
	if s.config.Authorizer == nil {
		failDeleteACLs(req, resp, kerr.SecurityDisabled.Code, noAuthorizer)
		return resp, nil
	}
	ask := &controllerv1.DeleteAclsRequest{Context: c.requestContext("DeleteAcls", adminTimeoutDefault)}
	for _, a := range req.Filters {
		ask.Filters = append(ask.Filters, &controllerv1.AclFilter{
			ResourceType: int32(a.ResourceType), ResourceName: a.ResourceName, PatternType: int32(a.ResourcePatternType),
			Principal: a.Principal, Host: a.Host, Operation: int32(a.Operation), Permission: int32(a.PermissionType),
		})
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	reply, err := s.config.Controller.DeleteAcls(ctx, ask)
	if err != nil {
		failDeleteACLs(req, resp, s.code(err), clientMessage(err))
		return resp, nil
	}
	s.awaitMetadata(ctx, reply.GetMetadataOffset())
	for _, r := range reply.GetResults() {
		code, message := itemCode(r.GetError())
		resp.Results = append(resp.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code, ErrorMessage: messageOf(message), MatchingACLs: deletedACLs(r.GetEntries())})
	}
	return resp, nil
}

func deletedACLs(entries []*metadatav1.AccessControlEntry) (list []kmsg.DeleteACLsResponseResultMatchingACL) {
	for _, e := range entries {
		list = append(list, kmsg.DeleteACLsResponseResultMatchingACL{
			ResourceType: kmsg.ACLResourceType(e.GetResourceType()), ResourceName: e.GetResourceName(),
			ResourcePatternType: kmsg.ACLResourcePatternType(e.GetPatternType()),
			Principal:           e.GetPrincipal(), Host: e.GetHost(), Operation: kmsg.ACLOperation(e.GetOperation()),
			PermissionType: kmsg.ACLPermissionType(e.GetPermission()),
		})
	}
	return list
}

func failDeleteACLs(req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse, code int16, message string) {
	resp.Results = slices.Repeat([]kmsg.DeleteACLsResponseResult{{ErrorCode: code, ErrorMessage: &message}},
		len(req.Filters))
}

func denyDeleteACLs(req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
	failDeleteACLs(req, resp, kerr.ClusterAuthorizationFailed.Code, notAuthorized)
}
