package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func (s *sites) commit(c *brokerdtest.Cluster, offset int64) {
	s.t.Helper()
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, offset, 7)
	s.must(kadm.NewClient(c.Client()).CommitAllOffsets(s.t.Context(), "g", offsets))
}

func (s *sites) wantOffset(want int64) {
	s.t.Helper()
	offsets, err := kadm.NewClient(s.to.Client()).FetchOffsets(s.t.Context(), "g")
	if got := offsets["t"][0]; err != nil || got.At != want || got.LeaderEpoch != -1 {
		s.t.Errorf("the group is at %+v, want %d without an epoch: %v", got, want, err)
	}
}

// commitInTransaction leaves the offset 0 of group g undecided on the source. The result commits it.
func (s *sites) commitInTransaction(topic string) (commit func()) {
	ctx, cl := s.t.Context(), s.from.Client(kgo.TransactionalID("offsets"))
	t, _ := s.from.Image().TopicByName(topic)
	id, epoch, err := cl.ProducerID(ctx)
	s.must(err)
	resp, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: "offsets", Group: "g", ProducerID: id, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: topic, TopicID: t.ID(), Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)},
		},
	}).RequestWith(ctx, cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	return func() {
		end := &kmsg.EndTxnRequest{TransactionalID: "offsets", ProducerID: id, ProducerEpoch: epoch, Commit: true}
		_, err := end.RequestWith(ctx, cl)
		s.must(err)
	}
}

func TestMirrorSyncCommitsOnlyFinalOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, access.Settings{Enabled: true, AllowIfNoACL: true}, 1)
		s.from.CreateTopic("t", 1, 1, nil)
		s.from.CreateTopic("u", 1, 1, nil)
		fillTopic(t, s.from, "t", 10)
		s.mirror("create old --topics t|u --groups none", exit.CodeOK)
		s.mirror("sync old --group g", exit.CodeFailed, `the source has no group "g"`)
		if _, created := s.from.Image().TopicByName(fsm.OffsetsTopic); created {
			t.Error("the command has created a topic on the source")
		}
		member := s.from.Client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
		member.PollFetches(t.Context())
		s.must(member.CommitUncommittedOffsets(t.Context()))
		s.mirror("sync old --group g --timeout 2s",
			exit.CodeFailed, `group g is not empty on the source, but in the state "Stable"`)
		time.AfterFunc(2*time.Second, member.Close)
		s.mirror("sync old --group g", exit.CodeOK, "g t 0 - 10", "committed 1 offset")
		s.wantOffset(10)

		s.commit(s.from, 4)
		s.mirror("sync old --group g", exit.CodeFailed, "is at offset 10 of t-0 here, and only at 4", "--force")
		s.mirror("sync old --group g --force --dry-run", exit.CodeOK, "g t 0 10 4")
		s.wantOffset(10)
		s.mirror("sync old --group g --force", exit.CodeOK)
		s.wantOffset(4)

		// A request for all offsets lists neither a first one that is undecided, nor a topic that is hidden.
		commit := s.commitInTransaction("u")
		s.mirror("sync old --group g --timeout 1s", exit.CodeFailed, "the offset of group g for u-0 is not final")
		commit()
		s.mirror("sync old --group g", exit.CodeOK, "g u 0 - 0")
		s.on(s.from, "acl add --allow-principal User:other --operation read --topic u")
		s.mirror("sync old --group g", exit.CodeOK, "warning: the source hides the offsets of group g in topic u")

		s.mirror("alter old --paused", exit.CodeOK)
		s.to.AwaitSame()
		fillTopic(t, s.from, "t", 2)
		s.commit(s.from, 12)
		s.mirror("sync old --group g --timeout 2s", exit.CodeFailed, "t-0 is copied up to offset 10, and group g is at 12")
		s.mirror("alter old --paused=false", exit.CodeOK)
		s.mirror("sync old --group g", exit.CodeOK, "g t 0 4 12")

		s.syncAfterThePromotion()
	})
}

// After the promotion the group passes an aborted transaction there. Its offsets hold other records here.
func (s *sites) syncAfterThePromotion() {
	t := s.t
	topic, _ := s.to.Image().TopicByName("t")
	_, err := s.to.Controller().PromoteTopics(t.Context(), &controllerv1.PromoteTopicsRequest{
		Mirror: "old", Topics: []*controllerv1.KnownTopic{{Name: "t", TopicId: topic.ID().Bytes()}},
	})
	s.must(err)
	s.to.AwaitSame()
	fillTopic(t, s.to, "t", 3)
	aborted := s.from.Client(kgo.TransactionalID("tx"))
	s.must(aborted.BeginTransaction())
	s.must(aborted.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	s.must(aborted.EndTransaction(t.Context(), kgo.TryAbort))
	time.Sleep(time.Second)
	s.commit(s.from, 14)
	s.mirror("sync old --group g", exit.CodeOK, "g t 0 12 12")
	fillTopic(t, s.from, "t", 1)
	s.mirror("sync old --group g", exit.CodeFailed, "t-0 has new records on the source up to offset 14")
	fillTopic(t, s.from, "t", 1)
	s.commit(s.from, 16)
	s.on(s.from, "topic trim t --before 16 --yes")
	s.mirror("sync old --group g", exit.CodeFailed, "t-0 starts at offset 16 on the source, but ends at 15 here")
}

func TestMirrorSyncLeavesOutFences(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, access.Settings{Enabled: true, AllowIfNoACL: true}, 1)
		const fence = "acl add --deny-principal User:* --operation write --topic "
		s.on(s.from, "acl add --allow-principal User:a --operation read --topic t", fence+"t", fence+"frozen",
			"quota set user a producer_byte_rate=1000")
		s.on(s.to, "acl add --allow-principal User:b --operation read --topic t", fence+"frozen",
			"quota set user b producer_byte_rate=5", "acl add --allow-principal User:ANONYMOUS --operation read --topic t")
		s.mirror("sync --acls --quotas --dry-run", exit.CodeOK, "the plan has 2 steps", "2 unlisted objects")
		s.mirror("sync --acls --quotas --prune", exit.CodeOK, "it has the form of a fence", "applied 4 steps")
		s.mirror("sync --acls --quotas --prune", exit.CodeOK, "the cluster matches the source")
		got := toolOf(s.to.Quorum).output(t, "export --kind acls,quotas")
		if strings.Count(got, "deny") != 1 || strings.Contains(got, "User:b") || !strings.Contains(got, "1000") ||
			!strings.Contains(got, "User:ANONYMOUS") { // the caller's name at the brokers
			t.Errorf("the cluster has\n%s", got)
		}
	})
}

func TestMirrorSyncPrunesNothingForASourceWithoutAnAuthorizer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, access.Settings{}, 1)
		s.on(s.to, "acl add --allow-principal User:b --operation read --topic t")
		s.mirror("sync --acls --prune --yes", exit.CodeOK, "the source has no authorizer", "nothing to do")
	})
}

func TestMirrorCheckNamesWhatBlocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSites(t, access.Settings{Enabled: true, AllowIfNoACL: true}, 1)
		s.on(s.from, "topic create audit --config max.message.bytes=104857601", "topic create secret", "user set alice",
			"quota set user a producer_byte_rate=1")
		fillTopic(t, s.from, "audit", 2)
		open := s.from.Client(kgo.TransactionalID("tx"))
		s.must(open.BeginTransaction())
		s.must(open.ProduceSync(t.Context(), &kgo.Record{Topic: "audit"}).FirstErr())
		s.mirror("check", exit.CodeOK, "source Skiff, 1 broker, 2 topics, 2 partitions, 2", "1 SCRAM user", "1 quota",
			"by hand max.message.bytes allows batches above 100 MiB in 1 topic (audit)")

		s.must(open.ProduceSync(t.Context(),
			&kgo.Record{Topic: "secret", Timestamp: time.Now().Add(-50 * time.Hour)}).FirstErr())
		s.mirror("check", exit.CodeUnhealthy, "blocks secret-0: a transaction is open whose first record is 2d2h old")
		s.must(open.EndTransaction(t.Context(), kgo.TryAbort))
		s.on(s.from, "acl add --allow-principal User:ANONYMOUS --operation describe --topic secret")
		s.mirror("check", exit.CodeUnhealthy, "may not read 1 topic (secret)", "cannot read the configs of 1 topic (secret)")
		s.mirror("check --exclude-topics secret", exit.CodeOK, "1 ACL")
		s.mirror("check --topics hidden", exit.CodeUnhealthy, "blocks the login sees no topic")
		writeText(t, s.file, "bootstrap.servers=b1:9192\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\n"+
			"sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required;")
		s.mirror("check", exit.CodeUnhealthy, "blocks", "GSSAPI")
	})
}
