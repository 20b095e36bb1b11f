package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateDelegationToken, key 38, versions 1 to 3: always returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED. That is Kafka's
// response to unauthenticated clients, and Skiff has no authentication yet. Operators can use `skiff token`.
var createTokenAPI = api{
	key:        38,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	guard:      guardInHandler("CreateTokens on the owner, unless that is the client"),
	handle:     handled((*Server).createToken),
}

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

// The two parts of the principal User:ANONYMOUS.
const (
	anonymousType = "User"
	anonymousName = "ANONYMOUS"
)
