package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func (ts *testServer) setConfig(t *testing.T, r fsm.ConfigResource, key, value string) {
	ts.setImage(fold(t, ts.image(), []*metadatav1.Record{{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
		ResourceType: r.Type, ResourceName: r.Name, Key: key, Value: &value,
	}}}}))
}

// The expected values and synonyms are those of Kafka 4.4.
func TestDescribeConfigsOfGroupsAndUnlistedKeys(t *testing.T) {
	const session = "consumer.session.timeout.ms"
	ts := newTestServer(t, func(c *Config) { c.Static = topicconfig.Static{"group." + session: "46000"}.On(1) })
	ts.setConfig(t, fsm.GroupResource("g"), session, "50000")
	ts.setConfig(t, fsm.BrokerResource("1"), topicconfig.LeaderThrottledRate, "7")
	const inherited = " STATIC_BROKER_CONFIG:group." + session + "=46000 DEFAULT_CONFIG:group." + session + "=45000"
	for _, row := range []struct {
		resource  fsm.ConfigResource
		key, want string
	}{
		{fsm.GroupResource("g"), session, "50000 GROUP_CONFIG:" + session + "=50000" + inherited},
		{fsm.GroupResource("other"), session, "46000" + inherited},
		{fsm.BrokerResource("1"), topicconfig.LeaderThrottledRate, "7 DYNAMIC_BROKER_CONFIG:leader.replication.throttled.rate=7"},
		{fsm.BrokerResource("1"), topicconfig.FollowerThrottledRate, ""},
		{fsm.TopicResource("foo"), topicconfig.InternalSegmentBytes, ""},
	} {
		req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceType(row.resource.Type), ResourceName: row.resource.Name, ConfigNames: []string{row.key}},
		}}
		r, got := ask[*kmsg.DescribeConfigsResponse](t, ts, req, 4).Resources[0], ""
		for _, c := range r.Configs {
			got += *c.Value
			for _, s := range c.ConfigSynonyms {
				got += fmt.Sprintf(" %s:%s=%s", s.Source, s.Name, *s.Value)
			}
		}
		if r.ErrorCode != 0 || got != row.want {
			t.Errorf("%+v: error %d, %q", row, r.ErrorCode, got)
		}
	}
}
