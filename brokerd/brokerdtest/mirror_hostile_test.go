package brokerdtest_test

import (
	"context"
	"encoding/binary"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// forgery changes what passes between a mirror and its source. It gets each request, and later its response.
type forgery func(message any)

// relay passes requests to a broker until either connection fails.
func (forge forgery) relay(mirror net.Conn, broker *wire.Conn) {
	defer mirror.Close()
	defer broker.Close()
	for {
		frame, err := wire.ReadFrame(mirror, 1<<20)
		if err != nil {
			return
		}
		h, rest, _ := wire.ParseRequestHeader(frame)
		req := kmsg.RequestForKey(h.Key)
		req.SetVersion(h.Version)
		_ = wire.DecodeRequest(req, rest)
		forge(req)
		resp, err := broker.Request(context.Background(), req)
		if err != nil {
			return
		}
		forge(resp)
		out := binary.BigEndian.AppendUint32(make([]byte, 4), uint32(h.CorrelationID))
		if req.IsFlexible() {
			out = append(out, 0)
		}
		out = resp.AppendTo(out)
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		_, _ = mirror.Write(out)
	}
}

// newForgedSites mirrors the topic t, which has records in each partition, through forge.
func newForgedSites(t *testing.T, partitions int32, forge forgery, changes ...func(*brokerd.Config)) *twoSites {
	s := &twoSites{t: t}
	s.start(newSite(t, 1), 1, append(changes, func(cfg *brokerd.Config) {
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err != nil || !strings.HasSuffix(address, ":9192") {
				return conn, err
			}
			mirror, relayed := net.Pipe()
			go forge.relay(relayed, wire.NewConn(conn, wire.Options{}))
			return mirror, nil
		}
	})...)
	s.from.CreateTopic("t", partitions, 1, nil)
	produce(t, s.from.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), "t", 0, 2*int(partitions))
	s.create(0)
	consume(t, s.awaitTopic("t"), "t", 2*int(partitions))
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the relays
	return s
}

func (s *twoSites) awaitTopic(name string) *brokerdtest.Cluster {
	s.to.Await("topic "+name, func() bool { _, ok := s.to.Image().TopicByName(name); return ok })
	return s.to
}

func TestASourceThatDoesNotWaitCausesNoBusyLoop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int32
		fetches.Store(-1e6)
		newForgedSites(t, 1, func(message any) {
			if req, ok := message.(*kmsg.FetchRequest); ok {
				if n := fetches.Add(1); n > 0 && n < 1000 {
					req.MaxWaitMillis = 0
				}
			}
		})
		fetches.Store(0)
		if time.Sleep(2 * time.Second); fetches.Load() > 200 {
			t.Fatalf("%d fetches in 2 s", fetches.Load())
		}
	})
}

func TestALogStartAboveTheLogEndDeletesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		s := newForgedSites(t, 1, func(message any) {
			if resp, ok := message.(*kmsg.ListOffsetsResponse); ok && broken.Load() {
				if p := &resp.Topics[0].Partitions[0]; p.Offset == 0 {
					p.Offset = 1 << 62
				}
			}
		})
		s.pause(true)
		broken.Store(true)
		s.pause(false)
		time.Sleep(5 * time.Second)
		if starts, _ := kadm.NewClient(s.to.Client()).ListStartOffsets(t.Context(), "t"); starts["t"][0].Offset != 0 {
			t.Fatalf("the copy starts at offset %d", starts["t"][0].Offset)
		}
		s.awaitProblem("t", quorumv1.MirrorCause_MIRROR_CAUSE_SOURCE, "above the log end offset 2")
	})
}

// A check holds a batch of each side, which no budget counts.
func TestManySourceBrokersAreNotCheckedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const brokers = 12
		var stalled atomic.Int32
		s := newForgedSites(t, brokers, func(message any) {
			switch m := message.(type) {
			case *kmsg.MetadataResponse:
				for id := range int32(brokers) {
					m.Brokers = append(m.Brokers, kmsg.MetadataResponseBroker{NodeID: 100 + id, Host: "b1", Port: 9192})
					for _, topic := range m.Topics {
						topic.Partitions[id].Leader = 100 + id
					}
				}
			case *kmsg.FetchRequest:
				if m.SessionEpoch == -1 && stalled.Add(1) <= brokers {
					time.Sleep(10 * time.Second)
				}
			}
		})
		s.pause(true)
		s.pause(false)
		if time.Sleep(5 * time.Second); stalled.Load() != 4 {
			t.Errorf("%d checks run at once, want 4", stalled.Load())
		}
		s.awaitHealth("no problem", func(h *quorumv1.MirrorHealth) bool { return h.Copying == brokers })
	})
}

func TestTheTopicsOfASourceCannotHarmThisCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newForgedSites(t, 1, func(message any) {
			if resp, ok := message.(*kmsg.MetadataResponse); ok {
				for i, topic := range resp.Topics {
					for n := int32(1); *topic.Topic == "many" && n < 700; n++ {
						resp.Topics[i].Partitions = append(resp.Topics[i].Partitions, kmsg.MetadataResponseTopicPartition{Partition: n})
					}
				}
			}
		}, func(cfg *brokerd.Config) { cfg.MemoryLimit = 32 << 20 })
		s.from.CreateTopic("__consumer.offsets", 1, 1, nil) // its name collides with that of the internal topic
		s.from.CreateTopic("many", 1, 1, nil)
		s.from.CreateTopic("tiny", 1, 1, map[string]*string{
			"internal.segment.bytes": new("1"), "retention.ms": new(strings.Repeat("0", 30_000) + "1"),
		})
		img := s.awaitTopic("tiny").Image()
		if configs := img.Configs(fsm.TopicResource("tiny")); img.NumTopics() != 2 || img.NumPartitions() != 2 || len(configs) > 0 {
			t.Fatalf("there are %d topics with %d partitions, and the configs %.30v", img.NumTopics(), img.NumPartitions(), configs)
		}
		s.awaitProblem("many", quorumv1.MirrorCause_MIRROR_CAUSE_TOPIC_REFUSED, "memory")
	})
}
