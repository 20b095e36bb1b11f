package brokerdtest_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// As in Kafka, only socket.request.max.bytes limits a batch besides max.message.bytes.
func TestMaxMessageBytesHoldsAtBothEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("large", 1, 2,
			map[string]*string{"max.message.bytes": new("104857600"), "min.insync.replicas": new("2")})
		c.CreateTopic("closed", 1, 2, map[string]*string{"max.message.bytes": new("0")})
		client := c.Client(kgo.ProducerBatchMaxBytes(100<<20),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordRetries(2))
		const size = 65 << 20
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "large", Value: make([]byte, size)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if got := consume(t, c, "large", 1); len(got[0]) != size {
			t.Fatalf("read %d bytes, want %d", len(got[0]), size)
		}
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "closed"}).FirstErr(); !errors.Is(err,
			kerr.MessageTooLarge) {
			t.Fatalf("with max.message.bytes=0: %v", err)
		}
	})
}
