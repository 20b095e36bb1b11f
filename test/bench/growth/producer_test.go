package growth

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
)

// produceVersion is the last version of Produce that names topics.
const produceVersion = 12

var smallBatch = mustBatch(1, 100)

func mustBatch(count, valueBytes int) []byte {
	list := make([]recordbatch.Record, count)
	for i := range list {
		list[i] = recordbatch.Record{TimestampMs: time.Now().UnixMilli(), Value: make([]byte, valueBytes)}
	}
	batch, err := recordbatch.Build(list, recordbatch.BuildOptions{})
	if err != nil {
		panic(err)
	}
	return batch
}

type partition struct {
	topic string
	index int32
}

func partitionsOf(topic string, n int32) (list []partition) {
	for i := range n {
		list = append(list, partition{topic, i})
	}
	return list
}

// producer writes with acks=all. It finds a leader by trying each broker, because Metadata requests for thousands of
// partitions would cost more than what is measured.
type producer struct {
	ctx   context.Context //nolint:containedctx // the test's
	conns []*wire.Conn
	// next is the connection that is tried first.
	next int
}

func (c *cluster) newProducer(brokers []localcluster.Node) *producer {
	p := &producer{ctx: c.t.Context()}
	for _, b := range brokers {
		conn, err := wire.Dial(p.ctx, b.Addresses[0], wire.Options{ClientID: "growth", Timeout: patience})
		c.check(err)
		p.conns = append(p.conns, conn)
	}
	return p
}

func (p *producer) close() {
	for _, conn := range p.conns {
		_ = conn.Close() // nothing is in flight
	}
}

// produce returns when each of the partitions has acknowledged the batch.
func (p *producer) produce(list []partition, batch []byte) error {
	for began := time.Now(); ; {
		var refusal error
		for range p.conns {
			resp, err := p.conns[p.next].Request(p.ctx, produceRequest(list, batch))
			if err != nil {
				return err
			}
			if list, refusal = refused(resp.(*kmsg.ProduceResponse)); len(list) == 0 {
				return nil
			}
			p.next = (p.next + 1) % len(p.conns)
		}
		// The pause adds at most 2 % to the result, and keeps the retries from taking the brokers' CPU.
		if waited := time.Since(began); waited > patience || !sleep.For(p.ctx, max(time.Millisecond, waited/50)) {
			return errors.Join(fmt.Errorf("produce to %s-%d: %w", list[0].topic, list[0].index, refusal), p.ctx.Err())
		}
	}
}

func produceRequest(list []partition, batch []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = produceVersion, -1, int32(patience.Milliseconds())
	for i, p := range list {
		if i == 0 || p.topic != list[i-1].topic {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: p.topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.index, Records: batch})
	}
	return req
}

// refused returns the partitions that have an error, and the last error.
func refused(resp *kmsg.ProduceResponse) (list []partition, err error) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				list, err = append(list, partition{t.Topic, p.Partition}), kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return list, err
}
