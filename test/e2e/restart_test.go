package e2e

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

func TestAClusterThatIsStoppedContinuesWithTheSameTopicsAndRecords(t *testing.T) {
	t.Parallel()
	continues(t, (*harness.Cluster).Stop)
}

func TestAClusterWhoseProcessesAreAllKilledAtOnceContinuesWithTheSameTopicsAndRecords(t *testing.T) {
	t.Parallel()
	continues(t, (*harness.Cluster).CrashAll)
}

// continues produces records, stops the cluster with end, restarts it, and reads them back.
func continues(t *testing.T, end func(*harness.Cluster)) {
	cluster := harness.Start(t, harness.Options{})
	created := createTopic(t, cluster, "kept", 6, 3)
	producer, err := records.NewProducer(records.ProducerOptions{
		Seeds: cluster.BootstrapServers(), Topic: "kept", InFlight: 256, ValueBytes: 100,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := producer.Send(ctx, 5000); err != nil {
		t.Fatal(err)
	}
	before := cluster.AwaitAgreement(patience)
	controllers := cluster.Controllers()

	end(cluster)
	cluster.Start()

	awaitFullISR(t, cluster, "kept")
	detail, err := topicDetail(ctx, adminClient(t, cluster.BootstrapServers()...), "kept")
	if err != nil {
		t.Fatal(err)
	}
	if len(detail.Partitions) != 6 {
		t.Errorf("%d partitions, want 6", len(detail.Partitions))
	}
	if detail.ID != created {
		t.Errorf("the topic has id %v, and was created with %v", detail.ID, created)
	}
	checkKept(t, cluster, "kept", producer.Acked())
	after := cluster.AwaitAgreement(patience)
	if after.ClusterID != before.ClusterID || after.Lineage != before.Lineage {
		t.Errorf("cluster %s lineage %v, before %s %v", after.ClusterID, after.Lineage, before.ClusterID, before.Lineage)
	}
	if after.MetadataOffset <= before.MetadataOffset || after.ControllerEpoch <= before.ControllerEpoch {
		t.Errorf("metadata offset %d and controller epoch %d did not grow from %d and %d",
			after.MetadataOffset, after.ControllerEpoch,
			before.MetadataOffset, before.ControllerEpoch)
	}
	if got := cluster.Controllers(); len(got) != 3 || got[0] != controllers[0] {
		t.Errorf("controllers are at %v now, at %v before", got, controllers)
	}
}

// A topic is created and a leader moves while a broker is down. Its first response after the restart must show both
// changes. Without a quorum it must not respond.
func TestRestartedBrokerServesNoStaleMetadata(t *testing.T) {
	t.Parallel()
	cluster := harness.Start(t, harness.Options{})
	createTopic(t, cluster, "led", 1, 3)
	awaitVisible(t, cluster, "led")
	old := leaderOf(t, cluster.BootstrapServers()[0], "led")
	name, address := cluster.BrokerNode(old), cluster.BootstrapServers()[old-1]
	other := cluster.BootstrapServers()[old%3]

	cluster.Kill(name)
	harness.Eventually(t, patience, "another broker leads", func() error {
		if now := leaderOf(t, other, "led"); now == old || now < 0 {
			return fmt.Errorf("broker %d does", now)
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := viewOf(t, other).CreateTopic(ctx, "newer", 1, 2); err != nil {
		t.Fatal(err)
	}
	cluster.StartNode(name)
	if got := firstAnswer(t, address, "newer", patience); got == nil || got.ErrorCode != 0 {
		t.Errorf("the first answer of %s about a topic that was created meanwhile: %+v", name, got)
	}
	cluster.AwaitReady(name)

	controllers := []string{"c1", "c2", "c3"}
	for _, c := range controllers {
		cluster.Pause(c)
	}
	cluster.Kill(name)
	cluster.StartNode(name)
	if got := firstAnswer(t, address, "led", 3*time.Second); got != nil {
		t.Errorf("without a quorum, the restarted broker %s returned %+v", name, got)
	}
	if leader := leaderOf(t, other, "led"); leader < 0 {
		t.Errorf("without a quorum, a broker that kept running reports leader %d", leader)
	}
	for _, c := range controllers {
		cluster.Resume(c)
	}
	if got := firstAnswer(t, address, "led", patience); got == nil || got.ErrorCode != 0 {
		t.Errorf("after the quorum recovered, %s returned %+v", name, got)
	}
}

// leaderOf returns the leader of partition 0 from one broker's metadata.
func leaderOf(t *testing.T, address, topic string) int32 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	told, err := viewOf(t, address).Topic(ctx, topic)
	if err != nil {
		t.Fatal(err)
	}
	return told.Partitions[0].Leader
}

// firstAnswer returns a starting broker's first Metadata response for a topic, or nil after the timeout.
func firstAnswer(t *testing.T, address, topic string, within time.Duration) *kmsg.MetadataResponseTopic {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	view, again := viewOf(t, address), time.NewTicker(10*time.Millisecond)
	defer again.Stop()
	for {
		told, err := view.Topic(ctx, topic)
		var code *kerr.Error
		if err == nil || errors.As(err, &code) {
			return &told
		}
		select {
		case <-ctx.Done():
			return nil
		case <-again.C:
		}
	}
}
