package growth

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
)

// These versions name topics, and do not need their ids.
const produceVersion, metadataVersion = 12, 9

var smallBatch = mustBatch(1, 100, nil)

func mustBatch(count, valueBytes int, idempotent *recordbatch.Producer) []byte {
	list := make([]recordbatch.Record, count)
	for i := range list {
		list[i] = recordbatch.Record{TimestampMs: time.Now().UnixMilli(), Value: make([]byte, valueBytes)}
	}
	batch, err := recordbatch.Build(list, recordbatch.BuildOptions{Producer: idempotent})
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

// producer writes with acks=all.
// It retries sooner than a client library, so that its pauses do not hide what is measured.
type producer struct {
	ctx   context.Context //nolint:containedctx // the test's
	conns map[int32]*wire.Conn
	// leaders caches the metadata that the broker source has returned.
	leaders map[partition]int32
	source  int32
}

func (c *cluster) newProducer(brokers []localcluster.Node) *producer {
	p := &producer{ctx: c.t.Context(), conns: map[int32]*wire.Conn{}, leaders: map[partition]int32{}}
	for _, b := range brokers {
		conn, err := wire.Dial(p.ctx, b.Addresses[0], wire.Options{ClientID: "growth", Timeout: patience})
		c.check(err)
		p.conns[b.ID], p.source = conn, b.ID
	}
	return p
}

func (p *producer) close() {
	for _, conn := range p.conns {
		_ = conn.Close() // nothing is in flight
	}
}

// produce returns when each of the partitions has acknowledged the batch.
func (p *producer) produce(list []partition, batch []byte) (err error) {
	for began := time.Now(); ; {
		if p.conns[p.leaders[list[0]]] == nil {
			if err := p.findLeaders(list); err != nil {
				return err
			}
		}
		if list, err = p.send(list, batch); err != nil || len(list) == 0 {
			return err
		}
		clear(p.leaders)
		// The pause adds at most 3 % to the result, and keeps the retries from taking the brokers' CPU.
		if waited := time.Since(began); waited > patience || !sleep.For(p.ctx, max(time.Millisecond, waited/33)) {
			return fmt.Errorf("no broker has accepted a record for %s-%d within %s", list[0].topic, list[0].index, waited)
		}
	}
}

func (p *producer) findLeaders(list []partition) error {
	req := &kmsg.MetadataRequest{Version: metadataVersion}
	for i := range list {
		if i == 0 || list[i].topic != list[i-1].topic {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &list[i].topic})
		}
	}
	resp, err := p.conns[p.source].Request(p.ctx, req)
	if err != nil {
		return err
	}
	clear(p.leaders)
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		for _, q := range t.Partitions {
			p.leaders[partition{*t.Topic, q.Partition}] = q.Leader
		}
	}
	return nil
}

// send sends one request to each leader, and returns the partitions that have not acknowledged the batch.
func (p *producer) send(list []partition, batch []byte) (left []partition, _ error) {
	byLeader := map[int32][]partition{}
	for _, to := range list {
		byLeader[p.leaders[to]] = append(byLeader[p.leaders[to]], to)
	}
	for leader, led := range byLeader {
		if conn := p.conns[leader]; conn != nil {
			resp, err := conn.Request(p.ctx, produceRequest(led, batch))
			if err != nil {
				return nil, err
			}
			led = refused(resp.(*kmsg.ProduceResponse))
		}
		left = append(left, led...)
	}
	return left, nil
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

// refused returns the partitions that have an error.
func refused(resp *kmsg.ProduceResponse) (list []partition) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				list = append(list, partition{t.Topic, p.Partition})
			}
		}
	}
	return list
}
