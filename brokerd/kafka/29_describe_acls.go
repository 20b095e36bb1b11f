package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeAcls, key 29, versions 1 to 3: always returns SECURITY_DISABLED, like Kafka without an authorizer. The quorum
// can store ACLs, but brokers do not enforce them yet, and listing them would suggest otherwise (ADR 0036).
var describeACLsAPI = api{
	key:        29,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	handle:     handled((*Server).describeACLs),
}

func (s *Server) describeACLs(_ context.Context, _ *call, req *kmsg.DescribeACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeACLsResponse](req)
	resp.ErrorCode, resp.ErrorMessage = kerr.SecurityDisabled.Code, kmsg.StringPtr(noAuthorizer)
	return resp, nil
}

// noAuthorizer is the error message for all ACL requests.
const noAuthorizer = "this broker has no authorizer; `skiff acl` can store ACLs, but they are not enforced yet"
