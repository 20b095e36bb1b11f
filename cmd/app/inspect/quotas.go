package inspect

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Quota is one limit of some clients.
type Quota struct {
	Entity []QuotaPart `json:"entity"`
	Key    string      `json:"key"`
	Value  float64     `json:"value"`
	// Of is Entity as the metadata has it, and Clients is Entity in words.
	Of      fsm.QuotaEntity `json:"-"`
	Clients string          `json:"-"`
}

// QuotaPart is one component of a quota entity. Name is nil for the default entity.
type QuotaPart struct {
	Type string  `json:"type"`
	Name *string `json:"name"`
}

// QuotaOf converts a quota of the metadata.
func QuotaOf(q fsm.Quota) Quota {
	out := Quota{Key: q.Key, Value: q.Value, Of: q.Entity, Clients: q.Entity.String()}
	for _, p := range q.Entity.Proto() {
		out.Entity = append(out.Entity, QuotaPart{Type: p.GetType(), Name: p.Name})
	}
	return out
}

// Quotas asks a broker for all client quotas. It needs DescribeConfigs on the cluster. img may be nil.
func (c *Cluster) Quotas(ctx context.Context, img *fsm.Image) ([]Quota, error) {
	list := []Quota{}
	_, err := c.WithAdminAt(ctx, img, func(ctx context.Context, a *Admin) error {
		resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, a.Kafka)
		if err != nil {
			return err
		}
		if resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
			return exit.Failed("grant it with `skiff acl add --allow-principal PRINCIPAL --operation describe-configs --cluster`",
				"listing the quotas needs DescribeConfigs on the cluster")
		}
		for _, e := range resp.Entries {
			var parts []*metadatav1.QuotaEntity
			for _, p := range e.Entity {
				parts = append(parts, &metadatav1.QuotaEntity{Type: p.Type, Name: p.Name})
			}
			entity, err := fsm.QuotaEntityFromProto(parts)
			if err != nil {
				return err
			}
			for _, v := range e.Values {
				list = append(list, QuotaOf(fsm.Quota{Entity: entity, Key: v.Key, Value: v.Value}))
			}
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	return list, err
}
