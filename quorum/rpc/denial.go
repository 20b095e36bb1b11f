package rpc

import (
	"context"
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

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

func (s *securityService) ListDeniedCertificates(ctx context.Context, req *controllerv1.ListDeniedCertificatesRequest) (*controllerv1.ListDeniedCertificatesResponse, error) {
	return doAdmin(ctx, s.Deps, controller.ListDeniedCertificates, req, "ListDeniedCertificates")
}
