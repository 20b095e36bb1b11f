package client_test

import (
	"fmt"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/rpc/rpctest"
)

// The partitions need two requests. With these names, the promotion needs two batches.
func TestThousandsOfTopicsAreFollowedAndPromoted(t *testing.T) {
	const requests, topics, partitions = 2, 1000, 11
	bubble(t, rpctest.Options{}, func(t *testing.T, q *rpctest.Quorum, c *client.Client) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		q.Lead(0)
		b, name := register(t, c, 1), fmt.Sprintf("%0249d", 0)
		s, err := c.OpenSession(t.Context())
		must(s, err)
		must(nil, s.Send(b.beat(1)))
		must(s.Recv())
		must(c.CreateMirror(t.Context(),
			&controllerv1.CreateMirrorRequest{Mirror: &metadatav1.Mirror{Name: name, SourceClusterId: "kafka", Topics: ".*"}}))
		for _, each := range [requests]int32{partitions, 1} {
			req := &controllerv1.FollowTopicsRequest{BrokerId: 1, BrokerEpoch: b.epoch, Mirror: name, SourceClusterId: "kafka"}
			for i := range topics {
				req.Topics = append(req.Topics,
					&controllerv1.SourceTopic{Name: fmt.Sprintf("%d-%0240d", each, i), NumPartitions: each, ReplicationFactor: -1})
			}
			must(c.FollowTopics(t.Context(), req))
		}
		img := q.Node(0).Image()
		if got, want := img.NumPartitions(), topics*(partitions+1); got != want {
			t.Fatalf("got %d partitions, want %d", got, want)
		}
		promote := &controllerv1.PromoteTopicsRequest{Mirror: name}
		for topic := range img.Topics() {
			promote.Topics = append(promote.Topics, &controllerv1.KnownTopic{Name: topic.Name(), TopicId: topic.ID().Bytes()})
		}
		must(c.PromoteTopics(t.Context(), promote))
		must(c.DeleteMirror(t.Context(), &controllerv1.DeleteMirrorRequest{Name: name})) // no topic follows it
	})
}
