package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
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
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// sites is a cluster and its source. Each has its own network, and the port 9192 leads to the source.
type sites struct {
	t        *testing.T
	from, to *brokerdtest.Cluster
	tool     *tool
	// file is the value of --source-config. noFile makes the brokers miss theirs.
	file   string
	noFile atomic.Bool
	// replicas is the default.replication.factor that the brokers describe.
	replicas string
}

// newSource starts only the source, with one broker.
func newSource(t *testing.T, settings access.Settings) *sites {
	return &sites{
		t: t, file: writeText(t, filepath.Join(t.TempDir(), "old"), "bootstrap.servers=b1:9192"),
		from: brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
			cfg.Listeners = append(cfg.Listeners, brokerd.Listener{Name: "OUTSIDE", Address: "b1:9192"})
			cfg.TransactionsTopic.Partitions, cfg.OffsetsTopic.Partitions, cfg.Access = 1, 1, settings
			cfg.CleanInterval = time.Second
		}),
	}
}

// dial adds the source to the network of local.
func (s *sites) dial(local tlsfiles.DialFunc) tlsfiles.DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if strings.HasSuffix(address, ":9192") {
			return s.from.Quorum.Net.Host("outside").Dial(ctx, address)
		}
		return local(ctx, address)
	}
}

// connect lets a broker mirror the source.
func (s *sites) connect(cfg *brokerd.Config) {
	cfg.Mirror.Source = func(string) (source.Settings, error) {
		if s.noFile.Load() {
			return source.Settings{}, os.ErrNotExist
		}
		return source.Settings{Bootstrap: []string{"b1:9192"}}, nil
	}
	cfg.Dial = s.dial(cfg.Dial)
}

// newSites starts the source with these settings, and a cluster without an authorizer.
func newSites(t *testing.T, settings access.Settings, brokers int) *sites {
	s := newSource(t, settings)
	s.replicas = "1"
	s.to = brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
		s.connect(cfg)
		cfg.TransactionsTopic.Partitions, cfg.OffsetsTopic.Partitions = 1, 1
		cfg.Mirror.TopicsInterval, cfg.CleanInterval = 3*time.Second, time.Hour
		cfg.Process.Configs = []kmsg.DescribeConfigsResponseResourceConfig{
			{Name: "default.replication.factor", Value: &s.replicas, Source: kmsg.ConfigSourceStaticBrokerConfig},
		}
	})
	s.tool = toolOf(s.to.Quorum)
	s.tool.dial = s.dial(s.tool.dial)
	return s
}

// mirror runs `skiff mirror`, and looks for texts in its output, whatever its line breaks.
func (s *sites) mirror(line string, code int, texts ...string) string {
	s.t.Helper()
	flag := "--source-config " + s.file
	if s.file == "" {
		flag = ""
	}
	out := strings.Join(strings.Fields(expectExit(s.t, s.tool.command("mirror "+line), flag, code, "")), " ")
	for _, text := range texts {
		if !strings.Contains(out, text) {
			s.t.Errorf("mirror %s lacks %q:\n%s", line, text, out)
		}
	}
	return out
}

func (s *sites) on(c *brokerdtest.Cluster, lines ...string) {
	s.t.Helper()
	(&managed{t: s.t, admin: toolOf(c.Quorum)}).byHand(lines...)
	c.AwaitSame()
}

func (s *sites) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// sameTime is the timestamp of put, so that both sides can get equal records.
var sameTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// put produces records KEY=VALUE one by one, without a retry. A record without a value is a tombstone.
func (s *sites) put(c *brokerdtest.Cluster, topic string, partition int32, records ...string) {
	s.t.Helper()
	cl := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0))
	defer cl.Close()
	for _, text := range records {
		r := &kgo.Record{Topic: topic, Partition: partition, Timestamp: sameTime}
		key, value, hasValue := strings.Cut(text, "=")
		if r.Key = []byte(key); hasValue {
			r.Value = []byte(value)
		}
		s.must(cl.ProduceSync(s.t.Context(), r).FirstErr())
	}
}

// open leaves a transaction with one record open in partition 0. The result ends it.
func (s *sites) open(c *brokerdtest.Cluster, topic string) func(kgo.TransactionEndTry) {
	cl := c.Client(kgo.TransactionalID(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	s.must(cl.BeginTransaction())
	s.must(cl.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Key: []byte("t")}).FirstErr())
	return func(how kgo.TransactionEndTry) {
		if err := cl.EndTransaction(s.t.Context(), how); err != nil {
			s.t.Error(err)
		}
		time.Sleep(100 * time.Millisecond) // for the marker
		cl.Close()
	}
}

// promote calls before at the start of each step. If that returns false, the promotion is interrupted there.
func (s *sites) promote(topic string, before func(step string) bool) (migrate.Promotion, error) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	c, err := s.tool.session().OpenCluster()
	s.must(err)
	defer c.Close()
	src, err := migrate.OpenSource(ctx, s.file, c.Config())
	s.must(err)
	defer src.Close()
	m, err := migrate.Open(ctx, c, "old", src)
	s.must(err)
	defer m.Close()
	return m.Promote(ctx, migrate.PromoteOptions{
		Patterns: []string{topic}, Context: session.RequestContext("PromoteTopics"),
		Progress: func(step, detail string) {
			if detail == "" && !before(step) {
				cancel()
			}
		},
	})
}

func (s *sites) wantMirrored(topic string, want bool) {
	s.t.Helper()
	if got := s.to.Image().IsMirrored(topic); got != want {
		s.t.Errorf("topic %s is mirrored: %t, want %t", topic, got, want)
	}
}

// topic creates a topic on the source with two records in partition 0, and waits until they are here.
func (s *sites) topic(name, flags string) {
	s.t.Helper()
	s.on(s.from, "topic create "+name+" --config retention.ms=-1 "+flags)
	s.put(s.from, name, 0, "a=1", "b=1")
	s.to.Await("the copy of "+name, func() bool { return s.to.Image().IsMirrored(name) })
	time.Sleep(time.Second)
}

// The steps share one pair of clusters. Each uses its own topics.
func TestMirrorMovesTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, access.Settings{Enabled: true, AllowIfNoACL: true}, 2)
		s.createChecksFirst()
		s.promoteSurvivesInterruptions()
		s.promoteRefusesWhatIsNotCopied()
		s.verifyFindsDifferences()
		if !testing.Short() {
			s.promoteWaitsForTheSource()
			s.promoteWaitsForTheLeaders()
			s.promoteReportsLateWrites()
			s.verifyComparesLastValues()
			s.promoteComparesTheRecords()
		}
		s.statusWithoutTheSource()
	})
}

func (s *sites) createChecksFirst() {
	s.on(s.from, "topic create guarded", "topic create taken", "config set cluster min.insync.replicas=2",
		"acl add --allow-principal User:* --operation all --topic guarded")
	s.on(s.to, "topic create taken", "config set cluster balance.mode=auto")
	file := s.file
	s.file = writeText(s.t, file+".own", "bootstrap.servers=b1:9092")
	s.mirror("create old --topics .*", exit.CodeRefused, "the source is this cluster itself")
	own := s.file
	s.file = file
	s.mirror("create old --topics .*", exit.CodeFailed, "has 1 ACL for these topics, but broker 1 enforces none",
		"exist here, so they are not copied: taken", "balance.mode=auto", "higher on the source for guarded")
	s.on(s.to, "config set cluster balance.mode=off")
	s.replicas = "3" // the quorum's default is 1
	s.mirror("create old --topics .*", exit.CodeFailed, "a trial to create topic guarded fails", "replication factor 3")
	s.replicas = "1"
	s.on(s.from, "config set cluster min.insync.replicas=1")
	s.noFile.Store(true)
	s.mirror("create old --topics none --topics x --topics [a-z]+[0-9]? --exclude-topics guarded --groups none",
		exit.CodeUnhealthy, "brokers 1 and 2: the file for the source cannot be used", "old.properties")
	s.noFile.Store(false)
	s.mirror("alter old --exclude-topics none", exit.CodeFailed, "enforces none")
	s.mirror("alter old --exclude-topics none --force --rate 100MiB", exit.CodeOK, "warning: the source has 1 ACL")
	s.file = own
	for _, line := range []string{"status old", "verify old", "promote old .*"} {
		s.mirror(line, exit.CodeRefused, "but mirror old copies cluster")
	}
	s.file = file
}

func (s *sites) promoteSurvivesInterruptions() {
	steps := []string{migrate.StepWait, migrate.StepCompare, migrate.StepWrite, migrate.StepApply, migrate.StepRecheck}
	for i, last := range steps {
		name := fmt.Sprint("step", i)
		s.topic(name, "")
		if _, err := s.promote(name, func(step string) bool { return step != last }); err == nil {
			s.t.Errorf("the promotion succeeds after an interruption at %q", last)
		}
		s.wantMirrored(name, i <= 2)
		s.mirror("promote old "+name, exit.CodeOK, name+" 0 2", "promoted 1 topic")
		s.put(s.to, name, 0, "c=1")
		s.mirror("promote old "+name, exit.CodeOK, name+" 0 3")
	}
	s.mirror("promote old step0 stpe1", exit.CodeFailed, `no topic of mirror old matches "stpe1"`)
}

func (s *sites) promoteWaitsForTheSource() {
	s.topic("busy", "")
	var end func(kgo.TransactionEndTry)
	_, err := s.promote("busy", func(step string) bool {
		if step == migrate.StepWait {
			end = s.open(s.from, "busy")
		}
		return true
	})
	if err == nil || !strings.Contains(err.Error(), "busy-0 has an open transaction at offset 2") {
		s.t.Errorf("with an open transaction: %v", err)
	}
	time.Sleep(5 * time.Second)
	s.mirror("promote old busy", exit.CodeFailed, "at offset 2, and its copy is", "shows a lag below 10s")
	s.wantMirrored("busy", true)
	end(kgo.TryCommit)
	time.Sleep(3 * time.Second)
	r, err := s.promote("busy", func(step string) bool {
		if step == migrate.StepWait {
			s.on(s.from, "topic alter busy --partitions 2")
			s.put(s.from, "busy", 1, "a=1")
		}
		return true
	})
	if got := fmt.Sprint(r.Partitions, r.LateWrites); err != nil || got != "[{busy 0 4 <nil> } {busy 1 1 <nil> }] []" {
		s.t.Errorf("with a new partition: %s, %v", got, err)
	}
}

// put fails at the first POLICY_VIOLATION.
func (s *sites) promoteWaitsForTheLeaders() {
	s.topic("wide", "--partitions 100")
	began := time.Now()
	s.mirror("promote old wide", exit.CodeOK, "wide 99 0")
	if took := time.Since(began); took >= 3*time.Second { // the clock is virtual
		s.t.Errorf("100 partitions took %s", took)
	}
	s.on(s.from, "topic delete wide --yes")
	s.on(s.to, "topic delete wide --yes")
	s.topic("slow", "")
	quorum, leader := s.to.Quorum.Nodes[0].Name, s.to.Leader("slow", 0).Name
	_, err := s.promote("slow", func(step string) bool {
		if step == migrate.StepWrite {
			s.to.Quorum.Net.Delay(quorum, leader, 700*time.Millisecond)
		}
		return true
	})
	s.must(err)
	s.put(s.to, "slow", 0, "c=1")
	s.to.Quorum.Net.Delay(quorum, leader, 0)
}

func (s *sites) promoteReportsLateWrites() {
	for name, want := range map[string]string{
		"copied": "[copied-0 has new records on the source up to offset 2]", "aborted": "[]",
		"undecided": "[undecided-0 has uncommitted records on the source from offset 2]",
	} {
		s.topic(name, "")
		end := func(kgo.TransactionEndTry) {}
		r, err := s.promote(name, func(step string) bool {
			switch {
			case step == migrate.StepWrite && name == "copied":
				s.put(s.from, name, 0, "c=1")
				time.Sleep(time.Second)
			case step == migrate.StepApply && name == "aborted":
				s.open(s.from, name)(kgo.TryAbort)
			case step == migrate.StepApply && name == "undecided":
				end = s.open(s.from, name)
			}
			return true
		})
		if got := fmt.Sprint(r.LateWrites); err != nil || got != want {
			s.t.Errorf("got %s, want %s: %v", got, want, err)
		}
		end(kgo.TryAbort)
	}
	s.put(s.to, "aborted", 0, "c=1", "d=1", "e=1")
	s.mirror("promote old aborted", exit.CodeOK)
	s.mirror("verify old aborted", exit.CodeOK)
	s.put(s.from, "aborted", 0, "e=2") // both sides end at offset 5
	const late = "aborted-0 has new records on the source up to offset 4"
	s.mirror("promote old aborted", exit.CodeUnhealthy, late)
	s.mirror("status", exit.CodeUnhealthy, late)

	// A compacted topic may lack any record. Here it has a marker at the offset of the source's last one.
	s.topic("changes", "--config cleanup.policy=compact")
	s.mirror("promote old changes", exit.CodeOK)
	s.open(s.to, "changes")(kgo.TryCommit)
	s.put(s.from, "changes", 0, "c=1", "d=1")
	s.mirror("promote old changes", exit.CodeUnhealthy, "changes-0 has new records on the source up to offset 3")
}

func (s *sites) promoteRefusesWhatIsNotCopied() {
	s.topic("stale", "")
	s.mirror("promote old guarded stale --dry-run", exit.CodeOK, "--operation Write --topic=guarded")
	if out := s.mirror("promote old stale --dry-run", exit.CodeOK); strings.Contains(out, "kafka-acls") {
		s.t.Errorf("a fence for a topic without an ACL: %s", out)
	}
	s.mirror("promote old .*", exit.CodeFailed, "topic taken of the source is not copied")
	s.pause(true)
	s.on(s.from, "topic create unseen")
	s.mirror("promote old stale unseen", exit.CodeFailed, "the brokers have not created topic unseen")
	s.put(s.from, "stale", 0, "c=1")
	s.mirror("promote old stale", exit.CodeFailed, "the mirror is paused, and stale-0 is 1 offset behind")
	s.mirror("verify old stale unseen taken", exit.CodeOK, "stale 1 2 0 1",
		"not compared, because the mirror has not copied them: taken and unseen")
	s.on(s.from, "topic alter stale --config max.message.bytes=9999")
	s.mirror("promote old stale", exit.CodeFailed, "other configs on the source: max.message.bytes")
	s.on(s.from, "topic alter stale --partitions 3")
	s.mirror("promote old stale", exit.CodeFailed, "3 partitions on the source, and 1 here")
	offsets := kadm.Offsets{}
	offsets.AddOffset("stale", 0, 1, -1)
	s.must(kadm.NewClient(s.from.Client()).CommitAllOffsets(s.t.Context(), "reader", offsets))
	s.mirror("alter old --groups .*", exit.CodeOK)
	s.mirror("status old", exit.CodeOK, "state paused", "lag in records unknown",
		"topics of the source that are not copied: unseen", "groups of the source that are not copied: reader")
	s.wantMirrored("stale", true)
	s.pause(false)
}

func (s *sites) pause(paused bool) {
	s.mirror(fmt.Sprint("alter old --paused=", paused), exit.CodeOK)
	s.to.AwaitSame()
	time.Sleep(time.Second)
}

func (s *sites) verifyFindsDifferences() {
	s.topic("differs", "--partitions 4")
	s.open(s.from, "differs")(kgo.TryAbort)
	s.mirror("promote old differs", exit.CodeOK)
	s.mirror("verify old differs", exit.CodeOK, "differs 4 2 0")
	s.put(s.from, "differs", 1, "a=1", "b=1", "c=1")
	s.put(s.to, "differs", 1, "a=1", "b=2", "c=1")
	s.put(s.from, "differs", 0, "x=1", "y=1", "z=1")
	s.open(s.to, "differs")(kgo.TryAbort)
	s.put(s.to, "differs", 0, "z=1")
	s.put(s.from, "differs", 2, "a=1")
	s.put(s.to, "differs", 3, "a=1")
	s.mirror("verify old differs", exit.CodeUnhealthy, "differs-0 at offset 4: only the source has the record",
		"differs-1 at offset 1: the records differ", "differs-2 at offset 0: only the source", "differ in 3 partitions")
	s.mirror("verify old differs --since 1s", exit.CodeOK)
	fillTopic(s.t, s.from, "differs", 1)
	s.mirror("verify old differs --since 1s", exit.CodeUnhealthy, "differs 4 0 1")
}

// compact waits until the source has compacted the records so far, and has removed their tombstones.
func (s *sites) compact(topic string) {
	for range 4 {
		time.Sleep(3 * time.Second)
		s.must(s.from.Client(kgo.ProducerLinger(0)).ProduceSync(s.t.Context(),
			&kgo.Record{Topic: topic, Key: []byte("z")}).FirstErr())
	}
}

func (s *sites) verifyComparesLastValues() {
	s.topic("table", "--config cleanup.policy=compact --config segment.ms=1000 --config delete.retention.ms=1000 "+
		"--config min.cleanable.dirty.ratio=0.01")
	s.put(s.from, "table", 0, "c=1", "c=2", "d=1", "d")
	s.compact("table")
	s.mirror("verify old table", exit.CodeOK)
	s.pause(true)
	s.put(s.from, "table", 0, "a=2") // it replaces a record below the common offset
	s.compact("table")
	s.mirror("verify old table", exit.CodeOK, "table 1 2 0")
	s.put(s.from, "table", 0, "b")
	s.compact("table")
	s.pause(false)
	s.mirror("verify old table", exit.CodeUnhealthy, "table-0 at offset 1: the key is deleted on the source, but not here")
}

// The source loses a record and gets another one, while no broker looks.
func (s *sites) promoteComparesTheRecords() {
	s.topic("forked", "")
	broker, saved := s.from.Broker(1), filepath.Join(s.t.TempDir(), "saved")
	restart := func(change func() error) {
		s.must(errors.Join(s.from.Terminate(broker), change()))
		s.from.Start(broker)
		s.from.AwaitReady()
	}
	restart(func() error { return os.CopyFS(saved, os.DirFS(broker.Dir)) })
	s.put(s.from, "forked", 0, "c=1")
	time.Sleep(3 * time.Second)
	s.pause(true)
	restart(func() error { return errors.Join(os.RemoveAll(broker.Dir), os.Rename(saved, broker.Dir)) })
	s.mirror("promote old forked", exit.CodeFailed, "forked-0 ends at offset 3 here, but at 2 on the source")
	s.put(s.from, "forked", 0, "c=2")
	s.mirror("promote old forked", exit.CodeFailed, "the source has other records: forked-0 at offset 2")
	s.pause(false)
	time.Sleep(3 * time.Second)
	s.mirror("promote old forked", exit.CodeFailed, "forked-0: stopped")
	s.on(s.from, "topic delete forked --yes")
	s.mirror("verify old forked", exit.CodeUnhealthy, "forked-0 at offset 0: only this cluster has the record")
	s.mirror("promote old forked --source-lost", exit.CodeOK, "forked 0 3 2 2000-01-01T00:00:00.000Z")
}

func (s *sites) statusWithoutTheSource() {
	time.Sleep(3 * time.Second)
	s.mirror("status", exit.CodeUnhealthy, "state copying", "lag in records 0", "its name is taken")
	s.from.Crash(s.from.Broker(1))
	time.Sleep(8 * time.Second)
	s.mirror("status old", exit.CodeUnhealthy, "lag in records unknown", "the source is not compared")
	s.file = ""
	s.mirror("status old", exit.CodeUnhealthy, "state waiting", "the source cannot be read")
	s.mirror("delete old", exit.CodeFailed)
	s.mirror("promote old .*", exit.CodeUsage, "--source-config")
	s.mirror("promote old .* --source-lost", exit.CodeOK, "stale 0 3 2 2000-01-01T00:00:00.000Z", "stale 1 0 - -")
	s.put(s.to, "stale", 0, "d=1")
	s.mirror("delete old", exit.CodeOK)
}
