package transactions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/sleep"
)

// Sizes and times of the workload.
const (
	writers = 6
	copiers = 2
	// partitions of each topic are few, so that consecutive transactions meet in them.
	partitions = 3
	// transactionTimeout is about as long as a failover, so that some transactions survive one and others do not.
	transactionTimeout = 5 * time.Second
	backoff            = 20 * time.Millisecond
	pollInterval       = 100 * time.Millisecond
	// patience limits each wait for a healthy cluster.
	patience = time.Minute
)

// compaction makes a topic roll, compact and drop its markers within seconds.
var compaction = map[string]string{
	"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "500",
}

// Options configures a Workload.
type Options struct {
	// Name starts the names of topics and groups. Workloads on one cluster need different names.
	Name string
	// Seed of the clients' choices. It does not repeat their timing.
	Seed uint64
	// Seeds are the bootstrap servers, as host:port.
	Seeds []string
	// Dial connects the clients. Its connections must pass through Proxy.
	Dial  Dial
	Proxy *Proxy
	// Versions are assigned to the producers round-robin.
	Versions []Version
	// Replicas is the replication factor. The internal topics must have the same.
	Replicas int16
	// Durable sets flush.messages=1 on all topics.
	Durable bool
	// Racks, if not empty, are those of the brokers. The readers then take turns in them (KIP-392).
	Racks []string
	// Pause is the average idle time of a producer in each transaction. It sets the load.
	Pause time.Duration
}

// Workload is the clients of one run.
type Workload struct {
	options Options
	admin   *kgo.Client
	// topicIDs and producers are constant after Start.
	topicIDs  map[Topic][16]byte
	producers uint64
	// clock orders commits and reads. Virtual time would give many of them the same instant.
	clock atomic.Int64
	// readers counts the clients that rack has placed.
	readers atomic.Uint64

	writers []*writer
	reader  *reader
	rereads []*View
	// writing runs the writers and the rereader, and reading runs the reader and the copiers.
	writing, reading crew

	// mu guards counts.
	mu     sync.Mutex
	counts map[string]int
}

// crew is a set of goroutines that are stopped together.
type crew struct {
	sync.WaitGroup
	cancel context.CancelFunc
}

func (c *crew) stop() {
	if c.cancel != nil {
		c.cancel()
	}
	c.Wait()
}

// Start creates the topics and starts the clients. They run until Finish or Close.
func Start(ctx context.Context, o Options) (*Workload, error) {
	w, err := newWorkload(ctx, o)
	if err != nil {
		return nil, err
	}
	var writing, reading context.Context
	writing, w.writing.cancel = context.WithCancel(ctx)
	reading, w.reading.cancel = context.WithCancel(ctx)
	for n := range writers {
		writer := &writer{producer: w.newProducer("writer", n+1), number: uint32(n + 1)}
		w.writers = append(w.writers, writer)
		w.writing.Go(func() { writer.run(writing) })
	}
	w.writing.Go(func() { w.rereads = w.reread(writing) })
	for n := range copiers {
		c := copier{w.newProducer("copier", n+1)}
		w.reading.Go(func() { c.run(reading) })
	}
	w.reading.Go(func() { w.follow(reading, w.reader, kgo.NewOffset().AtStart()) })
	return w, nil
}

// newWorkload creates the topics, and starts no client.
func newWorkload(ctx context.Context, o Options) (*Workload, error) {
	w := &Workload{options: o, topicIDs: map[Topic][16]byte{}, reader: newReader("the reader"), counts: map[string]int{}}
	w.admin = w.newClient()
	if err := w.createTopics(ctx); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// Close stops the clients.
func (w *Workload) Close() {
	w.writing.stop()
	w.reading.stop()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	w.options.Proxy.calm(ctx)
	w.admin.Close()
}

// newClient returns a client that retries quickly.
func (w *Workload) newClient(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(w.options.Seeds...), kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF(),
		kgo.MetadataMinAge(pollInterval), kgo.RequestTimeoutOverhead(2 * time.Second), kgo.RetryTimeout(transactionTimeout),
		kgo.RetryBackoffFn(func(tries int) time.Duration { return backoff << min(tries-1, 4) }),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			conn, err := w.options.Dial(ctx, address)
			if err != nil {
				sleep.For(ctx, backoff) // franz-go repeats AddPartitionsToTxn to a dead broker without a pause
			}
			return conn, err
		}),
	}, options...)...)
	if err != nil {
		panic(err) // only invalid options cause it
	}
	return client
}

// nameOf returns the name of a topic in the cluster.
func (w *Workload) nameOf(t Topic) string {
	if strings.HasPrefix(string(t), "__") {
		return string(t)
	}
	return w.options.Name + "-" + string(t)
}

// createTopics creates the topics of the workload and of both coordinators, and sets their configs.
func (w *Workload) createTopics(ctx context.Context) error {
	admin := kadm.NewClient(w.admin)
	for _, t := range []Topic{Plain, Compacted, Copy} {
		created, err := admin.CreateTopic(ctx, partitions, w.options.Replicas, nil, w.nameOf(t))
		if err != nil {
			return fmt.Errorf("create topic %s: %w", w.nameOf(t), err)
		}
		w.topicIDs[t] = created.ID
	}
	return await(ctx, patience, "configure the topics", func(ctx context.Context) error {
		err := errors.Join(admin.FindGroupCoordinators(ctx, "any").Error(), admin.FindTxnCoordinators(ctx, "any").Error())
		for _, t := range []Topic{Plain, Compacted, Copy, offsetsTopic, stateTopic} {
			err = errors.Join(err, w.configure(ctx, t))
		}
		return err
	})
}

func (w *Workload) configure(ctx context.Context, t Topic) error {
	configs := map[string]string{"min.insync.replicas": fmt.Sprint(min(w.options.Replicas, 2))}
	if t != Plain && t != Copy {
		maps.Copy(configs, compaction)
	}
	if w.options.Durable {
		configs["flush.messages"] = "1"
	}
	var changes []kadm.AlterConfig
	for name, value := range configs {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	altered, err := kadm.NewClient(w.admin).AlterTopicConfigs(ctx, changes, w.nameOf(t))
	for _, a := range altered {
		err = errors.Join(err, a.Err)
	}
	return err
}

func (w *Workload) count(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[what]++
}

// countError counts the error of a client by its Kafka code. No error is an anomaly, but the counts explain a slow run.
func (w *Workload) countError(err error) {
	if refusal, ok := errors.AsType[*kerr.Error](err); ok {
		w.count("error " + refusal.Message)
	} else if err != nil && !errors.Is(err, context.Canceled) {
		w.count("error without a code")
	}
}

// Counts returns how often each outcome, error and disturbance has happened so far.
func (w *Workload) Counts() map[string]int {
	counts := w.options.Proxy.Counts()
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(counts, w.counts)
	return counts
}

// AwaitProgress waits until writers of every version have committed again.
func (w *Workload) AwaitProgress(ctx context.Context) error {
	before := w.Counts()
	return await(ctx, patience, "transactions commit again", func(context.Context) error {
		now := w.Counts()
		for _, v := range w.options.Versions {
			if what := fmt.Sprint(v, " ", Committed); now[what] == before[what] {
				return fmt.Errorf("no %s transaction has committed; the counts are %v", v, now)
			}
		}
		return nil
	})
}

// Roles returns which of "transaction coordinator", "group coordinator" and "leader" a broker is for the workload.
func (w *Workload) Roles(ctx context.Context, broker int32) (roles []string, err error) {
	for role, t := range map[string]Topic{"transaction coordinator": stateTopic, "group coordinator": offsetsTopic, "leader": Plain} {
		leaders, err := w.leaders(ctx, t)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(leaders, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == broker }) {
			roles = append(roles, role)
		}
	}
	return roles, nil
}

// await repeats try until it succeeds. The last try starts after the time is over.
func await(ctx context.Context, within time.Duration, what string, try func(context.Context) error) error {
	for deadline := time.Now().Add(within); ; {
		last := time.Now().After(deadline)
		attempt, cancel := context.WithTimeout(ctx, longPatience)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if last || !sleep.For(ctx, pollInterval) {
			return fmt.Errorf("%s: not within %v: %w", what, within, err)
		}
	}
}
