package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// RenewDelegationToken, key 39, versions 1 to 2: extends a token, up to its maximum lifetime. The request is
// forwarded to the active controller, which accepts only the token's owner and renewers.
var renewTokenAPI = api{
	key:        39,
	advertised: versions(1, 2),
	served:     versions(1, 2),
	alters:     true,
	serial:     true,
	guard:      guardNone("the controller accepts only the token's owner and renewers"),
	handle:     handled((*Server).renewToken),
}

func (s *Server) renewToken(ctx context.Context, c *call, req *kmsg.RenewDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.RenewDelegationTokenResponse](req)
	if !c.mayUseTokenAPIs() {
		resp.ErrorCode, resp.ExpiryTimestamp = kerr.DelegationTokenRequestNotAllowed.Code, -1
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	renewed, err := s.config.Controller.RenewDelegationToken(ctx, &controllerv1.RenewDelegationTokenRequest{
		Context: c.requestContext("RenewDelegationToken",
			adminTimeoutDefault), Hmac: req.HMAC, RenewPeriodMs: req.RenewTimeMillis,
	})
	if resp.ErrorCode = s.code(err); err == nil {
		s.awaitMetadata(ctx, renewed.GetMetadataOffset())
		resp.ExpiryTimestamp = renewed.GetExpiryTimeMs()
	}
	return resp, nil
}
