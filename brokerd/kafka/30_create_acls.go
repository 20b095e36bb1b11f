package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateAcls, key 30, versions 1 to 3: returns SECURITY_DISABLED for each entry. See DescribeAcls.
var createACLsAPI = api{
	key:        30,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	handle:     handled((*Server).createACLs),
}

func (s *Server) createACLs(_ context.Context, _ *call, req *kmsg.CreateACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.CreateACLsResponse](req)
	for range req.Creations {
		m := kmsg.NewCreateACLsResponseResult()
		m.ErrorCode, m.ErrorMessage = kerr.SecurityDisabled.Code, kmsg.StringPtr(noAuthorizer)
		resp.Results = append(resp.Results, m)
	}
	return resp, nil
}
