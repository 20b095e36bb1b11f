package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// AlterClientQuotas, key 49, versions 0 and 1: sets and removes quotas (KIP-546). The request is forwarded to the
// active controller, and each entity succeeds or fails separately.
var alterClientQuotasAPI = api{
	key:        49,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	alters:     true,
	guard:      guardCluster(authorizer.AlterConfigs, denyAlterClientQuotas),
	handle:     handled((*Server).alterClientQuotas),
}

func (s *Server) alterClientQuotas(ctx context.Context, c *call, req *kmsg.AlterClientQuotasRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.AlterClientQuotasResponse](req)
	resp.Entries = []kmsg.AlterClientQuotasResponseEntry{}
	if len(req.Entries) == 0 {
		return resp, nil
	}
	ask := &controllerv1.AlterClientQuotasRequest{Context: c.requestContext("AlterClientQuotas", adminTimeoutDefault), ValidateOnly: req.ValidateOnly}
	for _, e := range req.Entries {
		ask.Entries = append(ask.Entries, alterQuotas(e))
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	altered, err := s.config.Controller.AlterClientQuotas(ctx, ask)
	if err != nil {
		code := s.code(err)
		for _, e := range ask.GetEntries() {
			resp.Entries = append(resp.Entries, quotasAltered(e.GetEntity(), code, clientMessage(err)))
		}
		return resp, nil
	}
	if !req.ValidateOnly {
		s.awaitMetadata(ctx, altered.GetMetadataOffset())
	}
	for _, e := range altered.GetEntries() {
		code, message := itemCode(e.GetError())
		resp.Entries = append(resp.Entries, quotasAltered(e.GetEntity(), code, message))
	}
	return resp, nil
}

// alterQuotas converts one requested entity to the controller's format.
func alterQuotas(e kmsg.AlterClientQuotasRequestEntry) *controllerv1.AlterQuotas {
	out := &controllerv1.AlterQuotas{}
	for _, part := range e.Entity {
		out.Entity = append(out.Entity, &metadatav1.QuotaEntity{Type: part.Type, Name: part.Name})
	}
	for _, op := range e.Ops {
		change := &controllerv1.QuotaChange{Key: op.Key}
		if !op.Remove {
			change.Value = proto.Float64(op.Value)
		}
		out.Changes = append(out.Changes, change)
	}
	return out
}

// quotasAltered returns the response entry for one entity.
func quotasAltered(entity []*metadatav1.QuotaEntity, code int16, message string) kmsg.AlterClientQuotasResponseEntry {
	m := kmsg.NewAlterClientQuotasResponseEntry()
	m.ErrorCode, m.ErrorMessage = code, messageOf(message)
	for _, part := range entity {
		p := kmsg.NewAlterClientQuotasResponseEntryEntity()
		p.Type, p.Name = part.GetType(), part.Name
		m.Entity = append(m.Entity, p)
	}
	return m
}

func denyAlterClientQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	for _, e := range req.Entries {
		resp.Entries = append(resp.Entries,
			quotasAltered(alterQuotas(e).GetEntity(), kerr.ClusterAuthorizationFailed.Code, notAuthorized))
	}
}
