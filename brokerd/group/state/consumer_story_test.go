package state

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// consumerWorld is the part of a world that only KIP-848 groups need. Scripts write partitions as foo/0+1+2, and join
// several topics with a semicolon.
type consumerWorld struct {
	image *fsm.Image
	// topicNames has the name of every topic that ever existed.
	topicNames map[[16]byte]string
	// jobs lists the jobs that have not run yet.
	jobs []machine.Job
}

func newConsumerWorld(t tester) consumerWorld {
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatalf("%v", err)
	}
	return consumerWorld{image: img, topicNames: map[[16]byte]string{}}
}

// cmdTopic: topic NAME PARTITIONS creates a topic or adds partitions. 0 deletes it.
func (w *world) cmdTopic(_ *datadriven.TestData, words []string) {
	w.setTopic(words[0], int32(w.number(words[1])))
}

func (w *world) setTopic(name string, partitions int32) {
	var records []*metadatav1.Record
	if w.image.NumBrokers() == 0 {
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
			BrokerId: 1, IncarnationId: fsm.UUID{1}.Bytes(), BrokerEpoch: w.image.NextOffset(), Fenced: true,
		}}})
	}
	id, have := fsm.UUID{byte(len(w.topicNames) + 1)}, int32(0)
	if t, exists := w.image.TopicByName(name); exists {
		id, have = t.ID(), t.NumPartitions()
	} else {
		w.topicNames[id] = name
		records = append(records,
			&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: name, TopicId: id.Bytes()}}})
	}
	for i := have; i < partitions; i++ {
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Bytes(), PartitionId: i, Replicas: []int32{1}, EligibleLeaderReplicas: []int32{1}, Leader: -1,
		}}})
	}
	if partitions == 0 {
		records = append(records,
			&metadatav1.Record{Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: id.Bytes()}}})
	}
	img, _, err := fsm.FoldBatches(w.image, []*metadatav1.Batch{{TimeMs: 1, Records: records}}, 1)
	if err != nil {
		w.t.Fatalf("%v", err)
	}
	w.image = img
	w.act(w.groups.SetImage(w.now, img))
}

func (w *world) topicID(name string) [16]byte {
	if t, exists := w.image.TopicByName(name); exists {
		return t.ID()
	}
	return [16]byte{}
}

func (w *world) setConsumer(key, value string) {
	cfg := &w.limits.Consumer
	timeouts := cfg.Timeouts(nil, "")
	switch key {
	case "interval":
		timeouts.Assignment = w.duration(value)
	case "session":
		timeouts.Session = w.duration(value)
	case "members":
		cfg.MembersMax = w.number(value)
	case "policy":
		cfg.NoUpgrade, cfg.NoDowngrade = value == "disabled" ||
			value == "downgrade", value == "disabled" || value == "upgrade"
	default:
		w.t.Fatalf("unknown setting %s", key)
	}
	cfg.Timeouts = func(*fsm.Image, string) consumer.Timeouts { return timeouts }
}

// joinBeat returns the heartbeat with which a member joins and subscribes to foo.
func joinBeat(group, id string) *consumer.Heartbeat {
	return &consumer.Heartbeat{ConsumerGroupHeartbeatRequest: &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: id, RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: []string{"foo"},
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}}
}

// plainBeat returns a heartbeat in which all optional fields are null.
func plainBeat(group, id string, epoch int32) *consumer.Heartbeat {
	return &consumer.Heartbeat{ConsumerGroupHeartbeatRequest: &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: id, MemberEpoch: epoch, RebalanceTimeoutMillis: -1,
	}}
}

// cmdBeat: beat GROUP CLIENT [epoch=N] [owned=foo/0+1] [topics=(foo,bar)] [regex=f.*] [instance=i] [assignor=range]
// [rebalance=60s] [version=1] [id=x] [denied=TOPIC]. The member id is the client's name, and the epoch is the last one
// that the client received. With epoch 0, the fields of a join have defaults. A list can be "none" or "null".
func (w *world) cmdBeat(d *datadriven.TestData, words []string) {
	epoch := int32(w.number(option(d, "epoch", fmt.Sprint(max(0, w.generations[words[1]])))))
	req := plainBeat(words[0], option(d, "id", words[1]), epoch)
	if epoch == 0 {
		req = joinBeat(req.Group, req.MemberID)
	}
	for _, a := range d.CmdArgs {
		value := strings.Join(a.Vals, ",")
		switch a.Key {
		case "owned":
			if req.Topics = nil; value != "null" {
				req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			}
			for _, t := range w.partitionList(value) {
				req.Topics = append(req.Topics,
					kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: w.topicID(t.Topic), Partitions: t.Partitions})
			}
		case "topics":
			if req.SubscribedTopicNames = nil; value != "null" {
				req.SubscribedTopicNames = slices.DeleteFunc(slices.Clone(a.Vals), func(name string) bool { return name == "none" })
			}
		case "regex":
			req.SubscribedTopicRegex = &value
		case "instance":
			req.InstanceID = &value
		case "assignor":
			req.ServerAssignor = &value
		case "rebalance":
			req.RebalanceTimeoutMillis = int32(w.duration(value).Milliseconds())
		case "version":
			req.Version = int16(w.number(value))
		case "denied":
			req.MayDescribe = func(topic string) bool { return topic != value }
		}
	}
	w.ask(words[1], req)
}

// cmdMembers sends ConsumerGroupDescribe.
func (w *world) cmdMembers(_ *datadriven.TestData, words []string) {
	w.ask("", &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: words[:1]})
}

// cmdResolve runs the jobs.
func (w *world) cmdResolve(*datadriven.TestData, []string) {
	jobs := w.jobs
	w.jobs = nil
	for _, j := range jobs {
		j.(*consumer.Job).Run(context.Background())
		w.act(w.groups.CompleteJob(w.now, j))
	}
	w.say("%d jobs", len(jobs))
}

// cmdGiveUp: give-up CLIENT abandons the client's calls.
func (w *world) cmdGiveUp(_ *datadriven.TestData, words []string) {
	for c, client := range maps.Clone(w.calls) {
		if client == words[0] {
			w.act(w.groups.Abandon(w.now, c))
		}
	}
}

// partitionList parses foo/0+1;bar/2. It ignores words without a slash.
func (w *world) partitionList(list string) []kmsg.ConsumerMemberAssignmentTopic {
	var topics []kmsg.ConsumerMemberAssignmentTopic
	for item := range strings.SplitSeq(list, ";") {
		if topic, numbers, ok := strings.Cut(item, "/"); ok {
			t := kmsg.ConsumerMemberAssignmentTopic{Topic: topic}
			for number := range strings.SplitSeq(numbers, "+") {
				t.Partitions = append(t.Partitions, int32(w.number(number)))
			}
			topics = append(topics, t)
		}
	}
	return topics
}

// assignmentBytes encodes a list of partitions as a consumer's assignment, with the user data that follows a colon.
// Any other text stands for itself.
func (w *world) assignmentBytes(text string) []byte {
	if !strings.Contains(text, "/") {
		return []byte(text)
	}
	list, data, _ := strings.Cut(text, ":")
	return (&kmsg.ConsumerMemberAssignment{Topics: w.partitionList(list), UserData: []byte(data)}).AppendTo(nil)
}

func assignmentText(encoded []byte) string {
	var a kmsg.ConsumerMemberAssignment
	if a.ReadFrom(encoded) != nil {
		return fmt.Sprintf("%q", encoded)
	}
	return listText(a.Topics, func(t kmsg.ConsumerMemberAssignmentTopic) (string, []int32) { return t.Topic, t.Partitions })
}

func listText[T any](topics []T, split func(T) (string, []int32)) string {
	var items []string
	for _, t := range topics {
		name, numbers := split(t)
		items = append(items, name+"/"+strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", "+"))
	}
	if items == nil {
		return "none"
	}
	return strings.Join(items, ";")
}

func (w *world) hearBeat(client string, r *kmsg.ConsumerGroupHeartbeatResponse) {
	if r.ErrorCode != 0 {
		w.say("%s", strings.TrimSpace(fmt.Sprintf("%s:%s %s", client, either(r.ErrorCode, ""), text(r.ErrorMessage))))
		return
	}
	w.last[client], w.generations[client] = *r.MemberID, r.MemberEpoch
	line := fmt.Sprintf("%s: epoch=%d", client, r.MemberEpoch)
	if *r.MemberID != client {
		line += " id=" + w.name(*r.MemberID)
	}
	if r.Assignment != nil {
		line += " assignment=" +
			listText(r.Assignment.Topics, func(t kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic) (string, []int32) {
				return w.topicNames[t.TopicID], t.Partitions
			})
	}
	w.say("%s", line)
}

func (w *world) hearMembers(g kmsg.ConsumerGroupDescribeResponseGroup) {
	if g.ErrorCode != 0 {
		w.say("%s%s %s", g.Group, either(g.ErrorCode, ""), text(g.ErrorMessage))
		return
	}
	w.say("%s %s epoch=%d target=%d %s", g.Group, g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName)
	split := func(t kmsg.AssignmentTopicPartition) (string, []int32) { return t.Topic, t.Partitions }
	for _, m := range g.Members {
		w.say("  %s epoch=%d owns=%s target=%s%s",
			w.name(m.MemberID), m.MemberEpoch, listText(m.Assignment.TopicPartitions, split),
			listText(m.TargetAssignment.TopicPartitions, split), map[int8]string{0: " classic"}[m.MemberType])
	}
}

// sayRecords prints the records of a write. Those of a KIP-848 group share one line, and a tombstone has a minus sign.
func (w *world) sayRecords(records []machine.Record) {
	kinds := map[int16]string{3: "epoch", 5: "member", 6: "target-epoch", 7: "target", 8: "assignment", 16: "regex"}
	var words []string
	for _, r := range records {
		key := kbin.Reader{Src: r.Key}
		word, _ := kinds[key.Int16()], key.String()
		if word == "" {
			w.say("log: %s", w.recordText(r))
			continue
		}
		if name := key.String(); name != "" {
			word += "(" + w.name(name) + ")"
		}
		if r.Value == nil {
			word = "-" + word
		}
		words = append(words, word)
	}
	if words != nil {
		w.say("log: %s", strings.Join(words, " "))
	}
}

// scrambled returns what a reader could see of the KIP-848 records: any earlier value of a key can be gone, and keys
// come in any order (KAFKA-19862).
func scrambled(log []machine.Stored, random *rand.Rand) []machine.Stored {
	versions := map[string][]machine.Stored{}
	for _, r := range slices.Backward(log) {
		if e, _ := decode(r.Record); e.consumer != nil && (versions[string(r.Key)] == nil || random.IntN(4) == 0) {
			versions[string(r.Key)] = append(versions[string(r.Key)], r)
		}
	}
	var out []machine.Stored
	for keys := slices.Sorted(maps.Keys(versions)); len(keys) > 0; {
		i := random.IntN(len(keys))
		rest := versions[keys[i]]
		out, versions[keys[i]] = append(out, rest[len(rest)-1]), rest[:len(rest)-1]
		if len(rest) == 1 {
			keys = slices.Delete(keys, i, i+1)
		}
	}
	return out
}

// checkReload checks I31, and that a coordinator that loads the scrambled log has the same KIP-848 groups and the same
// budget. So no draft has left a trace.
func (w *world) checkReload() {
	loaded := New(w.limits, ledger{}, nil)
	for _, r := range scrambled(w.log, rand.New(rand.NewPCG(uint64(len(w.log)), 0))) {
		if err := loaded.Load(r); err != nil {
			w.t.Fatalf("load: %v", err)
		}
	}
	loaded.Loaded(time.Time{}, w.image)
	want, got := w.groups.consumerGroups(), loaded.consumerGroups()
	if !reflect.DeepEqual(got, want) {
		w.t.Errorf("the log has %+v, and the memory has %+v", got, want)
	}
	if got, want := loaded.consumerUsage(w.t), w.groups.consumerUsage(w.t); !maps.Equal(got, want) {
		w.t.Errorf("the budget has %v after loading, and %v before", got, want)
	}
	if loaded.Release(); len(loaded.budget.(ledger)) > 0 {
		w.t.Errorf("the budget has %v after Release", loaded.budget)
	}
	for _, g := range want {
		ahead := func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool { return m.MemberEpoch > g.AssignmentEpoch }
		if g.AssignmentEpoch > g.Epoch || slices.ContainsFunc(g.Members, ahead) {
			w.t.Errorf("I31: %+v", g)
		}
	}
}

func (s *Groups) consumerGroups() map[string]kmsg.ConsumerGroupDescribeResponseGroup {
	groups := map[string]kmsg.ConsumerGroupDescribeResponseGroup{}
	for id, g := range s.groups {
		if g.consumer != nil {
			groups[id] = g.consumer.Describe(s.env())
		}
	}
	return groups
}
