package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// fullPercent is the share of the disks that a first copy may fill.
	fullPercent = 80
	// firstReportsTimeout covers a broker's first contact and two of its health reports.
	firstReportsTimeout = 8 * time.Second
)

// CheckNewTopics looks at the topics that m, which need not exist yet, would begin to copy. It returns an error for
// what is dangerous, or with force only warns. It needs Cluster, Source and the record, and sets the rest.
func (m *Mirror) CheckNewTopics(ctx context.Context, force bool) error {
	read, err := m.Cluster.ImageAt(ctx, "")
	if m.Image = read.Value; err != nil {
		return err
	}
	if m.Source.ClusterID == m.Image.ClusterID() {
		return exit.Refused("correct bootstrap.servers in the file of --source-config",
			"the source is this cluster itself, or a restored copy of it: both have the id %s", m.Source.ClusterID)
	}
	if m.Selector, err = m.Mirror.Selector(); err != nil {
		return exit.Usage("pass fewer or shorter patterns", "%w", err)
	}
	names, err := m.uncopiedTopics(ctx)
	if err != nil {
		return err
	}
	exists := inspect.TopicIn(m.Image)
	if taken := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !exists(name) }); len(taken) > 0 {
		m.warn("these topics exist here, so they are not copied: %s", human.List(taken))
	}
	if names = slices.DeleteFunc(names, exists); len(names) == 0 {
		m.warn("the source has no new topic that matches; a pattern must match the whole name")
		return nil
	}
	reports, _ := m.awaitReports(ctx, func(h *quorumv1.BrokerHealth) bool { return h != nil }) // the checks name a gap
	if balance, _ := m.Cluster.Balance(ctx); balance.Mode == "auto" {                          // it is only for a warning
		m.warn("with balance.mode=auto, the balancer plans with half-copied sizes; turn it off during the first copy")
	}
	replicas := m.checkDurability(ctx, names)
	for _, danger := range []*exit.Error{m.checkSpace(ctx, names, replicas, reports), m.checkACLs(ctx, names, reports)} {
		if danger != nil && !force {
			danger.Fix += "; --force skips this check"
			return danger
		} else if danger != nil {
			m.warn("%s", danger.Cause)
		}
	}
	return nil
}

// defaults returns the replication factor and the min.insync.replicas of a new mirrored topic. The active broker with
// the lowest id creates it, with its own default.replication.factor if it sets one, and otherwise with the quorum's.
func (m *Mirror) defaults(ctx context.Context, topic string) (replicas, inSync int, err error) {
	var values []inspect.ConfigValue
	for b := range m.Image.Brokers() {
		if b.Active() {
			values, err = m.Cluster.EffectiveConfigs(ctx, m.Image, fsm.BrokerResource(fmt.Sprint(b.ID)))
			break
		}
	}
	replicas = -1
	for _, v := range values { // the broker has validated them
		if v.Key == topicconfig.MinInSyncReplicas {
			inSync, _ = strconv.Atoi(v.Value)
		} else if v.Key == "default.replication.factor" && v.Source != kmsg.ConfigSourceDefaultConfig.String() {
			replicas, _ = strconv.Atoi(v.Value)
		}
	}
	resp, failed := m.Cluster.QuorumClient().CreateTopics(ctx, &controllerv1.CreateTopicsRequest{
		ValidateOnly: true,
		Topics:       []*controllerv1.CreatableTopic{{Name: topic, NumPartitions: 1, ReplicationFactor: int32(replicas)}},
	})
	for _, t := range resp.GetTopics() {
		if replicas = max(replicas, int(t.GetReplicationFactor())); t.GetError() != nil {
			failed = fmt.Errorf("a trial to create topic %s fails: %s", topic, t.GetError().GetMessage())
		}
	}
	return replicas, inSync, cmp.Or(err, failed)
}

// checkDurability warns about topics that would be less safe here. It returns their replication factor here.
func (m *Mirror) checkDurability(ctx context.Context, names []string) int {
	replicas, inSync, unknown := m.defaults(ctx, names[0])
	topics, failed := m.Source.Admin.ListTopics(ctx, names...)
	configs, err := m.Source.Configs(ctx, names)
	if err = cmp.Or(unknown, failed, err); err != nil {
		m.warn("cannot compare the replication factors: %v", err)
		return max(replicas, min(3, m.Image.NumBrokers()))
	}
	var thin, lax []string
	for _, name := range names {
		if topics[name].Partitions.NumReplicas() > replicas {
			thin = append(thin, name)
		}
		if n, _ := strconv.Atoi(configs[name].Values[topicconfig.MinInSyncReplicas]); n > inSync {
			lax = append(lax, name)
		}
	}
	if len(thin) > 0 {
		m.warn("default.replication.factor is %d here, and the source has more replicas of %s", replicas, human.List(thin))
	}
	if len(lax) > 0 {
		m.warn("min.insync.replicas is %d here, and higher on the source for %s", inSync, human.List(lax))
	}
	return replicas
}

// checkSpace adds the largest replica of each of the source's partitions to what the brokers' disks hold.
func (m *Mirror) checkSpace(
	ctx context.Context, names []string, replicas int, reports map[int32]*quorumv1.HealthReport,
) *exit.Error {
	size, known := m.Source.size(ctx, names)
	if !known || len(reports) == 0 {
		m.warn("the disk space is not checked: that needs Describe on the source's cluster, and reports of the brokers here")
	}
	maps.DeleteFunc(reports, func(id int32, _ *quorumv1.HealthReport) bool {
		b, registered := m.Image.Broker(id)
		return !registered || !b.Active()
	})
	return checkFits(size*int64(replicas), reports)
}

// size adds up the largest replica of each partition of the topics, whose names must be sorted.
func (s *Source) size(ctx context.Context, names []string) (bytes int64, known bool) {
	dirs, err := s.Admin.DescribeAllLogDirs(ctx, nil)
	sizes := map[inspect.PartitionID]int64{}
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if _, wanted := slices.BinarySearch(names, p.Topic); wanted {
				id := inspect.PartitionID{Topic: p.Topic, Partition: p.Partition}
				sizes[id] = max(sizes[id], p.Size)
			}
		})
	})
	for _, size := range sizes {
		bytes += size
	}
	return bytes, err == nil && len(sizes) > 0
}

// checkFits accepts a copy that needs less than 1 % of the disks, such as a trial on a full laptop.
func checkFits(needed int64, reports map[int32]*quorumv1.HealthReport) *exit.Error {
	var used, total int64
	for _, r := range reports {
		counted := map[[2]int64]bool{} // directories of one size and, within 64 MiB, one free space share a file system
		for _, d := range r.GetHealth().GetDirectories() {
			numbers := [2]int64{d.GetTotalBytes(), d.GetFreeBytes() >> 26}
			if !counted[numbers] {
				counted[numbers], total, used = true, total+d.GetTotalBytes(), used+d.GetTotalBytes()-d.GetFreeBytes()
			}
		}
	}
	if total > 0 && needed > total/100 && used+needed > total/100*fullPercent {
		return exit.Failed("add disks or brokers, or copy fewer topics",
			"the copy needs %s with its replicas, which would fill the brokers' disks to %d %%; the limit is %d %%",
			human.Bytes(needed), (used+needed)*100/total, fullPercent)
	}
	return nil
}

// checkACLs fails if the copied records would be open to more principals than on the source.
func (m *Mirror) checkACLs(ctx context.Context, names []string, reports map[int32]*quorumv1.HealthReport) *exit.Error {
	acls, err := m.Source.acls(ctx)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return exit.Failed("give the user of --source-config Describe on the cluster", "read the source's ACLs: %w", err)
	}
	acls = slices.DeleteFunc(acls, func(a fsm.ACL) bool {
		return IsFence(a) || !slices.ContainsFunc(names, func(name string) bool { return coversTopic(a, name) })
	})
	for b := range m.Image.Brokers() {
		if h := reports[b.ID].GetHealth(); len(acls) > 0 && h == nil && b.Active() {
			return exit.Failed("run `skiff doctor`", "broker %d has not reported whether it enforces ACLs", b.ID)
		} else if len(acls) > 0 && h != nil && !h.GetHasAuthorizer() {
			return exit.Failed("set authorizer.class.name on all brokers",
				"the source has %s for these topics, but broker %d enforces none, so any client could read them",
				human.Count(len(acls), "ACL"), b.ID)
		}
	}
	here := map[fsm.ACL]bool{}
	for a := range m.Image.ACLs() {
		here[a.Binding()] = true
	}
	if missing := slices.DeleteFunc(acls, func(a fsm.ACL) bool { return here[a] }); len(missing) > 0 {
		return exit.Failed("run `skiff mirror sync --acls` first",
			"this cluster lacks %s of the source for these topics, for example one of %q for %q",
			human.Count(len(missing), "ACL"), missing[0].Principal, missing[0].ResourceName)
	}
	return nil
}

// FirstProblems waits until each active broker has reached the source of a new mirror, or has reported why it cannot.
func (m *Mirror) FirstProblems(ctx context.Context) ([]inspect.MirrorProblem, error) {
	ctx, cancel := context.WithTimeout(ctx, m.Cluster.Config().Timeout+firstReportsTimeout)
	defer cancel()
	if err := m.Reload(ctx); err != nil {
		return nil, err
	}
	_, silent := m.awaitReports(ctx, func(h *quorumv1.BrokerHealth) bool {
		return slices.ContainsFunc(h.GetMirrors(), func(h *quorumv1.MirrorHealth) bool {
			return h.GetName() == m.Name && (h.GetContactAgeMs() >= 0 || len(h.GetProblems()) > 0)
		})
	})
	if len(silent) > 0 {
		m.warn("brokers %s have not reached the source yet; watch `skiff mirror status`", human.List(silent))
	}
	return m.summary(ctx).Problems, nil
}

// awaitReports waits briefly until the report of each active broker passes a test. silent lists the others.
func (m *Mirror) awaitReports(
	ctx context.Context, ok func(*quorumv1.BrokerHealth) bool,
) (reports map[int32]*quorumv1.HealthReport, silent []int32) {
	for deadline := time.Now().Add(firstReportsTimeout); ; silent = nil {
		reports, _ = m.Cluster.HealthReports(ctx) // without them, every broker is silent
		for b := range m.Image.Brokers() {
			if b.Active() && !ok(reports[b.ID].GetHealth()) {
				silent = append(silent, b.ID)
			}
		}
		if len(silent) == 0 || time.Now().After(deadline) || !sleep.For(ctx, 2*pause) {
			return reports, silent
		}
	}
}
