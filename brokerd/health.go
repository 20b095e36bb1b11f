package brokerd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/refusal"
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
			DurationMs: time.Since(f.Since).Milliseconds(), Partitions: int32(f.Partitions), Topic: f.Topic, PartitionId: f.Partition,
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
			list = append(list, &quorumv1.FailedReplica{Topic: topic.Name(), PartitionId: id.Partition, Error: healthText(err), Denied: denied})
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
		return cmp.Or(cmp.Compare(b.GetState(), a.GetState()), cmp.Compare(len(b.GetLargestTopics()), len(a.GetLargestTopics())))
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
		h.FetchFailures, h.GivenUp, h.FailedReplicas = atMost(h.FetchFailures, n), atMost(h.GivenUp, n), atMost(h.FailedReplicas, n)
		h.Directories, h.Certificates = atMost(h.Directories, 4*n), atMost(h.Certificates, n)
		h.OldTransactions = atMost(h.OldTransactions, n)
		if n == 0 || proto.Size(h) <= client.HealthBytesMax {
			return h
		}
	}
}

func atMost[T any](list []T, n int) []T { return list[:min(len(list), n)] }
