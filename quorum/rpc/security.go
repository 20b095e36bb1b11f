package rpc

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// securityService implements SecurityService of security.proto: ACLs, SCRAM credentials, delegation tokens and denied
// certificates.
type securityService struct {
	controllerv1.UnimplementedSecurityServiceServer
	Deps
}

func (s *securityService) CreateAcls(ctx context.Context, req *controllerv1.CreateAclsRequest) (*controllerv1.CreateAclsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.CreateAcls, req, "CreateAcls")
}

func (s *securityService) DeleteAcls(ctx context.Context, req *controllerv1.DeleteAclsRequest) (*controllerv1.DeleteAclsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.DeleteAcls, req, "DeleteAcls")
}

func (s *securityService) ListAcls(ctx context.Context, req *controllerv1.ListAclsRequest) (*controllerv1.ListAclsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ListAcls, req, "ListAcls")
}

func (s *securityService) AlterScramCredentials(
	ctx context.Context, req *controllerv1.AlterScramCredentialsRequest,
) (*controllerv1.AlterScramCredentialsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.AlterScramCredentials, req, "AlterScramCredentials")
}

func (s *securityService) ListScramCredentials(ctx context.Context, req *controllerv1.ListScramCredentialsRequest) (*controllerv1.ListScramCredentialsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ListScramCredentials, req, "ListScramCredentials")
}

// CreateDelegationToken creates a token and adds its HMAC to the response. The HMAC is computed here, because responses
// are stored in the metadata and must contain no secret. Other users can read request ids from the metadata, so a retry
// succeeds only for the user who requested the token.
func (s *securityService) CreateDelegationToken(
	ctx context.Context, req *controllerv1.CreateDelegationTokenRequest,
) (*controllerv1.CreateDelegationTokenResponse, error) {
	kept, err := doAdmin(ctx, s.Deps, controller.CreateDelegationToken, req, "CreateDelegationToken")
	if err != nil || req.GetValidateOnly() {
		return kept, err
	}
	if who := principalOf(req.GetContext()); who != kept.GetToken().GetRequester() {
		return nil, s.refuse(controllerv1.ErrorCode_ERROR_CODE_DELEGATION_TOKEN_OWNER_MISMATCH,
			"this request id belongs to a token that %s did not request; send the request with a new request id", who)
	}
	resp := proto.CloneOf(kept) // retries share the stored response
	resp.Hmac = controller.TokenHMAC(s.TokenSecret, resp.GetToken().GetTokenId())
	return resp, nil
}

func (s *securityService) RenewDelegationToken(ctx context.Context, req *controllerv1.RenewDelegationTokenRequest) (*controllerv1.RenewDelegationTokenResponse, error) {
	return doAdmin(ctx, s.Deps, controller.RenewDelegationToken, req, "RenewDelegationToken")
}

func (s *securityService) ExpireDelegationToken(
	ctx context.Context, req *controllerv1.ExpireDelegationTokenRequest,
) (*controllerv1.ExpireDelegationTokenResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ExpireDelegationToken, req, "ExpireDelegationToken")
}

// ListDelegationTokens lists tokens. On request it adds the HMACs of the caller's own tokens.
func (s *securityService) ListDelegationTokens(ctx context.Context, req *controllerv1.ListDelegationTokensRequest) (*controllerv1.ListDelegationTokensResponse, error) {
	resp, err := doAdmin(ctx, s.Deps, controller.ListDelegationTokens, req, "ListDelegationTokens")
	if err != nil || !req.GetOwnHmacs() {
		return resp, err
	}
	resp = proto.CloneOf(resp) // retries may share the response
	resp.Hmacs = make([][]byte, len(resp.GetTokens()))
	for i, t := range resp.GetTokens() {
		if t.GetOwner() == principalOf(req.GetContext()) {
			resp.Hmacs[i] = controller.TokenHMAC(s.TokenSecret, t.GetTokenId())
		}
	}
	return resp, nil
}

func (s *securityService) DenyCertificate(ctx context.Context, req *controllerv1.DenyCertificateRequest) (*controllerv1.DenyCertificateResponse, error) {
	if err := s.checkDenial(ctx, req); err != nil {
		return nil, s.refuse(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	return doAdmin(ctx, s.Deps, controller.DenyCertificate, req, "DenyCertificate")
}

// checkDenial refuses a denial that could not be undone, because it locks out the caller or may stop the quorum.
func (s *securityService) checkDenial(ctx context.Context, req *controllerv1.DenyCertificateRequest) error {
	d, err := fsm.DenialFromRecord(req.GetDenial())
	if err == nil {
		err = principal.CheckDeniable(d.Name)
	}
	if err != nil {
		return err
	}
	list := principal.DenyList{d.Name: access.SuccessorOf(d)}
	if caller, verified := PeerOf(ctx); verified {
		if _, denied := list.Covers(caller); denied {
			return fmt.Errorf("%s covers the certificate of this request; send it with another certificate", d.Name)
		}
	}
	if s.CheckLockout == nil {
		return nil
	}
	return s.CheckLockout(ctx, list)
}

func (s *securityService) AllowCertificate(ctx context.Context, req *controllerv1.AllowCertificateRequest) (*controllerv1.AllowCertificateResponse, error) {
	return doAdmin(ctx, s.Deps, controller.AllowCertificate, req, "AllowCertificate")
}

func (s *securityService) ListDeniedCertificates(
	ctx context.Context, req *controllerv1.ListDeniedCertificatesRequest,
) (*controllerv1.ListDeniedCertificatesResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ListDeniedCertificates, req, "ListDeniedCertificates")
}
