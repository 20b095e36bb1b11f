package brokerd

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/mirror"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/internal/wire"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func (b *Broker) newMirrors(peers txn.Peers) *mirror.Manager {
	settings := b.cfg.Mirror
	settings.TopicsInterval = cmp.Or(settings.TopicsInterval, mirror.DefaultTopicsInterval)
	settings.GroupsInterval = cmp.Or(settings.GroupsInterval, mirror.DefaultGroupsInterval)
	return mirror.New(mirror.Config{
		Settings: settings, NodeID: b.cfg.NodeID, BrokerEpoch: b.session.epoch, Replica: b.replicas.Mirror,
		FollowTopics: b.client.FollowTopics, Static: b.cfg.Topics, ReplicationFactor: b.cfg.AutoCreated.ReplicationFactor,
		Memory:        source.NewMemory(int(BudgetsFor(b.cfg.MemoryLimit).Replication), b.cfg.Limits.RequestBytesMax),
		PlainBytesMax: plainBytesFor(b.cfg.MemoryLimit), Dial: b.cfg.Dial, Logger: b.logger.Named("mirror"),
		MemoryLimit: b.cfg.MemoryLimit,
		Groups: mirror.Coordinator{
			Coordinates: b.groups.Coordinates, Copy: b.groups.Copy, BytesMax: int(BudgetsFor(b.cfg.MemoryLimit).Groups),
			CreateTopic: func(ctx context.Context) error { return b.server.CreateOffsetsTopic(ctx) },
			Leaders: lag.Config{
				NodeID: b.cfg.NodeID, Backlog: b.replicas.Backlog,
				Connect: func(ctx context.Context, id int32) (*wire.Conn, error) { return peers.Connect(ctx, id, "mirror") },
			},
		},
	})
}

// mirrorHealth returns copies for a health report, with short texts.
func mirrorHealth(reports []mirror.Report) (list []*quorumv1.MirrorHealth) {
	for _, r := range reports {
		h := proto.CloneOf(r.Health)
		for _, p := range h.Problems {
			p.Topic, p.Group, p.Detail = shortText(p.Topic), shortText(p.Group), shortText(p.Detail)
		}
		list = append(list, h)
	}
	return list
}

// The metrics of mirrors. They cover the partitions that this broker leads.
var (
	mirrorPartitions = describe("skiff_mirror_partitions",
		"Mirrored partitions that this broker leads, by state: copying, waiting, or stopped until an operator acts.",
		"mirror", "state")
	mirrorProblems = describe("skiff_mirror_problems",
		"Problems of a mirror on this broker. `skiff mirror status` lists them.", "mirror")
	mirrorLagRecords = describe("skiff_mirror_lag_records",
		"Offsets that this broker has yet to copy, as of its last contact with the source. It is absent while it is unknown.",
		"mirror")
	mirrorLagSeconds = describe("skiff_mirror_lag_seconds",
		"Age of the oldest copy among the partitions that this broker leads. It grows while the source is down, and is absent while it is unknown.",
		"mirror")
	mirrorCopied = describe("skiff_mirror_copied_bytes_total", "Record bytes that this broker has copied from the source.",
		"mirror")
	mirrorSkipped = describe("skiff_mirror_skipped_records_total",
		"Offsets that the source deleted before they were copied. Consumers here skip them without an error.", "mirror")
)

func (out sink) mirrors(reports []mirror.Report) {
	for _, r := range reports {
		h, name := r.Health, r.Health.GetName()
		out.gauge(mirrorPartitions, float64(h.GetCopying()), name, "copying")
		out.gauge(mirrorPartitions, float64(h.GetWaiting()), name, "waiting")
		out.gauge(mirrorPartitions, float64(h.GetStopped()), name, "stopped")
		out.gauge(mirrorProblems, float64(len(h.GetProblems())+int(h.GetProblemsOmitted())), name)
		out.counter(mirrorCopied, float64(r.CopiedBytes), name)
		out.counter(mirrorSkipped, float64(r.SkippedRecords), name)
		if h.GetUnmeasured() == 0 {
			out.gauge(mirrorLagRecords, float64(h.GetLagRecords()), name)
			out.gauge(mirrorLagSeconds, float64(h.GetLagMs())/1000, name)
		}
	}
}
