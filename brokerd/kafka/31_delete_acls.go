package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteAcls, key 31, versions 1 to 3: returns SECURITY_DISABLED for each filter. See DescribeAcls.
var deleteACLsAPI = api{
	key:        31,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	handle:     handled((*Server).deleteACLs),
}

func (s *Server) deleteACLs(_ context.Context, _ *call, req *kmsg.DeleteACLsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DeleteACLsResponse](req)
	for range req.Filters {
		m := kmsg.NewDeleteACLsResponseResult()
		m.ErrorCode, m.ErrorMessage = kerr.SecurityDisabled.Code, kmsg.StringPtr(noAuthorizer)
		resp.Results = append(resp.Results, m)
	}
	return resp, nil
}
