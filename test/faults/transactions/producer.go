package transactions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/skiffmq/skiff/internal/sleep"
)

// producer is a transactional franz-go client that is replaced after errors. One goroutine uses it.
type producer struct {
	*Workload
	random  *rand.Rand
	version Version
	// name is the client id. The transactional id also has the number of ids that were abandoned.
	name      string
	abandoned int

	// client is nil after close.
	client *kgo.Client
	// id and epoch are those of the last transaction, and began is its start.
	id    int64
	epoch int16
	began time.Time
}

// newProducer returns the n-th producer of the workload. Versions alternate.
func (w *Workload) newProducer(role string, n int) *producer {
	w.producers++
	return &producer{
		Workload: w, random: rand.New(rand.NewPCG(w.options.Seed, w.producers)),
		version: w.options.Versions[n%len(w.options.Versions)],
		name:    fmt.Sprintf("%s%s-%s%d", clientPrefix, w.options.Name, role, n),
	}
}

func (p *producer) transactionalID() string { return fmt.Sprintf("%s-%d", p.name, p.abandoned) }

func (p *producer) oneIn(n int) bool { return p.random.IntN(n) == 0 }

// rest waits for a random time, on average for d.
func (p *producer) rest(ctx context.Context, d time.Duration) {
	sleep.For(ctx, time.Duration(p.random.Int64N(int64(2*d))))
}

// requests returns the request versions that make franz-go use a protocol version.
func (v Version) requests() *kversion.Versions {
	versions := kversion.Stable()
	if v == TV1 {
		for key, first := range firstTV2 {
			versions.SetMaxKeyVersion(key.Int16(), first-1)
		}
	}
	return versions
}

// connect makes sure that there is a client with a producer epoch. A new client aborts what the last one has left open.
func (p *producer) connect(ctx context.Context) (err error) {
	if p.client == nil {
		p.client = p.newClient(
			kgo.ClientID(p.name), kgo.TransactionalID(p.transactionalID()),
			kgo.TransactionTimeout(transactionTimeout), kgo.MaxVersions(p.version.requests()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProduceRequestTimeout(transactionTimeout),
		)
	}
	p.id, p.epoch, err = p.client.ProducerID(ctx)
	return err
}

func (p *producer) close() {
	if p.client != nil {
		p.client.Close()
		p.client = nil
	}
}

func (p *producer) begin(ctx context.Context) error {
	if err := p.connect(ctx); err != nil {
		return err
	}
	p.began = time.Now()
	return p.client.BeginTransaction()
}

// recover ends a failed transaction. The client stays only if it gets a new epoch by itself (KIP-360, KIP-890).
func (p *producer) recover(ctx context.Context) {
	if p.client == nil {
		return
	}
	id, epoch := p.id, p.epoch
	if ctx.Err() != nil || p.oneIn(2) || p.client.AbortBufferedRecords(ctx) != nil ||
		p.client.EndTransaction(ctx, kgo.TryAbort) != nil ||
		p.connect(ctx) != nil || p.id == id && p.epoch == epoch {
		p.close()
	}
}

// linger keeps the transaction open for a moment, and lets late requests arrive.
func (p *producer) linger(ctx context.Context) {
	p.options.Proxy.deliver(ctx, p.name, p.id, p.began)
	p.rest(ctx, p.options.Pause/4)
}

// produce sends records, and returns the acknowledged offset of each, or noOffset.
func (p *producer) produce(ctx context.Context, batch []*kgo.Record) ([]int64, error) {
	type result struct {
		index  int
		offset int64
		err    error
	}
	// ProduceSync would wait for a request in flight beyond the end of ctx.
	results, offsets := make(chan result, len(batch)), make([]int64, len(batch))
	for i, r := range batch {
		offsets[i] = noOffset
		p.client.Produce(ctx, r, func(r *kgo.Record, err error) { results <- result{i, r.Offset, err} })
	}
	var failed error
	for range batch {
		select {
		case r := <-results:
			if failed = errors.Join(failed, r.err); r.err == nil {
				offsets[r.index] = r.offset
			}
		case <-ctx.Done():
			return offsets, ctx.Err()
		}
	}
	return offsets, failed
}

// member identifies the committer of offsets. Outside a group it has no id, and the generation -1.
type member struct {
	group, id  string
	generation int32
}

// addOffsets adds offsets of the plain topic to the transaction. It uses plain requests, because franz-go offers this
// only in a GroupTransactSession. That holds mutexes while it waits, which stops the clock of a synctest bubble.
func (p *producer) addOffsets(ctx context.Context, m member, offsets map[int32]int64) error {
	if p.version == TV1 {
		add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.transactionalID(), ProducerID: p.id, ProducerEpoch: p.epoch, Group: m.group}
		err := retry(ctx, func() error {
			resp, err := add.RequestWith(ctx, p.client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
		if err != nil {
			return err
		}
	}
	topic := kmsg.TxnOffsetCommitRequestTopic{Topic: p.nameOf(Plain), TopicID: p.topicIDs[Plain]}
	for partition, offset := range offsets {
		topic.Partitions = append(topic.Partitions,
			kmsg.TxnOffsetCommitRequestTopicPartition{Partition: partition, Offset: offset, LeaderEpoch: -1})
	}
	commit := &kmsg.TxnOffsetCommitRequest{
		TransactionalID: p.transactionalID(), ProducerID: p.id, ProducerEpoch: p.epoch,
		Group: m.group, MemberID: m.id, Generation: m.generation, Topics: []kmsg.TxnOffsetCommitRequestTopic{topic},
	}
	return retry(ctx, func() error {
		resp, err := commit.RequestWith(ctx, p.client)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, partition := range t.Partitions {
				err = errors.Join(err, kerr.ErrorForCode(partition.ErrorCode))
			}
		}
		return err
	})
}

// retry repeats a request until it succeeds, a broker refuses it for good, or ctx is done.
func retry(ctx context.Context, request func() error) error {
	for {
		err := request()
		refusal, refused := errors.AsType[*kerr.Error](err)
		if err == nil || refused && !refusal.Retriable && refusal != kerr.ConcurrentTransactions || !sleep.For(ctx, backoff) {
			return err
		}
	}
}
