package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RenewDelegationToken, key 39, versions 1 to 2: always rejected, like CreateDelegationToken.
var renewTokenAPI = api{
	key:        39,
	advertised: versions(1, 2),
	served:     versions(1, 2),
	guard:      guardNone("the controller accepts only the token's owner, requester and renewers"),
	handle:     handled((*Server).renewToken),
}

func (s *Server) renewToken(_ context.Context, _ *call, req *kmsg.RenewDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.RenewDelegationTokenResponse](req)
	resp.ErrorCode, resp.ExpiryTimestamp = kerr.DelegationTokenRequestNotAllowed.Code, -1
	return resp, nil
}
