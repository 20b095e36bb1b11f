package client

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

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
