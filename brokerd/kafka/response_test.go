package kafka

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// Each response has about 170 KB when it is encoded, and three times as much before.
func TestUnreadMetadataResponsesStayWithinTheirLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.Limits.AnswerBytesMax = testResponseBudget })
		led := testPartition{replicas: []int32{1, 2}, isr: []int32{1, 2}, leader: 1}
		ts.setImage(withTopic(t, ts.image(), "wide", 9, slices.Repeat([]testPartition{led}, 5000)...))
		before := heapInUse()
		for host := range byte(50) {
			if _, err := ts.pipeFrom(host).Write(wire.FormatRequest(kmsg.NewPtrMetadataRequest(), "stalled", 1)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if held, limit := heapInUse()-before, int64(testResponseBudget/unsentPart); held > 2*limit {
			t.Errorf("50 stalled clients hold %d bytes, the limit is %d", held, limit)
		}
		if resp := ask[*kmsg.MetadataResponse](t, ts, kmsg.NewPtrMetadataRequest(), 0); len(resp.Topics) != 2 {
			t.Errorf("a client that reads got %d topics, want 2", len(resp.Topics))
		}
	})
}
