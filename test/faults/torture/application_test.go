package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clientTimeout is how long an application waits for a connection or a response.
const clientTimeout = time.Second

// steady is the topic of the applications.
var steady = topic{"steady", partitions, 2}

// application is a client that keeps its connections, and repeats one round of work on every partition.
type application struct {
	name    string
	options []kgo.Opt
	round   func(context.Context, *kgo.Client) error

	// mu guards the following. began is the start of the last successful round. resumed is the end of the last one that
	// came more than clientTimeout after the one before it.
	mu             sync.Mutex
	began, resumed time.Time
	err            error
}

// startApplications runs a producer with acks=all, and a group and a transactional producer for each coordinator.
func (s *stage) startApplications(admin *kadm.Client) (apps []*application, stop func()) {
	apps = []*application{{name: "acks=all", round: writeEverywhere}}
	for _, id := range s.idsForEveryBroker(admin.FindGroupCoordinators) {
		apps = append(apps, &application{name: "group " + id, round: readAndCommit, options: []kgo.Opt{
			kgo.ConsumerGroup(id), kgo.ConsumeTopics(steady.name),
			kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		}})
	}
	for _, id := range s.idsForEveryBroker(admin.FindTxnCoordinators) {
		apps = append(apps,
			&application{name: "transaction " + id, round: transact, options: []kgo.Opt{kgo.TransactionalID(id)}})
	}
	return s.start(apps...)
}

func (s *stage) start(apps ...*application) (_ []*application, stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	for _, a := range apps {
		a.options = append(a.options, s.impatientClient()...)
		running.Go(func() { a.run(ctx) })
	}
	return apps, func() { cancel(); running.Wait() }
}

// impatientClient bootstraps from the healthy brokers, as through a load balancer. franz-go keeps asking its seeds in
// turn, and a frozen one would cost two timeouts each time.
func (s *stage) impatientClient() []kgo.Opt {
	seeds := slices.Delete(s.cluster.BootstrapServers(), victimID-1, victimID)
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.DialTimeout(clientTimeout), kgo.RequestTimeoutOverhead(clientTimeout),
		kgo.ProduceRequestTimeout(clientTimeout / 10),
		kgo.FetchMaxWait(clientTimeout / 10), kgo.MetadataMinAge(2 * pollInterval), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 2 * pollInterval }),
	}
}

// idsForEveryBroker returns, for each broker, an id that it coordinates.
func (s *stage) idsForEveryBroker(find func(context.Context, ...string) kadm.FindCoordinatorResponses) map[int32]string {
	ids, n := map[int32]string{}, 0
	s.must(await(s.t.Context(), "every broker is a coordinator", func(ctx context.Context) error {
		n++
		found := find(ctx, fmt.Sprint("app", n)).Sorted()[0]
		if found.Err == nil {
			ids[found.NodeID] = found.Name
		}
		if len(ids) < replicas {
			return errors.Join(fmt.Errorf("found %v", ids), found.Err)
		}
		return nil
	}))
	return ids
}

// run repeats the round until ctx is done. A producer starts again after an error, as a supervised program does.
func (a *application) run(ctx context.Context) {
	for last := time.Now(); ctx.Err() == nil; {
		client, err := kgo.NewClient(a.options...)
		if err != nil {
			panic(err) // the options are constants
		}
		keep := context.AfterFunc(ctx, client.Close) // the client does not give up a request that is in flight
		for ; ctx.Err() == nil && (err == nil || len(client.GetConsumeTopics()) > 0); rest(ctx, 2*pollInterval) {
			began := time.Now()
			err = a.runRound(ctx, client)
			a.mu.Lock()
			if a.err = err; err == nil {
				if time.Since(last) > clientTimeout {
					a.resumed = time.Now()
				}
				a.began, last = began, time.Now()
			}
			a.mu.Unlock()
		}
		if keep() {
			client.Close()
		}
	}
}

// runRound asks for the list of brokers while a round is overdue. Otherwise franz-go retries a frozen coordinator for
// 30 s, because its port still accepts connections.
func (a *application) runRound(ctx context.Context, client *kgo.Client) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	overdue, cancel := context.WithCancel(ctx)
	defer cancel()
	asking.Go(func() {
		for rest(overdue, clientTimeout); overdue.Err() == nil; rest(overdue, clientTimeout/4) {
			// The request may go to the frozen broker. The next one then asks another.
			go func() { _, _ = client.Request(overdue, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}) }()
		}
	})
	return a.round(ctx, client)
}

// awaitRounds waits until every application has completed a new round. It returns the end of the last stall, and which
// application had it.
func awaitRounds(ctx context.Context, apps []*application) (resumed time.Time, name string, _ error) {
	since := time.Now()
	err := await(ctx, "every application works", func(context.Context) (err error) {
		for _, a := range apps {
			a.mu.Lock()
			if a.began.Before(since) {
				err = errors.Join(err, fmt.Errorf("%s has completed no round", a.name), a.err)
			}
			if a.resumed.After(resumed) {
				resumed, name = a.resumed, a.name
			}
			a.mu.Unlock()
		}
		return err
	})
	return resumed, name, err
}

func writeEverywhere(ctx context.Context, client *kgo.Client) error {
	var batch []*kgo.Record
	for partition := range steady.partitions {
		batch = append(batch, &kgo.Record{Topic: steady.name, Partition: partition, Value: make([]byte, valueBytes)})
	}
	return client.ProduceSync(ctx, batch...).FirstErr()
}

func transact(ctx context.Context, client *kgo.Client) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := writeEverywhere(ctx, client); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TryCommit)
}

func readAndCommit(ctx context.Context, client *kgo.Client) error {
	if err := readToEnd(ctx, client); err != nil {
		return err
	}
	return client.CommitUncommittedOffsets(ctx)
}

// readToEnd reads a record from every partition that was written after the call.
func readToEnd(ctx context.Context, client *kgo.Client) error {
	since, current := time.Now(), map[int32]bool{}
	for len(current) < int(steady.partitions) {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Timestamp.After(since) {
				current[r.Partition] = true
			}
		})
	}
	return nil
}
