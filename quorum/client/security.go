package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// CreateAcls adds access control entries.
func (c *Client) CreateAcls(ctx context.Context, req *controllerv1.CreateAclsRequest) (*controllerv1.CreateAclsResponse, error) {
	return invoke(ctx, c, services.CreateAcls, req, hasRequestID(req))
}

// DeleteAcls removes access control entries.
func (c *Client) DeleteAcls(ctx context.Context, req *controllerv1.DeleteAclsRequest) (*controllerv1.DeleteAclsResponse, error) {
	return invoke(ctx, c, services.DeleteAcls, req, hasRequestID(req))
}

// ListAcls lists access control entries.
func (c *Client) ListAcls(ctx context.Context, req *controllerv1.ListAclsRequest) (*controllerv1.ListAclsResponse, error) {
	return invoke(ctx, c, services.ListAcls, req, idempotent)
}

// AlterScramCredentials sets and removes SCRAM credentials.
func (c *Client) AlterScramCredentials(ctx context.Context, req *controllerv1.AlterScramCredentialsRequest) (*controllerv1.AlterScramCredentialsResponse, error) {
	return invoke(ctx, c, services.AlterScramCredentials, req, hasRequestID(req))
}

// ListScramCredentials lists the SCRAM credentials of users.
func (c *Client) ListScramCredentials(ctx context.Context, req *controllerv1.ListScramCredentialsRequest) (*controllerv1.ListScramCredentialsResponse, error) {
	return invoke(ctx, c, services.ListScramCredentials, req, idempotent)
}

// CreateDelegationToken creates a delegation token. The response contains its HMAC.
func (c *Client) CreateDelegationToken(ctx context.Context, req *controllerv1.CreateDelegationTokenRequest) (*controllerv1.CreateDelegationTokenResponse, error) {
	return invoke(ctx, c, services.CreateDelegationToken, req, hasRequestID(req))
}

// RenewDelegationToken extends the lifetime of a delegation token.
func (c *Client) RenewDelegationToken(ctx context.Context, req *controllerv1.RenewDelegationTokenRequest) (*controllerv1.RenewDelegationTokenResponse, error) {
	return invoke(ctx, c, services.RenewDelegationToken, req, hasRequestID(req))
}

// ExpireDelegationToken changes the expiry time of a delegation token.
func (c *Client) ExpireDelegationToken(ctx context.Context, req *controllerv1.ExpireDelegationTokenRequest) (*controllerv1.ExpireDelegationTokenResponse, error) {
	return invoke(ctx, c, services.ExpireDelegationToken, req, hasRequestID(req))
}

// ListDelegationTokens lists delegation tokens.
func (c *Client) ListDelegationTokens(ctx context.Context, req *controllerv1.ListDelegationTokensRequest) (*controllerv1.ListDelegationTokensResponse, error) {
	return invoke(ctx, c, services.ListDelegationTokens, req, idempotent)
}

// DenyCertificate makes all nodes refuse the certificates with one name.
func (c *Client) DenyCertificate(ctx context.Context, req *controllerv1.DenyCertificateRequest) (*controllerv1.DenyCertificateResponse, error) {
	return invoke(ctx, c, services.DenyCertificate, req, idempotent)
}

// AllowCertificate removes a denial.
func (c *Client) AllowCertificate(ctx context.Context, req *controllerv1.AllowCertificateRequest) (*controllerv1.AllowCertificateResponse, error) {
	return invoke(ctx, c, services.AllowCertificate, req, idempotent)
}

// ListDeniedCertificates lists the denials.
func (c *Client) ListDeniedCertificates(ctx context.Context, req *controllerv1.ListDeniedCertificatesRequest) (*controllerv1.ListDeniedCertificatesResponse, error) {
	return invoke(ctx, c, services.ListDeniedCertificates, req, idempotent)
}
