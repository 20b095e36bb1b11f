package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeClientQuotas, key 48, versions 0 and 1: returns the quotas that match a filter (KIP-546), from this broker's
// image.
var describeClientQuotasAPI = api{
	key:        48,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	listing:    true,
	guard:      guardCluster(authorizer.DescribeConfigs, denyDescribeClientQuotas),
	handle:     handled((*Server).describeClientQuotas),
}

// Match types on the wire.
const (
	matchExact     = kmsg.QuotasMatchType(0)
	matchDefault   = kmsg.QuotasMatchType(1)
	matchSpecified = kmsg.QuotasMatchType(2)
)

func (s *Server) describeClientQuotas(_ context.Context, _ *call, req *kmsg.DescribeClientQuotasRequest) (kmsg.Response, error) {
	img := s.config.Image()
	resp := newResponse[*kmsg.DescribeClientQuotasResponse](req)
	filter, refused, message := quotaFilterOf(req)
	if refused != nil {
		resp.ErrorCode, resp.ErrorMessage = refused.Code, messageOf(message)
		return resp, nil
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	resp.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty string, not null
	var last fsm.QuotaEntity
	for q := range img.Quotas() { // sorted by entity
		if !filter.matches(q.Entity) {
			continue
		}
		if len(resp.Entries) == 0 || q.Entity != last {
			resp.Entries, last = append(resp.Entries, describedEntity(q.Entity)), q.Entity
		}
		v := kmsg.NewDescribeClientQuotasResponseEntryValue()
		v.Key, v.Value = q.Key, q.Value
		entry := &resp.Entries[len(resp.Entries)-1]
		entry.Values = append(entry.Values, v)
	}
	return resp, nil
}

func describedEntity(e fsm.QuotaEntity) kmsg.DescribeClientQuotasResponseEntry {
	entry := kmsg.NewDescribeClientQuotasResponseEntry()
	for _, part := range e.Proto() {
		m := kmsg.NewDescribeClientQuotasResponseEntryEntity()
		m.Type, m.Name = part.GetType(), part.Name
		entry.Entity = append(entry.Entity, m)
	}
	return entry
}

// quotaFilter holds the filter components, by entity type.
type quotaFilter struct {
	components map[string]kmsg.DescribeClientQuotasRequestComponent
	strict     bool
}

// quotaFilterOf validates the filter with the rules of Kafka's ClientQuotasImage.
func quotaFilterOf(req *kmsg.DescribeClientQuotasRequest) (f quotaFilter, refused *kerr.Error, message string) {
	f = quotaFilter{components: map[string]kmsg.DescribeClientQuotasRequestComponent{}, strict: req.Strict}
	for _, c := range req.Components {
		if _, twice := f.components[c.EntityType]; twice {
			return f, kerr.InvalidRequest, fmt.Sprintf("entity type %.60q occurs twice in the filter", c.EntityType)
		}
		switch c.EntityType {
		case "user", "client-id", "ip":
		case "":
			return f, kerr.InvalidRequest, "an entity type is empty"
		default:
			return f, kerr.UnsupportedVersion, fmt.Sprintf("entity type %.60q is unknown", c.EntityType)
		}
		switch {
		case c.MatchType < matchExact || c.MatchType > matchSpecified:
			return f, kerr.InvalidRequest, fmt.Sprintf("match type %d is unknown", c.MatchType)
		case (c.MatchType == matchExact) != (c.Match != nil):
			return f, kerr.InvalidRequest, "an exact match requires a name, and other match types must not have one"
		}
		f.components[c.EntityType] = c
	}
	_, ip := f.components["ip"]
	if ip && len(f.components) > 1 {
		return f, kerr.InvalidRequest, "ip cannot be combined with user or client-id"
	}
	return f, nil, ""
}

// matches reports whether the entity satisfies every component. A strict filter also rejects entities with additional
// types.
func (f quotaFilter) matches(e fsm.QuotaEntity) bool {
	found := 0
	for _, part := range e.Proto() {
		c, asked := f.components[part.GetType()]
		switch {
		case !asked && f.strict:
			return false
		case !asked:
			continue
		case c.MatchType == matchExact && (part.Name == nil || part.GetName() != *c.Match):
			return false
		case c.MatchType == matchDefault && part.Name != nil:
			return false
		}
		found++
	}
	return found == len(f.components)
}

func denyDescribeClientQuotas(_ *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse) {
	resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
}
