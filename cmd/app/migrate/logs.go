package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// batchBytesMax limits a record batch, as stored and decompressed. No broker takes a larger request.
	batchBytesMax = 256 << 20
	// tailBytes is the size of a read near the end of a log, and scanBytes that of a read of all of it.
	tailBytes, scanBytes = 64 << 10, source.PartitionBytesMax
	// parallel is the number of partitions that are read at a time.
	parallel = 4
	// pause is the time between two attempts, or two looks at offsets.
	pause = 100 * time.Millisecond
)

// Logs reads the partitions of one cluster, which is the source or this one. It is safe for concurrent use.
type Logs struct {
	*source.Cluster
	// name is for errors. patience is how long a request is retried.
	name     string
	patience time.Duration

	mu sync.Mutex
	// mu guards idle, which has the unused connections to each broker.
	idle map[int32][]*source.Conn
}

func newLogs(name string, servers []string, cfg inspect.Config) *Logs {
	security := wire.Security{TLS: cfg.Credentials.BrokerTLS, SASL: cfg.Credentials.SASL}
	dial := cfg.Dial
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return &Logs{name: name, patience: cfg.Timeout, idle: map[int32][]*source.Conn{}, Cluster: source.New(source.Config{
		Settings:  func() (source.Settings, error) { return source.Settings{Bootstrap: servers, Security: security}, nil },
		ClusterID: cfg.ClusterID, ClientID: "skiff", Dial: dial, Memory: source.NewMemory(batchBytesMax, batchBytesMax),
	})}
}

// Close closes the connections. No call may be running.
func (l *Logs) Close() {
	l.Cluster.Close()
	for _, list := range l.idle {
		for _, conn := range list {
			conn.Close()
		}
	}
}

// withConn calls do with a connection that no other call uses.
func (l *Logs) withConn(ctx context.Context, broker int32, do func(*source.Conn) error) (err error) {
	if broker < 0 {
		return kerr.LeaderNotAvailable
	}
	var conn *source.Conn
	l.mu.Lock()
	if list := l.idle[broker]; len(list) > 0 {
		conn, l.idle[broker] = list[0], list[1:]
	}
	l.mu.Unlock()
	if conn == nil {
		if conn, err = l.Connect(ctx, broker); err != nil {
			return err
		}
	}
	if err = do(conn); !conn.Closed() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.idle[broker] = append(l.idle[broker], conn)
	}
	return err
}

// retry repeats do during an election or a restart. It returns the last error that is not the timeout itself.
func (l *Logs) retry(ctx context.Context, do func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, l.patience)
	defer cancel()
	for {
		err := do(ctx)
		if err == nil {
			return nil
		} else if last == nil || ctx.Err() == nil {
			last = fmt.Errorf("%s: %w", l.name, err)
		}
		refused, ok := errors.AsType[*kerr.Error](err)
		election := errors.Is(err, kerr.FencedLeaderEpoch)
		if ok && !refused.Retriable && !election || errors.Is(err, source.ErrWrongCluster) || !sleep.For(ctx, pause) {
			return last
		}
	}
}

// Log is the state of a partition on its leader.
type Log struct {
	source.Partition
	// Start, Stable, High and End are the log start offset, the last stable offset, the high watermark and the log end.
	Start, Stable, High, End int64
}

// ID returns the name of the partition.
func (g Log) ID() inspect.PartitionID {
	return inspect.PartitionID{Topic: g.Topic, Partition: g.Number}
}

func (g Log) exists() bool { return g.Topic != "" }

// at returns a partition of a topic, or the zero Log.
func at(logs []Log, number int32) Log {
	if int(number) < len(logs) {
		return logs[number]
	}
	return Log{}
}

// flatten returns the partitions by topic and number.
func flatten(logs map[string][]Log) (list []Log) {
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		list = append(list, logs[name]...)
	}
	return list
}

// configs returns the effective configs of topics.
func (l *Logs) configs(ctx context.Context, topics []string) (all map[string]source.Configs, err error) {
	err = l.retry(ctx, func(ctx context.Context) error {
		all, err = l.Configs(ctx, topics)
		for name, c := range all {
			if c.Err != nil {
				return fmt.Errorf("read the configs of topic %s: %w", name, c.Err)
			}
		}
		return err
	})
	return all, err
}

// Describe returns the partitions that the named topics have now, by number. It leaves out topics that do not exist.
func (l *Logs) Describe(ctx context.Context, names []string) (logs map[string][]Log, err error) {
	err = l.retry(ctx, func(ctx context.Context) error {
		logs, err = l.describeOnce(ctx, names)
		return err
	})
	return logs, err
}

// refresh reads the offsets of a partition again, if it exists.
func (l *Logs) refresh(ctx context.Context, g *Log) error {
	if !g.exists() {
		return nil
	}
	logs, err := l.Describe(ctx, []string{g.Topic})
	*g = at(logs[g.Topic], g.Number)
	return err
}

func (l *Logs) describeOnce(ctx context.Context, names []string) (map[string][]Log, error) {
	topics, err := l.Topics(ctx, append([]string{}, names...)) // nil would mean all
	if err != nil {
		return nil, err
	}
	logs, led := map[string][]Log{}, map[int32][]source.Partition{}
	for name, t := range topics {
		if errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
			continue
		} else if t.Err != nil {
			return nil, fmt.Errorf("topic %s: %w", name, t.Err)
		}
		for _, p := range t.Partitions {
			logs[name], led[p.Leader] = append(logs[name], Log{Partition: p}), append(led[p.Leader], p)
		}
	}
	var all errgroup.Group
	for leader, list := range led {
		all.Go(func() error {
			last := Log{Partition: list[0]}
			err := l.withConn(ctx, leader, func(conn *source.Conn) error {
				for bound := source.LogStart; bound <= source.LogEnd; bound++ { // in this order, none exceeds the next
					offsets, err := conn.Offsets(ctx, list, bound)
					if err != nil {
						return err
					}
					for i, o := range offsets {
						if last.Partition = list[i]; o.Err != nil {
							return o.Err
						}
						g := &logs[last.Topic][last.Number]
						*[]*int64{&g.Start, &g.Stable, &g.High, &g.End}[bound] = o.Offset
					}
				}
				return nil
			})
			return about(last.ID(), err)
		})
	}
	return logs, all.Wait()
}

// about adds the name of a partition to an error, which may be nil.
func about(id inspect.PartitionID, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	return nil
}

// side returns a reader of a partition. It follows the leader, but not into a new topic of the same name.
func (l *Logs) side(g Log, maxBytes int) committed.Side {
	return committed.Side{Start: g.Start, Read: func(ctx context.Context, offset int64) (f committed.Fetched, _ error) {
		err := l.retry(ctx, func(ctx context.Context) error {
			err := l.withConn(ctx, g.Leader, func(conn *source.Conn) (err error) {
				f, err = conn.Read(ctx, g.Partition, source.Position{Offset: offset, MaxBytes: maxBytes})
				return err
			})
			if err == nil && len(f.Batches) == 0 && offset < g.Stable {
				err = committed.ErrNotStable // a new leader, or a quota
			}
			if err != nil {
				topics, _ := l.Topics(ctx, []string{g.Topic}) // err is the more useful error
				if t := topics[g.Topic]; t.ID == g.TopicID && int(g.Number) < len(t.Partitions) {
					g.Partition = t.Partitions[g.Number]
				}
			}
			return err
		})
		return f, err
	}}
}

// lastRecord returns the offset and the timestamp of the last committed record at or after from. The offset is -1 if
// there is none. A log can end with any number of markers and aborted records.
func (l *Logs) lastRecord(ctx context.Context, g Log, from int64) (offset, timestampMs int64, err error) {
	offset, from = -1, max(from, g.Start)
	for to, n := g.Stable, int64(2); to > from && offset < 0 && err == nil; to, n = to-n, n*8 {
		o := committed.Options{From: max(to-n, from), To: to, PlainBytesMax: batchBytesMax}
		err = committed.Records(ctx, l.side(g, tailBytes), o, func(r recordbatch.Record) {
			offset, timestampMs = r.Offset, r.TimestampMs
		})
	}
	return offset, timestampMs, err
}

// eachLog calls do for several partitions at a time, and returns the results that are not nil, in order. It stops at
// the first error.
func eachLog[L interface{ ID() inspect.PartitionID }, T any](
	ctx context.Context, logs []L, do func(context.Context, L) (*T, error),
) ([]T, error) {
	results := make([]*T, len(logs))
	all, inner := errgroup.WithContext(ctx)
	all.SetLimit(parallel)
	for i, g := range logs {
		all.Go(func() (err error) {
			if inner.Err() == nil {
				results[i], err = do(inner, g)
			}
			return about(g.ID(), err)
		})
	}
	list, err := []T{}, all.Wait()
	for _, r := range results {
		if r != nil {
			list = append(list, *r)
		}
	}
	return list, cmp.Or(err, ctx.Err())
}
