package brokerdtest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// twoSites is a cluster that can mirror another one. Each has its own network, and the port 9192 leads to the source.
type twoSites struct {
	t          *testing.T
	from, to   *brokerdtest.Cluster
	controller *client.Client
	// dialed is the cluster behind the source's address.
	dialed atomic.Pointer[brokerdtest.Cluster]
}

func newSite(t *testing.T, brokers int, changes ...func(*brokerd.Config)) *brokerdtest.Cluster {
	return brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
		cfg.Listeners = append(cfg.Listeners, brokerd.Listener{Name: "OUTSIDE", Address: fmt.Sprintf("b%d:9192", cfg.NodeID)})
		cfg.TransactionsTopic.Partitions, cfg.OffsetsTopic.Partitions = 1, 1
		for _, change := range changes {
			change(cfg)
		}
	})
}

func newTwoSites(t *testing.T, sourceBrokers, brokers int) *twoSites {
	s := &twoSites{t: t}
	s.start(newSite(t, sourceBrokers), brokers)
	return s
}

func (s *twoSites) start(from *brokerdtest.Cluster, brokers int, changes ...func(*brokerd.Config)) {
	s.from = from
	s.dialed.Store(from)
	s.to = brokerdtest.New(s.t, 1, brokers, func(cfg *brokerd.Config) {
		cfg.RetentionInterval = time.Second
		cfg.Mirror.Source = func(string) (source.Settings, error) {
			return source.Settings{Bootstrap: []string{"b1:9192"}}, nil
		}
		cfg.Limits.RequestBytesMax, cfg.AutoCreated.ReplicationFactor = 4<<20, int32(brokers)
		cfg.OffsetsTopic.Partitions = 2
		local := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if strings.HasSuffix(address, ":9192") {
				return s.dialed.Load().Quorum.Net.Host("mirror").Dial(ctx, address)
			}
			return local(ctx, address)
		}
		for _, change := range changes {
			change(cfg)
		}
	})
	s.controller = s.to.Controller()
}

func (s *twoSites) succeeded(resp interface{ GetError() *controllerv1.Error }, err error) {
	s.t.Helper()
	if err != nil || resp.GetError() != nil {
		s.t.Fatal(resp.GetError(), err)
	}
	s.to.AwaitSame()
}

func (s *twoSites) create(bytesPerSecond int64) {
	s.succeeded(s.controller.CreateMirror(s.t.Context(), &controllerv1.CreateMirrorRequest{Mirror: &metadatav1.Mirror{
		Name: "old", SourceClusterId: s.from.Image().ClusterID(), Topics: ".*", BytesPerSecond: bytesPerSecond,
	}}))
}

func (s *twoSites) pause(paused bool) {
	s.succeeded(s.controller.AlterMirror(s.t.Context(), &controllerv1.AlterMirrorRequest{Name: "old", Paused: &paused}))
}

func (s *twoSites) promote(topic string) {
	s.succeeded(s.controller.PromoteTopics(s.t.Context(), &controllerv1.PromoteTopicsRequest{
		Mirror: "old", Topics: []*controllerv1.KnownTopic{{Name: topic, TopicId: topicID(s.t, s.to, topic).Bytes()}},
	}))
}

// awaitHealth waits until a broker's report passes a test.
func (s *twoSites) awaitHealth(what string, ok func(*quorumv1.MirrorHealth) bool) (found *quorumv1.MirrorHealth) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		reports, err := s.controller.ListHealth(s.t.Context(), s.to.Quorum.Nodes[0].Addr)
		var all []*quorumv1.MirrorHealth
		for _, r := range reports {
			if all = append(all, r.GetHealth().GetMirrors()...); len(all) > 0 && ok(all[len(all)-1]) {
				return all[len(all)-1]
			}
		}
		if err != nil || time.Now().After(deadline) {
			s.t.Fatalf("no report has %s: %v, %v", what, all, err)
		}
	}
}

func (s *twoSites) awaitProblem(topic string, cause quorumv1.MirrorCause, detail string) *quorumv1.MirrorHealth {
	s.t.Helper()
	return s.awaitHealth(cause.String(), func(h *quorumv1.MirrorHealth) bool {
		for _, p := range h.GetProblems() {
			if p.GetTopic() == topic && p.GetCause() == cause && strings.Contains(p.GetDetail(), detail) {
				return true
			}
		}
		return false
	})
}

// committedRecords lists what a read_committed consumer gets of partition 0, up to the record with the value last.
func committedRecords(t *testing.T, c *brokerdtest.Cluster, topic, last string) (got []string) {
	t.Helper()
	c.Await("the topic", func() bool { _, ok := c.Image().TopicByName(topic); return ok })
	reader := c.Client(kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.MetadataMinAge(time.Second/10))
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for done := false; !done; {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			got = append(got, fmt.Sprintf("%d %d %.20s %v", r.Offset, r.Timestamp.UnixMilli(), r.Value, r.Headers))
			done = done || string(r.Value) == last
		})
		if ctx.Err() != nil {
			t.Fatalf("read %q, and not %q\n%s", got, last, c.Describe())
		}
	}
	return got
}

func (s *twoSites) wantSame(topic, last string) {
	s.t.Helper()
	same(s.t, committedRecords(s.t, s.from, topic, last), committedRecords(s.t, s.to, topic, last))
}

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestAMirrorFollowsThroughFailoversUntilItsPromotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newTwoSites(t, 2, 3), t.Context()
		s.from.CreateTopic("t", 1, 2, map[string]*string{"retention.ms": new("86400000")})
		writer, transactional := s.from.Client(), s.from.Client(kgo.TransactionalID("tx"))
		for i := range 5 {
			noError(t, transactional.BeginTransaction())
			produce(t, transactional, "t", 10*i, 3)
			produce(t, writer, "t", 10*i+5, 2)
			noError(t, transactional.EndTransaction(ctx, i%2 == 0))
		}
		s.create(0)
		s.wantSame("t", "record 46")
		s.to.Crash(s.to.Leader("t", 0))
		noError(t, s.from.Terminate(s.from.Leader("t", 0)))
		produce(t, writer, "t", 50, 5)
		s.from.Start(s.from.Brokers[slices.IndexFunc(s.from.Brokers, func(b *brokerdtest.Broker) bool {
			return b.Broker == nil
		})])
		s.wantSame("t", "record 54")

		there, here, trim := kadm.NewClient(writer), kadm.NewClient(s.to.Client()), kadm.Offsets{}
		trim.AddOffset("t", 0, 13, -1)
		_, deleted := there.DeleteRecords(ctx, trim)
		_, grown := there.UpdatePartitions(ctx, 2, "t")
		_, altered := there.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("5000")}}, "t")
		noError(t, deleted, grown, altered)
		s.to.Await("the partition and the configs", func() bool {
			topic, _ := s.to.Image().TopicByName("t")
			return topic.NumPartitions() == 2 && len(s.to.Image().Configs(fsm.TopicResource("t"))) == 2
		})
		s.to.Await("the log start offset", func() bool {
			starts, _ := here.ListStartOffsets(ctx, "t")
			return starts["t"][0].Offset == 13
		})
		s.wantSame("t", "record 54")

		local := s.to.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		refused, _ := here.DeleteRecords(ctx, trim)
		wantError(t, "DeleteRecords", refused.Error(), kerr.PolicyViolation)
		wantError(t, "Produce", local.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(), kerr.PolicyViolation)
		s.promote("t")
		produce(t, s.from.Client(kgo.RecordPartitioner(kgo.ManualPartitioner())), "t", 60, 1)
		time.Sleep(time.Second)
		first := &kgo.Record{Topic: "t"}
		if err := local.ProduceSync(ctx, first).FirstErr(); err != nil || first.Offset != 35 {
			t.Fatalf("the first record after the promotion has offset %d, want 35: %v", first.Offset, err)
		}
	})
}

func TestAMirrorStopsOnlyThePartitionsThatTheSourceHasSpoiled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newTwoSites(t, 1, 1), t.Context()
		writer := s.from.Client(kgo.ProducerBatchMaxBytes(8<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for _, topic := range []string{"good", "huge", "again", "gone", "trimmed", "taken", "open"} {
			s.from.CreateTopic(topic, 1, 1, map[string]*string{"max.message.bytes": new("8000000")})
			produce(t, writer, topic, 0, 2)
		}
		s.to.CreateTopic("taken", 1, 1, nil)
		s.create(0)
		s.awaitHealth("no lag", func(h *quorumv1.MirrorHealth) bool {
			return h.Copying == 6 && h.LagRecords == 0 && h.LagMs < 2000
		})
		s.pause(true)
		admin, trim := kadm.NewClient(writer), kadm.Offsets{}
		trim.AddOffset("trimmed", 0, 5, -1)
		produce(t, writer, "trimmed", 2, 4)
		_, trimmed := admin.DeleteRecords(ctx, trim)
		_, deleted := admin.DeleteTopics(ctx, "again", "gone")
		open := s.from.Client(kgo.TransactionalID("tx"), kgo.TransactionTimeout(10*time.Minute))
		noError(t, trimmed, deleted, open.BeginTransaction(),
			writer.ProduceSync(ctx, &kgo.Record{Topic: "huge", Value: make([]byte, 5<<20)}).FirstErr())
		produce(t, open, "open", 2, 1)
		s.from.CreateTopic("again", 1, 1, nil)
		produce(t, s.from.Client(), "again", 100, 5)
		s.pause(false)

		s.awaitProblem("huge", quorumv1.MirrorCause_MIRROR_CAUSE_BAD_BATCH, "allows 4194304")
		s.awaitProblem("again", quorumv1.MirrorCause_MIRROR_CAUSE_RECREATED, "created again")
		s.awaitProblem("gone", quorumv1.MirrorCause_MIRROR_CAUSE_DELETED, "deleted")
		s.awaitProblem("trimmed", quorumv1.MirrorCause_MIRROR_CAUSE_SKIPPED, "offsets 2 to 4")
		s.awaitProblem("taken", quorumv1.MirrorCause_MIRROR_CAUSE_NAME_TAKEN, "")
		h := s.awaitProblem("open", quorumv1.MirrorCause_MIRROR_CAUSE_OPEN_TRANSACTION, "open at offset 2")
		produce(t, writer, "good", 2, 1)
		s.wantSame("good", "record 2")
		s.wantSame("trimmed", "record 5")
		kept := len(committedRecords(t, s.to, "again", "record 1")) + len(committedRecords(t, s.to, "gone", "record 1"))
		if skipped := scrape(t, s.to.Brokers[0])["skiff_mirror_skipped_records_total old"]; kept != 4 || skipped != 3 ||
			h.Stopped != 3 || h.Waiting != 1 || h.Copying != 2 || len(h.Problems) != 6 {
			t.Fatalf("%d records are kept, %v skipped, and the report is %v", kept, skipped, h)
		}

		s.from.Crash(s.from.Brokers[0])
		h = s.awaitProblem("", quorumv1.MirrorCause_MIRROR_CAUSE_SOURCE, "b1:9192")
		if h.LagMs < 3000 || h.ContactAgeMs < 3000 || h.Stopped != 3 {
			t.Fatalf("while the source is down, the report is %v", h)
		}
		s.dialed.Store(newSite(t, 1))
		s.awaitProblem("", quorumv1.MirrorCause_MIRROR_CAUSE_WRONG_CLUSTER, s.from.Image().ClusterID())
	})
}

func TestAFirstCopyKeepsItsRateAndReportsWhatRemains(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rate, size = 100_000, 2_000_000
		s := newTwoSites(t, 1, 2)
		s.from.CreateTopic("t", 4, 1, nil)
		writer := s.from.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range 200 {
			noError(t, writer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, size/200)}).FirstErr())
		}
		begun := time.Now()
		s.create(rate)
		h := s.awaitHealth("progress", func(h *quorumv1.MirrorHealth) bool { return h.SizeBytes > size/8 })
		total := h.SizeBytes + h.LagBytes
		if total < size/2*0.95 || total > size/2*1.05 || h.BytesPerSecond < rate/2 || h.BytesPerSecond > rate*1.2 {
			t.Errorf("each broker copies %d bytes at %d a second, but one reports %v", size/2, rate, h)
		}
		if consume(t, s.to, "t", 200); time.Since(begun) < 9*time.Second {
			t.Errorf("the copy took %s, want 10 s", time.Since(begun))
		}
	})
}

// The source's retention decides, because a config can arrive late. The topic has no config of its own.
func TestRetentionBeginsWithThePromotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &twoSites{t: t}
		s.start(newSite(t, 1, func(cfg *brokerd.Config) { cfg.Topics = topicconfig.Static{"log.retention.ms": "1000"} }), 1)
		s.from.CreateTopic("t", 1, 1, nil)
		produce(t, s.from.Client(), "t", 0, 2)
		s.create(0)
		s.wantSame("t", "record 1")
		time.Sleep(3 * time.Second)
		s.wantSame("t", "record 1")
		s.promote("t")
		admin := kadm.NewClient(s.to.Client())
		s.to.Await("retention", func() bool {
			starts, _ := admin.ListStartOffsets(t.Context(), "t")
			return starts["t"][0].Offset == 2
		})
	})
}

func TestARestoreThatUndoesAPromotionLosesNoRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSites(t, 1, 1)
		s.from.CreateTopic("t", 1, 1, nil)
		produce(t, s.from.Client(), "t", 0, 2)
		s.create(0)
		s.wantSame("t", "record 1")
		before := s.to.Image()
		s.promote("t")
		produce(t, s.to.Client(), "t", 100, 2)
		produce(t, s.from.Client(), "t", 2, 5)
		last := s.to.Image()
		s.to.DestroyQuorum()
		s.to.Restore(before, last)
		s.to.AwaitElected()
		s.to.Confirm()
		s.controller = s.to.Controller()
		wantError(t,
			"Produce", s.to.Client().ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(), kerr.PolicyViolation)
		s.pause(false)
		s.awaitProblem("t", quorumv1.MirrorCause_MIRROR_CAUSE_DIVERGED, "another record at offset 2")
		s.promote("t")
		produce(t, s.to.Client(), "t", 102, 1)
		same(t, []string{"record 0", "record 1", "record 100", "record 101", "record 102"}, consume(t, s.to, "t", 5))
	})
}
