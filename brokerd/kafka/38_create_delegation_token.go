package kafka

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateDelegationToken, key 38, versions 1 to 3: creates a token with which a client can log in as its owner (KIP-48).
// The request is forwarded to the active controller.
//
// From version 3, the owner can be another user. That needs CreateTokens on that user (KIP-373).
var createTokenAPI = api{
	key:        38,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	alters:     true,
	serial:     true,
	guard:      guardInHandler("CreateTokens on the owner, unless that is the client"),
	handle:     handled((*Server).createToken),
}

func (s *Server) createToken(ctx context.Context, c *call, req *kmsg.CreateDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.CreateDelegationTokenResponse](req)
	ask := &controllerv1.CreateDelegationTokenRequest{
		Context: c.requestContext("CreateDelegationToken", adminTimeoutDefault),
		Owner:   c.conn.principal, MaxLifetimeMs: req.MaxLifetimeMillis,
	}
	if req.OwnerPrincipalName != nil && *req.OwnerPrincipalName != "" && req.OwnerPrincipalType != nil {
		ask.Owner = *req.OwnerPrincipalType + ":" + *req.OwnerPrincipalName
	}
	for _, r := range req.Renewers {
		ask.Renewers = append(ask.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(ask.Owner, ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(c.conn.principal, ":")
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = -1, -1, -1
	if !c.mayUseTokenAPIs() {
		resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
		return resp, nil
	}
	if ask.Owner != c.conn.principal && !c.rights.Authorize(authorizer.CreateTokens, authorizer.User(ask.Owner)) {
		resp.ErrorCode = kerr.DelegationTokenAuthorizationFailed.Code
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	created, err := s.config.Controller.CreateDelegationToken(ctx, ask)
	if resp.ErrorCode = s.code(err); err == nil {
		s.awaitMetadata(ctx, created.GetMetadataOffset())
	}
	t := created.GetToken()
	resp.TokenID, resp.HMAC = t.GetTokenId(), created.GetHmac()
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = t.GetIssueTimeMs(), t.GetExpiryTimeMs(), t.GetMaxTimeMs()
	return resp, nil
}

// mayUseTokenAPIs reports whether the client has authenticated with something other than a token. A stolen token could
// otherwise be used to create new tokens indefinitely.
func (c *call) mayUseTokenAPIs() bool { return c.conn.principal != anonymous && !c.conn.byToken }
