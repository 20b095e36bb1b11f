package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ExpireDelegationToken, key 40, versions 1 to 2: always rejected, like CreateDelegationToken.
var expireTokenAPI = api{
	key:        40,
	advertised: versions(1, 2),
	served:     versions(1, 2),
	guard:      guardNone("the controller accepts only the token's owner, requester and renewers"),
	handle:     handled((*Server).expireToken),
}

func (s *Server) expireToken(_ context.Context, _ *call, req *kmsg.ExpireDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.ExpireDelegationTokenResponse](req)
	resp.ErrorCode, resp.ExpiryTimestamp = kerr.DelegationTokenRequestNotAllowed.Code, -1
	return resp, nil
}
