// Package viabroker translates the quorum's requests to Kafka's, for operators who have a password but no certificate.
package viabroker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Client has methods of the quorum's client, and sends them to a broker. Its responses have only the result of each
// item, in any order. Kafka can validate only the requests whose comment says so. Never send another one as a dry run.
type Client struct{ Kafka *kgo.Client }

// itemError converts the error of one item in a Kafka response. It returns nil for code 0.
func itemError(code int16, message *string) *controllerv1.Error {
	if code == 0 {
		return nil
	}
	text := ""
	if message != nil {
		text = *message
	}
	return &controllerv1.Error{
		Code: controllerv1.ErrorCode(code), Message: advice.KafkaMessage(kerr.ErrorForCode(code), text),
	}
}

// AlterConfigs sends Kafka's IncrementalAlterConfigs, which can validate. The resources stay in one request, so that
// they change together. franz-go would send those of brokers separately.
func (b Client) AlterConfigs(
	ctx context.Context, in *controllerv1.AlterConfigsRequest,
) (*controllerv1.AlterConfigsResponse, error) {
	req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: in.GetValidateOnly()}
	for _, r := range in.GetResources() {
		resource := kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceType(r.GetType()), ResourceName: r.GetName(),
		}
		for _, c := range r.GetChanges() {
			resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
				Name: c.GetKey(), Op: kmsg.IncrementalAlterConfigOp(c.GetOperation() - 1), Value: c.Value,
			})
		}
		req.Resources = append(req.Resources, resource)
	}
	var to kmsg.Requestor = b.Kafka
	if len(req.Resources) > 1 {
		cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, b.Kafka)
		if err != nil {
			return nil, err
		}
		to = b.Kafka.Broker(int(cluster.ControllerID)) // a live broker
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.AlterConfigsResponse{}
	for _, r := range resp.Resources {
		out.Resources = append(out.Resources, &controllerv1.AlterConfigsResult{
			Type: int32(r.ResourceType), Name: r.ResourceName, Error: itemError(r.ErrorCode, r.ErrorMessage),
		})
	}
	return out, nil
}

// AlterClientQuotas sends Kafka's AlterClientQuotas, which can validate.
func (b Client) AlterClientQuotas(
	ctx context.Context, in *controllerv1.AlterClientQuotasRequest,
) (*controllerv1.AlterClientQuotasResponse, error) {
	req := &kmsg.AlterClientQuotasRequest{ValidateOnly: in.GetValidateOnly()}
	for _, e := range in.GetEntries() {
		var entry kmsg.AlterClientQuotasRequestEntry
		for _, p := range e.GetEntity() {
			entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: p.GetType(), Name: p.Name})
		}
		for _, c := range e.GetChanges() {
			entry.Ops = append(entry.Ops,
				kmsg.AlterClientQuotasRequestEntryOp{Key: c.GetKey(), Value: c.GetValue(), Remove: c.Value == nil})
		}
		req.Entries = append(req.Entries, entry)
	}
	resp, err := req.RequestWith(ctx, b.Kafka)
	if err != nil {
		return nil, err
	}
	out := &controllerv1.AlterClientQuotasResponse{}
	for _, e := range resp.Entries {
		result := &controllerv1.AlterQuotasResult{Error: itemError(e.ErrorCode, e.ErrorMessage)}
		for _, p := range e.Entity {
			result.Entity = append(result.Entity, &metadatav1.QuotaEntity{Type: p.Type, Name: p.Name})
		}
		out.Entries = append(out.Entries, result)
	}
	return out, nil
}
