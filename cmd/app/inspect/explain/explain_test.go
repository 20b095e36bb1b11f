package explain

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const topicName = "orders"

// cluster has the brokers 1 to 4, unfenced, and the topic orders with one partition on 1, 2 and 3.
type cluster struct {
	t   *testing.T
	img *fsm.Image
	f   Facts
	now int64
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, img: img, now: 1_000_000}
	for id := int32(1); id <= 4; id++ {
		epoch := c.img.NextOffset()
		c.fold("", &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
			BrokerId: id, IncarnationId: slices.Repeat([]byte{byte(id)}, 16), BrokerEpoch: epoch, Fenced: true,
			Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "localhost", Port: 10000 + uint32(id)}},
		}}})
		c.fence(id, false, "it caught up")
	}
	c.fold("",
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: topicName, TopicId: topicID()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: topicID(), Replicas: []int32{1, 2, 3}, Isr: []int32{1, 2, 3}, Leader: 1,
		}}})
	return c
}

func topicID() []byte { return slices.Repeat([]byte{9}, 16) }

// fold applies a batch and records its history event.
func (c *cluster) fold(why string, records ...*metadatav1.Record) {
	c.t.Helper()
	c.now += 1000
	before := c.img
	after, _, err := fsm.FoldBatches(before, []*metadatav1.Batch{{TimeMs: c.now, Records: records}}, 1)
	if err != nil {
		c.t.Fatal(err)
	}
	c.img, c.f.Image = after, after
	event := &quorumv1.HistoryEvent{
		MetadataOffset: before.NextOffset(), NextMetadataOffset: after.NextOffset(), TimeMs: c.now, ControllerEpoch: 14,
		Reason: &metadatav1.Reason{Text: why},
	}
	d := fsm.Diff(before, after)
	for _, b := range d.Brokers {
		text := "broker " + fmt.Sprint(b.ID) + " registered"
		if b.Old != nil && b.Old.Fenced != b.New.Fenced {
			text = "broker " + fmt.Sprint(b.ID) + map[bool]string{true: " was fenced", false: " was unfenced"}[b.New.Fenced]
		}
		event.Changes = append(event.Changes, &quorumv1.HistoryChange{
			Kind: "broker", Subject: fmt.Sprint(b.ID), Text: text, Code: text[strings.LastIndex(text, " ")+1:],
		})
	}
	for _, t := range d.Topics {
		for _, p := range t.Partitions {
			event.Changes = append(event.Changes,
				&quorumv1.HistoryChange{Kind: "partition", Subject: topicName + "-0", Text: p.New.String()})
		}
	}
	c.f.Events, c.f.Fencings = append(c.f.Events, event), append(c.f.Fencings, event)
}

func (c *cluster) fence(id int32, fenced bool, why string, more ...*metadatav1.Record) {
	c.t.Helper()
	b, _ := c.img.Broker(id)
	c.fold(why, append(more, &metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
		BrokerId: id, BrokerEpoch: b.Epoch, Fenced: proto.Bool(fenced),
	}}})...)
}

func change(edit func(*metadatav1.PartitionChange)) *metadatav1.Record {
	p := &metadatav1.PartitionChange{TopicId: topicID()}
	edit(p)
	return &metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: p}}
}

// loseLastMember moves broker 1 from the ISR to the ELR.
func loseLastMember(p *metadatav1.PartitionChange) {
	p.Leader, p.Isr, p.EligibleLeaderReplicas, p.LastKnownElr = proto.Int32(-1), idList(), idList(1), idList(1)
}

func idList(list ...int32) *metadatav1.BrokerIDs { return &metadatav1.BrokerIDs{Ids: list} }

func (c *cluster) partition() Explanation {
	c.t.Helper()
	t, _ := c.img.TopicByName(topicName)
	p, _ := t.Partition(0)
	return Partition(c.f, t, 0, p)
}

// want checks that each line of an explanation contains the expected text.
func want(t *testing.T, e Explanation, healthy bool, because, needs []string) {
	t.Helper()
	if e.Healthy != healthy {
		t.Errorf("healthy %v, want %v", e.Healthy, healthy)
	}
	for _, part := range []struct {
		name      string
		got, want []string
	}{{"because", e.Because, because}, {"needs", e.Needs, needs}} {
		if len(part.got) != len(part.want) {
			t.Errorf("%s: %q, want %q", part.name, part.got, part.want)
			continue
		}
		for i, sentence := range part.want {
			if !strings.Contains(part.got[i], sentence) {
				t.Errorf("%s: %q, want %q in it", part.name, part.got[i], sentence)
			}
		}
	}
}

func TestHealthy(t *testing.T) {
	c := newCluster(t)
	want(t, c.partition(), true, []string{"every replica is in the ISR, and the preferred leader leads"}, nil)
	want(t, Broker(c.f, 1), true, nil, nil)
}

func TestAFencedBrokerAndItsPartition(t *testing.T) {
	c := newCluster(t)
	c.fence(1, true, "broker 1 sent no heartbeat for 3.1 s",
		change(func(p *metadatav1.PartitionChange) { p.Isr, p.Leader = idList(2, 3), proto.Int32(2) }))
	want(t, Broker(c.f, 1), false, []string{"sent no heartbeat for 3.1 s"},
		[]string{"start it"})
	e := c.partition()
	want(t, e, false,
		[]string{
			"replica 1 is not in the ISR: broker 1 was fenced at 1970-01-01T00:16:50.000Z: broker 1 sent no heartbeat for 3.1 s", "leader 2 is not the preferred leader 1",
		},
		[]string{"start it", "replica 1 must be in the ISR before it can lead"})
	last := e.Story[len(e.Story)-1]
	if !strings.Contains(last, "at 11, controller epoch 14: leader 2") ||
		!strings.HasSuffix(last, "because broker 1 sent no heartbeat for 3.1 s") {
		t.Errorf("story %q", last)
	}
}

func TestAReplicaThatIsBehind(t *testing.T) {
	c := newCluster(t)
	c.fold("the leader asked for it", change(func(p *metadatav1.PartitionChange) { p.Isr = idList(1, 2) }))
	want(t, c.partition(), false, []string{"replica 3 is not in the ISR: its broker is alive"},
		[]string{"replica 3 must catch up with leader 1"})
}

func TestALeaderlessPartition(t *testing.T) {
	c := newCluster(t)
	c.fold("", change(func(p *metadatav1.PartitionChange) { p.Isr = idList(1) }))
	c.fence(1, true, "its session ended", change(loseLastMember))
	want(t, c.partition(), false,
		[]string{"only replicas [1] can lead without losing records"},
		[]string{
			"broker 1 must come back: broker 1 was fenced at 1970-01-01T00:16:51.000Z: its session ended",
			"the longest log of brokers [2 3]",
		})
	c.f.Live = &controllerv1.DiagnoseResponse{Leaderless: []*controllerv1.LeaderlessPartition{{
		Logs: []*controllerv1.ReplicaReport{{BrokerId: 3, LogEndOffset: 2000}}, ElectionInMs: proto.Int64(90_000),
	}}}
	want(t, c.partition(), false, []string{"no leader", "the log on broker 3 ends at offset 2000"},
		[]string{"must come back", "skiff elect --unclean orders-0", "or wait 1m30s"})
	c.f.Live.Leaderless[0].HasCompleteLog = true
	want(t, c.partition(), false, []string{"gives brokers [1] some time"},
		[]string{"wait 1m30s: the controller then elects a replica that has every committed record"})
}

func TestAStuckReassignment(t *testing.T) {
	c := newCluster(t)
	c.fold("an operator asked", change(func(p *metadatav1.PartitionChange) {
		p.Replicas, p.AddingReplicas, p.RemovingReplicas = idList(1, 2, 3, 4), idList(4), idList(3)
	}))
	want(t, c.partition(), false,
		[]string{"adding [4], removing [3]", "waits for replica 4: it is copying from leader 1, or waiting for its turn"},
		[]string{"replica 4 must catch up", "reassign cancel orders-0"})
	c.fence(4, true, "it was killed")
	want(t, c.partition(), false, []string{
		"adding [4], removing [3]", "waits for replica 4: broker 4 was fenced at 1970-01-01T00:16:51.000Z: it was killed",
	},
		[]string{"broker 4 must come back", "reassign cancel orders-0"})
}

func TestAMoveOfTheBalancerHasItsReason(t *testing.T) {
	c := newCluster(t)
	start := func(code, why string) {
		c.fold(why, change(func(p *metadatav1.PartitionChange) {
			p.Replicas, p.AddingReplicas, p.RemovingReplicas = idList(1, 2, 4, 3), idList(4), idList(3)
		}))
		c.f.Events[len(c.f.Events)-1].Reason.Code = code
	}
	needs := []string{"replica 4 must catch up", "reassign cancel orders-0"}
	start("balance_disk_full", "broker 3 is 85 % full")
	c.fold("a later change", change(func(p *metadatav1.PartitionChange) { p.Leader = proto.Int32(1) }))
	want(t, c.partition(), false,
		[]string{"adding [4]", "the balancer moves it, because broker 3 is 85 % full", "waits for replica 4"}, needs)
	c.fold("it was cancelled", change(func(p *metadatav1.PartitionChange) {
		p.Replicas, p.AddingReplicas, p.RemovingReplicas = idList(1, 2, 3), idList(), idList()
	}))
	start("reassignment_started", "an operator asked")
	want(t, c.partition(), false, []string{"adding [4]", "waits for replica 4"}, needs)
}

func TestAMoveOfASingleReplicaRefusesNoWrites(t *testing.T) {
	c := newCluster(t)
	c.fold("", change(func(p *metadatav1.PartitionChange) { p.Replicas, p.Isr = idList(1), idList(1) }))
	c.fold("an operator asked", change(func(p *metadatav1.PartitionChange) {
		p.Replicas, p.AddingReplicas, p.RemovingReplicas = idList(2, 1), idList(2), idList(1)
	}))
	moves, needs := []string{
		"adding [2], removing [1]", "waits for replica 2",
	}, []string{"replica 2 must catch up", "reassign cancel orders-0"}
	c.fold("", &metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
		ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC,
		ResourceName: topicName, Key: "min.insync.replicas", Value: proto.String("2"),
	}}})
	want(t, c.partition(), false, moves, needs)
}

// Such a reassignment waits for all remaining replicas.
func TestAReassignmentToFewerReplicas(t *testing.T) {
	c := newCluster(t)
	c.fold("", change(func(p *metadatav1.PartitionChange) { p.Isr = idList(1, 3) }))
	c.fold("an operator asked", change(func(p *metadatav1.PartitionChange) {
		p.Replicas, p.RemovingReplicas = idList(1, 2, 3), idList(3)
	}))
	want(t, c.partition(), false, []string{"adding [], removing [3]", "waits for replica 2: its broker is alive"},
		[]string{"replica 2 must catch up", "reassign cancel orders-0"})
}

func TestAnImbalancedLeader(t *testing.T) {
	c := newCluster(t)
	c.fold("", change(func(p *metadatav1.PartitionChange) { p.Leader = proto.Int32(3) }))
	want(t, c.partition(), false, []string{"leader 3 is not the preferred leader 1"},
		[]string{"replica 1 is in the ISR and can lead"})
}

func TestAnUnregisteredBroker(t *testing.T) {
	c := newCluster(t)
	want(t, Broker(c.f, 9), false, []string{"broker 9 is not registered"}, []string{"node.id=9"})
}

// The broker would be refused with an empty disk. The explanation must name the command that accepts the loss.
func TestABrokerThatAloneHasRecords(t *testing.T) {
	c := newCluster(t)
	c.fold("", change(func(p *metadatav1.PartitionChange) { p.Isr = idList(1) }))
	c.fence(1, true, "its session ended", change(loseLastMember))
	want(t, Broker(c.f, 1), false,
		[]string{"its session ended", "broker 1 has the only complete copy of 1 partition, including orders-0"},
		[]string{"start it", "accept the loss with `skiff broker unregister 1 --keep-certificate`"})
}

func TestConflictsBetweenBrokers(t *testing.T) {
	c := newCluster(t)
	c.fold("", &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
		BrokerId: 49, IncarnationId: fsm.UUID{49}.Bytes(), BrokerEpoch: c.img.NextOffset(), Fenced: true,
		Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 10001}},
	}}})
	c.fence(49, false, "")
	want(t, c.partition(), false, []string{"brokers 1 and 49 both advertise localhost:10001"},
		[]string{"advertised.listeners"})
	c.f.Live = &controllerv1.DiagnoseResponse{RefusedRegistration: "it is a copy"}
	want(t, Broker(c.f, 49), false, []string{"it is a copy", "brokers 49 and 1 both advertise"},
		[]string{"advertised.listeners"})
}

func TestAnOffsetsTopicWithOneReplica(t *testing.T) {
	c := newCluster(t)
	id := fsm.UUID{8}
	c.fold("", &metadatav1.Record{
		Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "__consumer_offsets", TopicId: id.Bytes()}},
	},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Bytes(), Replicas: []int32{1}, Isr: []int32{1}, Leader: 1,
		}}})
	topic, _ := c.img.Topic(id)
	p, _ := topic.Partition(0)
	want(t, Partition(c.f, topic, 0, p), false, []string{"replication factor 1"},
		[]string{"alter __consumer_offsets --config internal.target.replicas=3"})
}
