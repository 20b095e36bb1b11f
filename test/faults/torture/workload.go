package torture

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness/records"
)

// Size of the workload.
const (
	producers  = 4
	consumers  = 2
	inFlight   = 256
	valueBytes = 64
)

// racks are assigned to the brokers round-robin. Every consumer reads from the replica in its own (KIP-392).
var racks = []string{"a", "b", "c"}

// codecs are assigned to the producers round-robin.
var codecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(), kgo.SnappyCompression()}

// workload holds the producers and consumers.
type workload struct {
	partitions int
	producers  []*records.Producer
	tails      []*records.Tail

	running sync.WaitGroup
	// mu guards errs.
	mu   sync.Mutex
	errs []error
}

// newWorkload creates the producers and consumers. perSecond is the total record rate of all producers.
func newWorkload(seeds []string, topic string, partitions, perSecond int, login ...kgo.Opt) (*workload, error) {
	w := &workload{partitions: partitions}
	for i := range producers {
		p, err := records.NewProducer(records.ProducerOptions{
			Seeds: seeds, Topic: topic, Producer: uint32(i), InFlight: inFlight,
			PerSecond: perSecond / producers, ValueBytes: valueBytes,
			Client: append([]kgo.Opt{kgo.ProducerBatchCompression(codecs[i%len(codecs)])}, login...),
		})
		if err != nil {
			return nil, err
		}
		w.producers = append(w.producers, p)
	}
	for i := range consumers {
		tail, err := records.NewTail(seeds, topic, append([]kgo.Opt{kgo.Rack(racks[i])}, login...)...)
		if err != nil {
			return nil, err
		}
		w.tails = append(w.tails, tail)
	}
	return w, nil
}

// start runs the clients until work is done. Producers stop sending new records when sending is done.
func (w *workload) start(sending, work context.Context) {
	for _, p := range w.producers {
		w.running.Go(func() {
			if err := p.Run(sending, work); err != nil {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.errs = append(w.errs, err)
			}
		})
	}
	for _, t := range w.tails {
		go t.Run(work)
	}
}

// drained waits until all producers have finished, and returns their errors.
func (w *workload) drained() error {
	w.running.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(w.errs...)
}

func (w *workload) close() {
	for _, p := range w.producers {
		p.Close()
	}
	for _, t := range w.tails {
		t.Close()
	}
}

// reached counts what was acknowledged in each partition.
func (w *workload) reached() map[int32]int {
	sum := map[int32]int{}
	for _, p := range w.producers {
		for partition, n := range p.Reached() {
			sum[partition] += n
		}
	}
	return sum
}

// awaitProgress waits until every partition has acknowledged more records.
func (w *workload) awaitProgress(ctx context.Context) error {
	before := w.reached()
	return await(ctx, "every partition accepts records again", func(context.Context) error {
		now := w.reached()
		for partition := range int32(w.partitions) {
			if now[partition] <= before[partition] {
				return fmt.Errorf("partition %d has acknowledged %d records and no more", partition, now[partition])
			}
		}
		return nil
	})
}

// awaitAcked waits until the given number of records were acknowledged.
func (w *workload) awaitAcked(ctx context.Context, least int) error {
	return await(ctx, fmt.Sprintf("%d records are acknowledged", least), func(context.Context) error {
		sum := 0
		for _, n := range w.reached() {
			sum += n
		}
		if sum < least {
			return fmt.Errorf("%d are", sum)
		}
		return nil
	})
}

// awaitRead waits until every consumer has received the given number of records.
func (w *workload) awaitRead(ctx context.Context, records int) error {
	return await(ctx, "every consumer has read all records", func(context.Context) error {
		for i, t := range w.tails {
			if n := t.Count(); n < records {
				return fmt.Errorf("consumer %d has read %d records of %d", i, n, records)
			}
		}
		return nil
	})
}

// acked is everything that was acknowledged.
func (w *workload) acked() []records.Acked {
	var all []records.Acked
	for _, p := range w.producers {
		all = append(all, p.Acked()...)
	}
	return all
}

// sent is the number of records that were sent.
func (w *workload) sent() uint64 {
	var sum uint64
	for _, p := range w.producers {
		sum += p.Sent()
	}
	return sum
}
