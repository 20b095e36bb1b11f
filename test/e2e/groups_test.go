package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

// groupMembers is how many consumers share a topic of four partitions.
const groupMembers = 3

// A group's coordinator is killed, and the next one is stopped. The members must continue, and no committed offset may
// be lost or decrease (I23).
func TestCommittedOffsetsOutliveTheirCoordinator(t *testing.T) {
	t.Parallel()
	const topic, group = "consumed", "readers"
	cluster := harness.Start(t,
		harness.Options{Set: []string{"offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0"}})
	createTopic(t, cluster, topic, 4, 3)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	producer, err := records.NewProducer(records.ProducerOptions{
		Seeds: cluster.BootstrapServers(), Topic: topic, InFlight: 64, PerSecond: 500,
		ValueBytes: 64, Client: []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	commits := records.NewCommits()
	var running sync.WaitGroup
	running.Go(func() { _ = producer.Run(ctx, ctx) }) // other tests check the records
	for range groupMembers {
		member := newMember(t, cluster, topic, group)
		running.Go(func() { consume(ctx, member, commits) })
	}
	admin := adminClient(t, cluster.BootstrapServers()...)
	running.Go(func() { watchOffsets(ctx, admin, topic, group, commits) })

	for _, end := range []func(string){cluster.Kill, cluster.StopNode} {
		awaitStable(t, admin, group)
		awaitCommits(t, commits)
		name := coordinatorOf(t, cluster, admin, group)
		end(name)
		t.Logf("coordinator %s exited; members committed again after %s", name, awaitCommits(t, commits))
		cluster.Restart(name)
	}
	stop()
	running.Wait()
	last := commits.Floor()
	var told map[int32]int64
	// The client may still hold a connection to the dead broker, and does not retry the lookups that precede the
	// request.
	harness.Eventually(t, patience, "the offsets are returned", func() (err error) {
		if told, err = committed(t.Context(), admin, topic, group); err == nil && len(told) == 0 {
			err = errors.New("there are none")
		}
		return err
	})
	commits.Fetched(last, told)
	for _, v := range commits.Violations() {
		t.Error(v)
	}
	t.Logf("%d commits were acknowledged, the last offsets are %v", commits.Count(), told)
}

func newMember(t *testing.T, cluster *harness.Cluster, topic, group string) *kgo.Client {
	t.Helper()
	member, err := kgo.NewClient(kgo.SeedBrokers(cluster.BootstrapServers()...),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.HeartbeatInterval(500*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	return member
}

// consume reads and commits until ctx is done. It ignores errors and continues with the next records.
func consume(ctx context.Context, member *kgo.Client, commits *records.Commits) {
	defer member.CloseAllowingRebalance()
	for ctx.Err() == nil {
		records := member.PollFetches(ctx).Records()
		if err := member.CommitRecords(ctx, records...); err == nil {
			for _, r := range records {
				commits.Answered(r.Partition, r.Offset+1)
			}
		}
		member.AllowRebalance()
	}
}

// watchOffsets polls the group's committed offsets with an admin client.
func watchOffsets(ctx context.Context, admin *kadm.Client, topic, group string, commits *records.Commits) {
	for ctx.Err() == nil {
		floor := commits.Floor()
		if told, err := committed(ctx, admin, topic, group); err == nil {
			commits.Fetched(floor, told)
		}
	}
}

func committed(ctx context.Context, admin *kadm.Client, topic, group string) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	told, err := admin.FetchOffsets(ctx, group)
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for partition, o := range told[topic] {
		err = errors.Join(err, o.Err)
		offsets[partition] = o.At
	}
	return offsets, err
}

// awaitCommits waits for new commits and returns how long that took.
func awaitCommits(t *testing.T, commits *records.Commits) time.Duration {
	t.Helper()
	begun, before := time.Now(), commits.Count()
	harness.Eventually(t, patience, "members commit", func() error {
		if now := commits.Count(); now < before+100 {
			return fmt.Errorf("%d commits, %d before", now, before)
		}
		return nil
	})
	return time.Since(begun)
}

// awaitStable waits until all members have their partitions.
func awaitStable(t *testing.T, admin *kadm.Client, group string) {
	t.Helper()
	harness.Eventually(t, patience, "the group is stable", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		described, err := admin.DescribeGroups(ctx, group)
		if g := described[group]; err == nil && (g.Err != nil || g.State != "Stable" || len(g.Members) != groupMembers) {
			err = fmt.Errorf("%s with %d members: %w", g.State, len(g.Members), g.Err)
		}
		return err
	})
}

// coordinatorOf is the node that coordinates a group.
func coordinatorOf(t *testing.T, cluster *harness.Cluster, admin *kadm.Client, group string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	found := admin.FindGroupCoordinators(ctx, group)
	if err := found.Error(); err != nil {
		t.Fatal(err)
	}
	return cluster.BrokerNode(found[group].NodeID)
}
