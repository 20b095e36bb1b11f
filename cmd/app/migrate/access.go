package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Access is what `skiff apply` gets of the source's ACLs and quotas.
type Access struct {
	// Manifest lacks a kind that the source cannot list, so that --prune does not remove all of it.
	*manifest.Manifest
	// Fences are left out, because they would stop the producers here too.
	Fences map[fsm.ACL]bool
	// Notes say what is left out.
	Notes []string
}

// Access reads ACLs, quotas, or both. It does not use package remote, which needs DescribeCluster (Kafka 2.8).
func (s *Source) Access(ctx context.Context, acls, quotas bool) (Access, error) {
	a, state, scope := Access{Fences: map[fsm.ACL]bool{}}, manifest.NewState(), manifest.Scope{}
	if acls {
		list, err := s.acls(ctx)
		if errors.Is(err, kerr.SecurityDisabled) {
			a.Notes = append(a.Notes, "the source has no authorizer, so the ACLs here stay as they are")
		} else if scope.Kinds = append(scope.Kinds, manifest.ACLs); err != nil {
			return a, fmt.Errorf("read the ACLs of the source: %w", err)
		}
		slices.SortFunc(list, manifest.CompareACLs)
		for _, acl := range list {
			if IsFence(acl) {
				a.Fences[acl], a.Notes = true, append(a.Notes, fmt.Sprintf("left out the ACL %q: it has the form of a fence", acl))
			} else {
				state.ACLs[acl] = true
			}
		}
	}
	if quotas {
		omitted, err := s.readQuotas(ctx, state.Quotas)
		if a.Notes = append(a.Notes, omitted...); errors.Is(err, kerr.UnsupportedVersion) {
			a.Notes = append(a.Notes, "the source cannot list its quotas before Kafka 2.6; set them with `skiff quota set`")
		} else if scope.Kinds = append(scope.Kinds, manifest.Quotas); err != nil {
			return a, fmt.Errorf("read the quotas of the source: %w", err)
		}
	}
	a.Manifest = state.Export(scope, nil)
	for _, text := range a.Omitted {
		a.Notes = append(a.Notes, "left out "+text)
	}
	return a, nil
}

// readQuotas fills quotas, and returns a note for each entity that Skiff cannot have.
func (s *Source) readQuotas(
	ctx context.Context, quotas map[fsm.QuotaEntity]map[string]float64,
) (notes []string, _ error) {
	answer, err := s.Request(ctx, source.AnyBroker, &kmsg.DescribeClientQuotasRequest{Version: 1})
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.DescribeClientQuotasResponse)
	for _, e := range resp.Entries {
		var parts []*metadatav1.QuotaEntity
		for _, p := range e.Entity {
			parts = append(parts, &metadatav1.QuotaEntity{Type: p.Type, Name: p.Name})
		}
		limits := map[string]float64{}
		for _, v := range e.Values {
			limits[v.Key] = v.Value
		}
		if entity, err := fsm.QuotaEntityFromProto(parts); err != nil {
			notes = append(notes, fmt.Sprintf("left out a quota: %v", err))
		} else if len(limits) > 0 {
			quotas[entity] = limits
		}
	}
	return notes, kerr.ErrorForCode(resp.ErrorCode)
}
