package moves

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

var (
	full = flag.Bool("full", false, "run at full size: 300 partitions on 6 brokers in 3 racks, with 100 reassignments")
	out  = flag.String("out", "", "file for the report in Markdown")
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(harness.Main(m))
}

const (
	// patience is the timeout for steps that take seconds on an idle machine.
	patience = 2 * time.Minute
	// evenWithin is how long leaders may stay unbalanced after the last restart.
	evenWithin = 60 * time.Second
	// failover is the longest time that a partition may be without a leader: a session of 2 s, its expiry, and an
	// election.
	failover = 5 * time.Second
)

// size is the scale of a run.
type size struct {
	brokers int
	// rolled and moved are the partition counts of the rolling restart and of the reassignment.
	rolled, moved, movedReplicas int
	leave                        []int32
	// perSecond is the record rate of each producer.
	perSecond int
	set       []string
}

func sizes() size {
	if *full {
		return size{brokers: 6, rolled: 300, moved: 100, movedReplicas: 3, leave: []int32{1, 2, 3}, perSecond: 1000}
	}
	return size{
		brokers: 3, rolled: 30, moved: 10, movedReplicas: 2, leave: []int32{1},
		perSecond: 200, set: []string{"leader.imbalance.check.interval.seconds=1"},
	}
}

// Under load, every node is restarted, and then a target broker of a reassignment dies. The history must show every
// change, and no long period without a leader.
func TestPartitionsKeepALeaderDuringRestartsAndMoves(t *testing.T) {
	m := &moves{size: sizes(), report: newReport(t)}
	m.Cluster = harness.Start(t, harness.Options{Brokers: m.size.brokers, Racks: []string{"a", "b", "c"}, Set: m.size.set})
	m.seen = observe(t, m.Controllers())
	t.Run("rolling restart", func(t *testing.T) { rollingRestart(t, m) })
	t.Run("reassignment whose destination dies", func(t *testing.T) { reassignment(t, m) })
	if err := m.report.write(t, *out); err != nil {
		t.Error(err)
	}
}

// moves holds the cluster under test and its observer.
type moves struct {
	*harness.Cluster
	size   size
	seen   *observer
	report *report
}

// ofRole are the names of the nodes of a role.
func (m *moves) ofRole(role string) []string {
	var names []string
	for _, n := range m.Nodes() {
		if n.Role == role {
			names = append(names, n.Name)
		}
	}
	return names
}

// create creates a topic, optionally with an explicit replica assignment.
func (m *moves) create(t *testing.T, name string, partitions int, replicas int16, placed [][]int32, configs map[string]string) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(m.BootstrapServers()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, int32(partitions), replicas
	for i, on := range placed {
		topic.NumPartitions, topic.ReplicationFactor = -1, -1
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: on})
	}
	for key, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	harness.Eventually(t, patience, "topic "+name+" is created", func() error {
		request := kmsg.NewPtrCreateTopicsRequest()
		request.Topics = append(request.Topics, topic)
		answer, err := request.RequestWith(t.Context(), client)
		if err != nil {
			return err
		}
		// An earlier attempt with an unknown outcome may have created the topic.
		if err := kerr.ErrorForCode(answer.Topics[0].ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
	m.seen.await(t, "topic "+name+" is there", func(img *fsm.Image) error {
		_, err := partitionsOf(img, name)
		return err
	})
	m.AwaitAgreement(patience) // clients may ask any broker
}

// awaitQuorum waits until all quorum nodes have caught up, because the tool may query any of them.
func (m *moves) awaitQuorum(t *testing.T) {
	t.Helper()
	nodes := m.ofRole(localcluster.Quorum)
	harness.Eventually(t, patience, "the quorum nodes agree", func() error {
		first := int64(-1)
		for _, name := range nodes {
			s, err := m.Status(name)
			if err != nil {
				return err
			}
			if first < 0 {
				first = s.MetadataOffset
			}
			if s.MetadataOffset != first {
				return fmt.Errorf("%s is at %d, %s at %d", nodes[0], first, name, s.MetadataOffset)
			}
		}
		return nil
	})
}

// skiff runs the tool and fails the test when it fails.
func (m *moves) skiff(t *testing.T, args ...string) string {
	t.Helper()
	out, err := m.Skiff(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// checkHistory fetches the topic's history and checks it.
func (m *moves) checkHistory(t *testing.T, topic string) {
	t.Helper()
	m.awaitQuorum(t)
	known := Known{States: map[string]string{}, End: time.Now(), Failover: failover}
	img := m.seen.image.Load()
	partitions, err := partitionsOf(img, topic)
	if err != nil {
		t.Fatal(err)
	}
	for i, p := range partitions {
		known.States[nameOf(topic, i)] = p.String()
	}
	until := fmt.Sprint(img.AppliedOffset()) // the controller may still be moving leaders to their preferred replicas
	lines, err := ReadLines(m.skiff(t, "history", topic, "--until", until,
		"--newest", "10000", "--timeout", "50s", "-o", "json"))
	if err != nil {
		t.Fatal(err)
	}
	v := CheckHistory(lines, known)
	for _, violation := range v.Violations {
		t.Error(violation)
	}
	if v.LeaderChanges == 0 {
		t.Errorf("no leader of %s moved, so the test proves nothing", topic)
	}
	m.report.note("%s: %d lines of history; %d of %d partitions had another leader, %d changes of leader: %v",
		topic, len(lines), v.Moved, v.Partitions, v.LeaderChanges, v.ByCause)
	m.report.note("%s: %d times without a leader, the longest %v", topic, len(v.Leaderless), v.Longest())
}

func nameOf(topic string, partition int) string { return topic + "-" + strconv.Itoa(partition) }

// brokerID returns the id of the broker named b1, b2, and so on.
func brokerID(t *testing.T, m *moves, name string) int32 {
	t.Helper()
	n := m.Node(name)
	if n.Role != localcluster.Broker {
		t.Fatalf("%s is no broker", name)
	}
	return n.ID
}

// since returns the elapsed time for the report.
func since(began time.Time) string { return fmt.Sprintf("%.2f s", time.Since(began).Seconds()) }
