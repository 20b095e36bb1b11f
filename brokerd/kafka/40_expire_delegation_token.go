package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// ExpireDelegationToken, key 40, versions 1 to 2: sets a token's expiry, or removes the token. The request is
// forwarded to the active controller, which accepts only the token's owner and renewers.
var expireTokenAPI = api{
	key:        40,
	advertised: versions(1, 2),
	served:     versions(1, 2),
	alters:     true,
	serial:     true,
	guard:      guardNone("the controller accepts only the token's owner and renewers"),
	handle:     handled((*Server).expireToken),
}

func (s *Server) expireToken(ctx context.Context, c *call, req *kmsg.ExpireDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.ExpireDelegationTokenResponse](req)
	if !c.mayUseTokenAPIs() {
		resp.ErrorCode, resp.ExpiryTimestamp = kerr.DelegationTokenRequestNotAllowed.Code, -1
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	expired, err := s.config.Controller.ExpireDelegationToken(ctx, &controllerv1.ExpireDelegationTokenRequest{
		Context: c.requestContext("ExpireDelegationToken",
			adminTimeoutDefault), Hmac: req.HMAC, ExpiryPeriodMs: req.ExpiryPeriodMillis,
	})
	if resp.ErrorCode = s.code(err); err == nil {
		s.awaitMetadata(ctx, expired.GetMetadataOffset())
		resp.ExpiryTimestamp = expired.GetExpiryTimeMs()
	}
	return resp, nil
}
