package kafka

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ListConfigResources, key 74, versions 0 to 1: lists the resources that have configs (KIP-1142), which in Skiff are
// topics, brokers, and the groups with a config of their own. An empty type list means all types. Version 0 covers only
// client metrics, so its result is empty.
var listConfigResourcesAPI = api{
	key:        74,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	listing:    true,
	guard:      guardCluster(authorizer.DescribeConfigs, denyListConfigResources),
	handle:     handled((*Server).listConfigResources),
}

func (s *Server) listConfigResources(_ context.Context, c *call, req *kmsg.ListConfigResourcesRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.ListConfigResourcesResponse](req)
	resp.ConfigResources = []kmsg.ListConfigResourcesResponseConfigResource{}
	if req.Version == 0 {
		return resp, nil
	}
	types := map[kmsg.ConfigResourceType]bool{}
	for _, t := range req.ResourceTypes {
		types[kmsg.ConfigResourceType(t)] = true
		if !hasConfigs(kmsg.ConfigResourceType(t)) {
			resp.ErrorCode = kerr.UnsupportedVersion.Code
			return resp, nil
		}
	}
	all := len(types) == 0
	img := s.config.Image()
	if all || types[kmsg.ConfigResourceTypeGroupConfig] {
		for id := range img.ConfiguredGroups() {
			resp.ConfigResources = append(resp.ConfigResources, configResource(kmsg.ConfigResourceTypeGroupConfig, id))
		}
	}
	if all || types[kmsg.ConfigResourceTypeBroker] {
		resp.ConfigResources = append(resp.ConfigResources, configuredBrokers(img, c.listener)...)
	}
	if all || types[kmsg.ConfigResourceTypeTopic] {
		for t := range img.Topics() {
			resp.ConfigResources = append(resp.ConfigResources, configResource(kmsg.ConfigResourceTypeTopic, t.Name()))
		}
	}
	return resp, nil
}

// hasConfigs reports whether t is one of Kafka's config resource types.
func hasConfigs(t kmsg.ConfigResourceType) bool {
	switch t {
	case kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		return true
	}
	return false
}

// configuredBrokers lists the brokers that clients of a listener can reach.
func configuredBrokers(img *fsm.Image, listener string) []kmsg.ListConfigResourcesResponseConfigResource {
	var list []kmsg.ListConfigResourcesResponseConfigResource
	for b := range offeredBrokers(img, listener) {
		list = append(list, configResource(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(b.ID))))
	}
	return list
}

func configResource(t kmsg.ConfigResourceType, name string) kmsg.ListConfigResourcesResponseConfigResource {
	r := kmsg.NewListConfigResourcesResponseConfigResource()
	r.Type, r.Name = int8(t), name
	return r
}

func denyListConfigResources(_ *kmsg.ListConfigResourcesRequest, resp *kmsg.ListConfigResourcesResponse) {
	resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
}
