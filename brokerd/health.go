package brokerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// healthInterval is the time between two health reports. It is short, so that `skiff doctor` sees a fault long before
	// the ISR shrinks.
	healthInterval = 2 * time.Second
	// healthPause is the least time between two reports. A new refusal is reported early.
	healthPause = 250 * time.Millisecond
	// healthItemsMax and healthTextBytesMax limit the lists and the errors in a report (I20).
	healthItemsMax     = 16
	healthTextBytesMax = 400
)

// reportHealth sends the health report to all quorum nodes until ctx is done
// (docs/internals/design/tools.md#health-reports).
func (b *Broker) reportHealth(ctx context.Context) {
	var progress catchUp
	for begun := time.Now(); sleep.For(ctx, healthPause); begun = time.Now() {
		if late := time.Since(begun) - healthPause; late > healthPause {
			b.refusals.Add(refusal.Event{Reason: "the process does not get the CPU in time", Fields: []any{"timer_late_by", late.Round(time.Millisecond)}})
		}
		select {
		case <-time.After(healthInterval - healthPause):
		case <-b.refusals.Began():
		case <-ctx.Done():
			return
		}
		if img := b.metadata.Image(); img != nil {
			progress.update(img, b.cfg.NodeID, b.replicas.Lag, time.Now())
			h := b.health(img)
			h.OutOfSyncMs, h.MoveStalledMs = progress.outOfSync.Milliseconds(), progress.moveStalled.Milliseconds()
			b.sendHealth(ctx, h)
		}
	}
}

// reportExit sends a last report with the error that stops the process.
func (b *Broker) reportExit(cause error) {
	b.exitError.Store(&cause)
	if img := b.metadata.Image(); img != nil {
		b.sendHealth(context.Background(), b.health(img))
	}
}

func (b *Broker) sendHealth(ctx context.Context, h *quorumv1.BrokerHealth) {
	if h.GetBrokerEpoch() >= 0 {
		b.client.ReportHealth(ctx, &quorumv1.ReportHealthRequest{BrokerId: b.cfg.NodeID, Health: shorten(h)})
	}
}

// health builds a report. No part may wait for a disk or for a partition's mutex, because a hung disk must be reported
// too.
func (b *Broker) health(img *fsm.Image) *quorumv1.BrokerHealth {
	h := &quorumv1.BrokerHealth{
		BrokerEpoch:    b.session.epoch(),
		Directories:    b.directoryHealth(),
		FetchFailures:  b.fetchFailures(img),
		Certificates:   b.listenerCertificates(),
		Mirrors:        mirrorHealth(b.mirrors.Reports()),
		HasAuthorizer:  b.authorizer != nil,
		FailedReplicas: b.failedReplicas(img),
		MetadataError:  healthText(cmp.Or(b.metadata.Frozen(), b.metadata.Alarm())),
	}
	stats := b.server.Stats()
	h.Traffic = &quorumv1.BrokerTraffic{
		Connections: int32(stats.Connections), RecordsIn: stats.Traffic.MessagesIn, BytesIn: stats.Traffic.BytesIn,
		BytesOut: stats.Traffic.BytesOut, ReplicationBytesOut: stats.Traffic.ReplicationBytesOut,
	}
	h.Refusals = b.refusals.Report(b.refusingStates(img)...)
	addGivenUp(h, b.replicas.GivenUp())
	b.addTransactions(h)
	if cause := b.exitError.Load(); cause != nil {
		h.ExitError = healthText(*cause)
	}
	return h
}

func (b *Broker) fetchFailures(img *fsm.Image) (list []*quorumv1.FetchFailure) {
	for _, f := range b.replicas.FetchFailures() {
		out := &quorumv1.FetchFailure{
			LeaderId: f.Leader, Step: f.Step, Error: healthText(f.Err), Failure: client.DialFailureOf(f.Err),
			DurationMs: time.Since(f.Since).Milliseconds(),
			Partitions: int32(f.Partitions), Topic: f.Topic, PartitionId: f.Partition,
		}
		if leader, ok := img.Broker(f.Leader); ok {
			if l, ok := leader.Listener(b.cfg.InterBroker); ok {
				out.Address = l.Address()
			}
		}
		list = append(list, out)
	}
	return list
}

func (b *Broker) listenerCertificates() (list []*quorumv1.ListenerCertificate) {
	for _, l := range b.cfg.Listeners {
		if l.Security.TLS != nil {
			s := l.Security.TLS.Status()
			list = append(list, &quorumv1.ListenerCertificate{Listener: l.Name, ExpiresMs: s.Expires.UnixMilli(), ReloadError: shortText(s.ReloadError)})
		}
	}
	return list
}

func (b *Broker) failedReplicas(img *fsm.Image) (list []*quorumv1.FailedReplica) {
	for id, err := range b.replicas.FailedReplicas() {
		if topic, ok := img.Topic(id.Topic); ok {
			denied := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
			list = append(list,
				&quorumv1.FailedReplica{Topic: topic.Name(), PartitionId: id.Partition, Error: healthText(err), Denied: denied})
		}
	}
	slices.SortFunc(list, func(a, b *quorumv1.FailedReplica) int {
		return cmp.Or(cmp.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetPartitionId(), b.GetPartitionId()))
	})
	return list
}

// healthText formats an error, which may be nil, for a report.
func healthText(err error) string { return shortText(text(err)) }

// shortText returns one short line. Protobuf rejects a whole message with invalid UTF-8.
func shortText(s string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(s[:min(len(s), healthTextBytesMax)], "\n", "; "), "?")
}

// shorten cuts the lists of a report until it fits. It keeps the directories that have a problem.
func shorten(h *quorumv1.BrokerHealth) *quorumv1.BrokerHealth {
	slices.SortStableFunc(h.Directories, func(a, b *quorumv1.DirectoryHealth) int {
		return cmp.Or(cmp.Compare(b.GetState(), a.GetState()),
			cmp.Compare(len(b.GetLargestTopics()), len(a.GetLargestTopics())))
	})
	for _, d := range h.Directories {
		d.Path, d.Error = shortText(d.GetPath()), shortText(d.GetError())
	}
	for _, t := range h.GivenUp {
		t.Path = strings.ToValidUTF8(t.GetPath(), "?")
	}
	// Clients can cause refusals, so these must not take the space of the other lists.
	for size, i := 0, 0; i < len(h.Refusals); i++ {
		if size += proto.Size(h.Refusals[i]); size > client.HealthBytesMax/2 {
			h.Refusals, h.RefusalsOmitted = h.Refusals[:i], int32(len(h.Refusals)-i)
		}
	}
	for n := healthItemsMax; ; n /= 2 {
		h.FetchFailures, h.GivenUp, h.FailedReplicas = atMost(h.FetchFailures,
			n), atMost(h.GivenUp, n), atMost(h.FailedReplicas, n)
		h.Directories, h.Certificates = atMost(h.Directories, 4*n), atMost(h.Certificates, n)
		h.OldTransactions = atMost(h.OldTransactions, n)
		for _, m := range h.Mirrors {
			m.ProblemsOmitted += int32(max(len(m.Problems)-n, 0))
			m.Problems = atMost(m.Problems, n)
		}
		if n == 0 || proto.Size(h) <= client.HealthBytesMax {
			return h
		}
	}
}

func atMost[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// hungAfter is how long a write or sync may take before its disk is reported as hung. A busy disk can need a second or
// two. A hung directory stays online, because the disk may return without having lost anything.
const hungAfter = 5 * time.Second

// directoryHealth describes the log directories. If the metadata log is outside of them, it adds that directory while
// it hangs.
func (b *Broker) directoryHealth() (list []*quorumv1.DirectoryHealth) {
	waiting, holder := b.metadata.Waiting(), b.directories.Metadata
	for _, d := range b.replicas.DirectoryHealth() {
		if holder != nil && holder.Path == d.Path {
			d.Waiting = max(d.Waiting, waiting)
		}
		list = append(list, describeDirectory(d))
	}
	if holder == nil && waiting >= hungAfter {
		list = append(list,
			describeDirectory(replica.DirectoryHealth{Directory: replica.Directory{Path: b.cfg.MetadataDir}, Waiting: waiting}))
	}
	return list
}

func describeDirectory(d replica.DirectoryHealth) *quorumv1.DirectoryHealth {
	out := &quorumv1.DirectoryHealth{
		Path: d.Path, State: quorumv1.DirectoryState_DIRECTORY_STATE_OK,
		FreeBytes: d.FreeBytes, TotalBytes: d.TotalBytes, ReserveBytes: d.ReserveBytes,
		JournalDamage: d.JournalDamage, NoJournal: d.NoJournal,
	}
	if !d.ID.IsZero() {
		out.DirectoryId = d.ID.Bytes()
	}
	switch {
	case d.Err != nil:
		out.State, out.Error = quorumv1.DirectoryState_DIRECTORY_STATE_FAILED, healthText(d.Err)
	case d.Waiting >= hungAfter:
		out.State, out.Error = quorumv1.DirectoryState_DIRECTORY_STATE_HUNG, fmt.Sprintf("a write or sync has not returned for %s", d.Waiting.Round(time.Second))
	case d.Full:
		out.State = quorumv1.DirectoryState_DIRECTORY_STATE_FULL
	}
	for _, t := range d.Largest {
		out.LargestTopics = append(out.LargestTopics, &quorumv1.TopicSize{Topic: t.Topic, SizeBytes: t.SizeBytes})
	}
	return out
}

// addGivenUp adds the newest tails that may hold acknowledged records to a report. Those that still have their records
// come first, because an operator can act on them.
func addGivenUp(h *quorumv1.BrokerHealth, tails []stray.Tail) {
	tails = slices.SortedStableFunc(slices.Values(tails), func(a, b stray.Tail) int {
		return cmp.Or(cmp.Compare(min(b.Bytes, 1), min(a.Bytes, 1)), b.Since.Compare(a.Since))
	})
	h.GivenUpCount = int32(len(tails))
	for _, t := range atMost(tails, healthItemsMax) {
		h.GivenUp = append(h.GivenUp, &quorumv1.GivenUpRecords{
			Topic: t.Topic, PartitionId: t.ID.Partition, FirstOffset: t.First, LastOffset: t.Last, LeaderEpoch: t.LeaderEpoch,
			TimeMs: t.Since.UnixMilli(), Path: t.Path, Kept: t.Bytes > 0 || t.Err != nil,
		})
	}
}

// refusingStates returns the states in which the broker refuses some clients, or soon will.
func (b *Broker) refusingStates(img *fsm.Image) (list []refusal.Event) {
	add := func(reason, fix string, fields ...any) {
		list = append(list, refusal.Event{Reason: reason, Fields: append(fields, "fix", fix)})
	}
	for _, l := range b.cfg.Listeners {
		const fix = "check sasl.oauthbearer.jwks.endpoint.url, and that the broker can read the keys there"
		if missing, err := l.Security.SASL.SigningKeys(); missing && err != nil {
			add("no signing keys for OAUTHBEARER, so every token is refused", fix, "listener", l.Name, "error", err)
		} else if err != nil {
			add("cannot refresh the signing keys for OAUTHBEARER, so tokens with a new key are refused",
				fix, "listener", l.Name, "error", err)
		}
	}
	for _, topic := range b.server.MissingInternalTopics(img) {
		clients, key := "consumer groups", "offsets.topic.replication.factor"
		if topic == fsm.TransactionsTopic {
			clients, key = "transactional producers", "transaction.state.log.replication.factor"
		}
		fix := "start more brokers; only if the cluster is meant to be this small, lower " + key + " and restart the brokers"
		for other := range img.Brokers() {
			if other.Cordoned() {
				fix = fmt.Sprintf("remove cordoned.log.dirs from broker %d and restart it, or start more brokers", other.ID)
			} else if !other.AcceptsReplicas() {
				fix = fmt.Sprintf("run `skiff broker resume %d`, or start more brokers", other.ID)
			}
		}
		add(clients+" cannot start, because the replication factor of "+topic+" exceeds the number of usable brokers", fix)
	}
	stats := b.transactions.Stats()
	if stats.IDBytes > stats.IDBytesMax-stats.IDBytesMax/10 {
		add("transactional ids use over 90% of their memory; when it is full, producers with a new id cannot start",
			"lower transactional.id.expiration.ms and restart the brokers, or give them more memory",
			"used", stats.IDBytes, "limit", stats.IDBytesMax)
	}
	if len(stats.Blocked) > 0 {
		add("a transactional id is blocked, because its last record is malformed",
			"if a newer build wrote the record, upgrade the broker; otherwise give the producer another id, and run `skiff txn hanging`. `skiff txn list --state Blocked` lists all such ids",
			"transactional_id", stats.Blocked[0])
	}
	return list
}

const (
	// oldTransactionAge is the age from which `skiff doctor` asks the coordinators about a transaction.
	oldTransactionAge = 10 * time.Second
	// abortGrace is the time that a coordinator may need to abort a transaction after its timeout, with a failover.
	abortGrace = time.Minute
)

// watchTransactions keeps the oldest open transactions ready for the health report, until ctx is done. The report
// cannot read them itself, because that takes the mutexes of partitions.
func (b *Broker) watchTransactions(ctx context.Context) {
	for sleep.For(ctx, healthInterval) {
		open := atMost(b.replicas.OpenTransactions(), healthItemsMax)
		b.openTransactions.Store(&open)
	}
}

func (b *Broker) addTransactions(h *quorumv1.BrokerHealth) {
	open := b.openTransactions.Load()
	if open == nil {
		return
	}
	for _, p := range *open {
		if age := time.Since(p.Oldest.Started); age >= oldTransactionAge {
			h.OldTransactions = append(h.OldTransactions, &quorumv1.OldTransaction{
				Topic: p.Topic, PartitionId: p.ID.Partition, ProducerId: p.Oldest.ProducerID, FirstOffset: p.Oldest.FirstOffset,
				AgeMs: age.Milliseconds(), Overdue: age-abortGrace > b.cfg.Transactions.WithDefaults().TimeoutMax,
			})
		}
	}
}
