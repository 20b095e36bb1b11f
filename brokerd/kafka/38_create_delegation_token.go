package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateDelegationToken, key 38, versions 1 to 3: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, as Kafka answers on a connection
// that has not authenticated; no connection has here. An operator makes tokens by `skiff token`.
var createTokenAPI = api{
	key:        38,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	handle:     handled((*Server).createToken),
}

// createToken refuses.
func (s *Server) createToken(_ context.Context, _ *call, req *kmsg.CreateDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.CreateDelegationTokenResponse](req)
	resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
	resp.PrincipalType, resp.PrincipalName = anonymousType, anonymousName
	if req.OwnerPrincipalName != nil && *req.OwnerPrincipalName != "" && req.OwnerPrincipalType != nil {
		resp.PrincipalType, resp.PrincipalName = *req.OwnerPrincipalType, *req.OwnerPrincipalName
	}
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = anonymousType, anonymousName
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = -1, -1, -1
	resp.HMAC = []byte{}
	return resp, nil
}

// anonymousType and anonymousName are the two parts of anonymous.
const (
	anonymousType = "User"
	anonymousName = "ANONYMOUS"
)
