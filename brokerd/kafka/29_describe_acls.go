package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeAcls, key 29, versions 1 to 3: SECURITY_DISABLED, as of a Kafka without an authorizer. Access control entries are
// kept by the quorum, and brokers do not obey them yet: a client must not be told of a protection that there is not.
var describeACLsAPI = api{
	key:        29,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	handle:     handled((*Server).describeACLs),
}

// describeACLs refuses.
func (s *Server) describeACLs(_ context.Context, _ *call, req *kmsg.DescribeACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeACLsResponse](req)
	resp.ErrorCode, resp.ErrorMessage = kerr.SecurityDisabled.Code, kmsg.StringPtr(noAuthorizer)
	return resp, nil
}

// noAuthorizer is what every request about access control entries is told.
const noAuthorizer = "this broker has no authorizer; `skiff acl` keeps access control entries, which nobody obeys yet"
