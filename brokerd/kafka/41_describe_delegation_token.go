package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// DescribeDelegationToken, key 41, versions 1 to 3: lists the tokens that the client owns, has requested or may renew.
// Others need Describe on the token, or DescribeTokens on its owner.
//
// Only the owner gets a token's HMAC. Kafka returns it with every token, so a user who may list a token can also log in
// with it. Brokers do not have the secret key, so the HMACs come from the active controller.
var describeTokensAPI = api{
	key:        41,
	advertised: versions(1, 3),
	served:     versions(1, 3),
	waits:      true,
	serial:     true,
	guard:      guardInHandler("Describe on the token or DescribeTokens on its owner, unless the client may renew it"),
	handle:     handled((*Server).describeTokens),
}

func (s *Server) describeTokens(ctx context.Context, c *call, req *kmsg.DescribeDelegationTokenRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeDelegationTokenResponse](req)
	if !c.mayUseTokenAPIs() {
		resp.ErrorCode = kerr.DelegationTokenRequestNotAllowed.Code
		return resp, nil
	}
	hmacs, err := s.ownHMACs(ctx, c)
	if resp.ErrorCode = s.code(err); err != nil {
		return resp, nil
	}
	wanted := map[string]bool{}
	for _, o := range req.Owners {
		wanted[o.PrincipalType+":"+o.PrincipalName] = true
	}
	for t := range s.config.Image().Tokens() {
		users := append([]string{t.Owner, t.Requester}, t.Renewers...)
		if req.Owners != nil && !slices.ContainsFunc(users, func(user string) bool { return wanted[user] }) {
			continue
		}
		if slices.Contains(users, c.conn.principal) ||
			c.rights.Visible(authorizer.Describe, authorizer.DelegationToken(t.ID)) ||
			c.rights.Visible(authorizer.DescribeTokens, authorizer.User(t.Owner)) {
			resp.TokenDetails = append(resp.TokenDetails, tokenDetail(t, hmacs[t.ID]))
		}
	}
	return resp, nil
}

// ownHMACs returns the HMACs of the client's tokens by token id, and waits until this broker has those tokens.
func (s *Server) ownHMACs(ctx context.Context, c *call) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	own, err := s.config.Controller.ListDelegationTokens(ctx, &controllerv1.ListDelegationTokensRequest{
		Context: c.requestContext("DescribeDelegationToken",
			adminTimeoutDefault), Owners: []string{c.conn.principal}, OwnHmacs: true,
	})
	if err != nil {
		return nil, err
	}
	s.awaitMetadata(ctx, own.GetMetadataOffset())
	hmacs := map[string][]byte{}
	for i, hmac := range own.GetHmacs() {
		hmacs[own.GetTokens()[i].GetTokenId()] = hmac
	}
	return hmacs, nil
}

func tokenDetail(t *fsm.Token, hmac []byte) kmsg.DescribeDelegationTokenResponseTokenDetail {
	d := kmsg.NewDescribeDelegationTokenResponseTokenDetail()
	d.TokenID, d.HMAC = t.ID, hmac
	d.PrincipalType, d.PrincipalName, _ = strings.Cut(t.Owner, ":")
	d.TokenRequesterPrincipalType, d.TokenRequesterPrincipalName, _ = strings.Cut(t.Requester, ":")
	d.IssueTimestamp, d.ExpiryTimestamp, d.MaxTimestamp = t.IssueTimeMs, t.ExpiryTimeMs, t.MaxTimeMs
	for _, renewer := range t.Renewers {
		r := kmsg.NewDescribeDelegationTokenResponseTokenDetailRenewer()
		r.PrincipalType, r.PrincipalName, _ = strings.Cut(renewer, ":")
		d.Renewers = append(d.Renewers, r)
	}
	return d
}
