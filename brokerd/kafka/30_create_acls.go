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

// CreateAcls, key 30, versions 1 to 3: adds ACLs. The request is forwarded to the
// active controller. The response waits until this broker enforces the change. Other brokers follow a moment later.
var createACLsAPI = api{
	key:        30,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyCreateACLs),
	handle:     handled((*Server).createACLs),
}

func (s *Server) createACLs(ctx context.Context, c *call, req *kmsg.CreateACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.CreateACLsResponse](req)
	if s.config.Authorizer == nil {
		failCreateACLs(req, resp, kerr.SecurityDisabled.Code, noAuthorizer)
		return resp, nil
	}
	ask := &controllerv1.CreateAclsRequest{Context: c.requestContext("CreateAcls", adminTimeoutDefault)}
	for _, a := range req.Creations {
		ask.Entries = append(ask.Entries, &metadatav1.AccessControlEntry{
			ResourceType: int32(a.ResourceType), ResourceName: a.ResourceName, PatternType: int32(a.ResourcePatternType),
			Principal: a.Principal, Host: a.Host, Operation: int32(a.Operation), Permission: int32(a.PermissionType),
		})
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	reply, err := s.config.Controller.CreateAcls(ctx, ask)
	if err != nil {
		failCreateACLs(req, resp, s.code(err), clientMessage(err))
		return resp, nil
	}
	s.awaitMetadata(ctx, reply.GetMetadataOffset())
	for _, r := range reply.GetResults() {
		code, message := itemCode(r.GetError())
		resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: code, ErrorMessage: &message})
	}
	return resp, nil
}

func failCreateACLs(req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse, code int16, message string) {
	resp.Results = slices.Repeat([]kmsg.CreateACLsResponseResult{{ErrorCode: code, ErrorMessage: &message}},
		len(req.Creations))
}

func denyCreateACLs(req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
	failCreateACLs(req, resp, kerr.ClusterAuthorizationFailed.Code, notAuthorized)
}
