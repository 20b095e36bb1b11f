package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// DenyCertificate makes all nodes refuse the certificates with one name.
func (c *Client) DenyCertificate(ctx context.Context, req *controllerv1.DenyCertificateRequest) (*controllerv1.DenyCertificateResponse, error) {
	return invoke(ctx, c, sinceLevel3(services.DenyCertificate), req, idempotent)
}

// AllowCertificate removes a denial.
func (c *Client) AllowCertificate(ctx context.Context, req *controllerv1.AllowCertificateRequest) (*controllerv1.AllowCertificateResponse, error) {
	return invoke(ctx, c, sinceLevel3(services.AllowCertificate), req, idempotent)
}

// ListDeniedCertificates lists the denials.
func (c *Client) ListDeniedCertificates(ctx context.Context, req *controllerv1.ListDeniedCertificatesRequest) (*controllerv1.ListDeniedCertificatesResponse, error) {
	return invoke(ctx, c, sinceLevel3(services.ListDeniedCertificates), req, idempotent)
}

// sinceLevel3 turns the response of an older controller into a refusal. Otherwise invoke would retry until the deadline.
func sinceLevel3[Req, Resp any](method func(services, context.Context, Req, ...grpc.CallOption) (Resp, error)) func(services, context.Context, Req, ...grpc.CallOption) (Resp, error) {
	return func(s services, ctx context.Context, req Req, opts ...grpc.CallOption) (Resp, error) {
		resp, err := method(s, ctx, req, opts...)
		if status.Code(err) == codes.Unimplemented {
			err = &Error{
				Code:    controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION,
				Message: "the active controller runs an older build; upgrade every node, then run `skiff feature upgrade skiff.version=3`",
			}
		}
		return resp, err
	}
}
