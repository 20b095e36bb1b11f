package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeAcls, key 29, versions 1 to 3: lists the ACLs that match a filter, from this broker's image. Without an
// authorizer all ACL requests get SECURITY_DISABLED, as in Kafka: a success would suggest that access is restricted.
var describeACLsAPI = api{
	key:        29,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	listing:    true,
	guard:      guardCluster(authorizer.Describe, denyDescribeACLs),
	handle:     handled((*Server).describeACLs),
}

func (s *Server) describeACLs(_ context.Context, _ *call, req *kmsg.DescribeACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeACLsResponse](req)
	if s.config.Authorizer == nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.SecurityDisabled.Code, kmsg.StringPtr(noAuthorizer)
		return resp, nil
	}
	filter := authorizer.Filter{
		ResourceType: int32(req.ResourceType), ResourceName: req.ResourceName, PatternType: int32(req.ResourcePatternType),
		Principal: req.Principal, Host: req.Host, Operation: int32(req.Operation), Permission: int32(req.PermissionType),
	}
	if err := filter.Check(); err != nil {
		resp.ErrorCode, resp.ErrorMessage = kerr.InvalidRequest.Code, messageOf(err.Error())
		return resp, nil
	}
	resp.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty string, not null
	var last fsm.ACL
	for _, a := range filter.List(s.config.Image()) {
		if a.ResourceType != last.ResourceType || a.ResourceName != last.ResourceName || a.PatternType != last.PatternType {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kmsg.ACLResourceType(a.ResourceType), ResourceName: a.ResourceName,
				ResourcePatternType: kmsg.ACLResourcePatternType(a.PatternType),
			})
			last = a
		}
		resource := &resp.Resources[len(resp.Resources)-1]
		resource.ACLs = append(resource.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation),
			PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	return resp, nil
}

// noAuthorizer is the error message for ACL requests to a broker without an authorizer.
const noAuthorizer = "this broker has no authorizer; set authorizer.class.name to enforce ACLs, or use `skiff acl` to store them in advance"

func denyDescribeACLs(_ *kmsg.DescribeACLsRequest, resp *kmsg.DescribeACLsResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
