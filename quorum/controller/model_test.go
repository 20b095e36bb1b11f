package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// This test runs random operations through the controller and through a minimal model of brokers, ISRs and leaders. The
// two must agree after every step.
func TestDecisionsAgreeWithADumbModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := &history{world: newModelWorld(t), t: t, model: model{brokers: map[int32]*modelBroker{}, parts: map[string]*modelPart{}}}
		h.begin(t)
		h.env.Limits.MaxRecordsPerBatch = rapid.SampledFrom([]int{2, 3, 10_000}).Draw(t, "records per batch")
		t.Repeat(map[string]func(*rapid.T){
			"":         h.compare,
			"register": h.register,
			"ready":    h.ready,
			"ready 2":  h.ready, // twice as likely, so that brokers are up more often than not
			"expire":   h.expire,
			"stop":     h.stop,
			"goodbye":  h.goodbye,
			"forget":   h.forget,
			"create":   h.createTopic,
			"delete":   h.deleteTopic,
			"alter":    h.alter,
			"elect":    h.elect,
		})
	})
}

func newModelWorld(t tester) *world {
	w := newWorld(t)
	w.env.Rand = rand.New(rand.NewPCG(5, 6))
	return w
}

// model is a minimal description of the cluster.
type model struct {
	brokers map[int32]*modelBroker
	parts   map[string]*modelPart
	// logEnds are the log end offsets by broker, set while the controller has current reports.
	logEnds map[int32]int64
	// lost is the broker that loses records in this step, or 0. wiped is true if it loses all.
	lost  int32
	wiped bool
}

type modelBroker struct{ up, stopping bool }

type modelPart struct {
	replicas, isr []int32
	// elr and lastKnown are empty while the ISR is not, because min.insync.replicas is 1.
	elr, lastKnown []int32
	leader         int32
	leaderEpoch    int32
	partEpoch      int32
	recovering     bool
	unclean        bool
}

func (m *model) mayLead(id int32) bool {
	b := m.brokers[id]
	return b != nil && b.up && !b.stopping
}

// elect sets a new ISR and chooses the leader.
func (p *modelPart) elect(m *model, isr []int32, unclean bool) {
	before := p.String()
	beforeLeader := p.leader
	if len(isr) == 0 {
		p.emptyISR(m)
	}
	p.leader = -1
	switch {
	case slices.Contains(isr, beforeLeader) && m.mayLead(beforeLeader):
		p.leader = beforeLeader
	default:
		for _, r := range p.replicas {
			if p.leader == -1 && slices.Contains(isr, r) && m.mayLead(r) {
				p.leader = r
			}
		}
	}
	if i := slices.IndexFunc(p.elr, m.mayLead); i >= 0 {
		p.leader, isr = p.elr[i], []int32{p.elr[i]}
	}
	if p.leader == -1 && (unclean || len(p.replicas) == 1) {
		live := slices.DeleteFunc(slices.Clone(p.replicas), func(r int32) bool { return !m.mayLead(r) })
		if len(live) == 1 || len(live) > 1 && m.logEnds != nil {
			r := slices.MaxFunc(live, func(a, b int32) int { return int(m.logEnds[a] - m.logEnds[b]) })
			p.leader, isr, p.recovering = r, []int32{r}, true
		}
	}
	if p.leader != -1 {
		p.elr, p.lastKnown = nil, nil
	}
	p.isr = isr
	p.bump(before, beforeLeader)
}

func (p *modelPart) String() string {
	return fmt.Sprint(p.isr, p.elr, p.lastKnown, p.leader, p.recovering)
}

// emptyISR makes the last members eligible, except one that has lost records.
func (p *modelPart) emptyISR(m *model) {
	if len(p.isr) > 0 {
		p.elr, p.lastKnown = without(p.replicas, without(p.replicas, p.isr...)...), []int32{p.leader}
	}
	counted := contains(p.elr, m.lost)
	p.elr = without(p.elr, m.lost)
	if others := without(p.lastKnown, m.lost); m.wiped && len(others)+len(p.elr) > 0 {
		p.lastKnown = others
	} else if counted && !contains(p.lastKnown, m.lost) {
		p.lastKnown = append(p.lastKnown, m.lost)
	}
}

// lose is like leave, for a broker that may have lost records.
func (m *model) lose(id int32, wiped bool) {
	m.lost, m.wiped = id, wiped
	m.leave(id)
	m.lost, m.wiped = 0, false
}

func (p *modelPart) bump(before string, beforeLeader int32) {
	if p.leader != beforeLeader {
		p.leaderEpoch++
	}
	if p.String() != before {
		p.partEpoch++
	}
}

// leave removes stopped or stopping brokers from every ISR.
func (m *model) leave(gone ...int32) {
	for _, p := range m.parts {
		var isr []int32
		touched := contains(p.elr, m.lost) || contains(p.lastKnown, m.lost)
		for _, id := range p.isr {
			if slices.Contains(gone, id) {
				touched = true
			} else {
				isr = append(isr, id)
			}
		}
		if touched {
			p.elect(m, isr, p.unclean)
		}
	}
}

// history drives the controller and the model side by side.
type history struct {
	*world
	t     *rapid.T
	model model
}

// begin starts all brokers and creates all topics.
func (h *history) begin(t *rapid.T) {
	for id := range int32(4) {
		h.up(id + 1)
		h.model.brokers[id+1] = &modelBroker{up: true}
	}
	for _, name := range []string{"a", "b", "c"} {
		h.createNamed(t, name)
	}
}

func (h *history) anyBroker(t *rapid.T) int32 { return int32(rapid.IntRange(1, 4).Draw(t, "broker")) }

// registered picks a random broker. If it is not registered, the step does nothing.
func (h *history) registered(t *rapid.T) (*fsm.Broker, bool) { return h.img.Broker(h.anyBroker(t)) }

func (h *history) register(t *rapid.T) {
	id := h.anyBroker(t)
	h.must(RegisterBroker(h.img, h.env, h.registration(id)).Refused)
	h.incarnations[id]-- // the decision above was not applied, so nothing may have changed
	h.compare(t)
	commit(h.world, RegisterBroker(h.img, h.env, h.registration(id)), nil)
	isNew := h.model.brokers[id] == nil
	h.model.brokers[id] = &modelBroker{}
	h.model.lose(id, isNew)
}

func (h *history) must(r *Refusal) {
	if r != nil {
		h.t.Fatalf("refused: %v", r)
	}
}

func (h *history) beat(b *fsm.Broker, change func(*controllerv1.SessionRequest)) *controllerv1.SessionResponse {
	req := &controllerv1.SessionRequest{BrokerId: b.ID, BrokerEpoch: b.Epoch, MetadataOffset: h.img.AppliedOffset()}
	change(req)
	h.liveness.Touch(b.ID, b.Epoch, req.GetMetadataOffset(), h.env.Now)
	d := Heartbeat(h.img, h.env, req)
	commit(h.world, d, nil)
	return d.Reply
}

func (h *history) ready(t *rapid.T) {
	b, ok := h.registered(t)
	if !ok {
		return
	}
	behind := rapid.Bool().Draw(t, "behind")
	h.beat(b, func(r *controllerv1.SessionRequest) {
		if behind {
			r.MetadataOffset = b.Epoch - 1
		}
	})
	h.stopped[b.ID] = false
	m := h.model.brokers[b.ID]
	if m.up || m.stopping || behind {
		if m.up && m.stopping {
			h.modelMayStop(b.ID)
		}
		return
	}
	m.up = true
	for _, p := range h.model.parts {
		if p.leader == -1 {
			p.elect(&h.model, p.isr, p.unclean)
		}
	}
}

// modelMayStop handles a broker in controlled shutdown. The model does not track offsets, so it reads from the image
// whether the broker has stopped, and checks that stopping was safe.
func (h *history) modelMayStop(id int32) {
	b, _ := h.img.Broker(id)
	if !b.Fenced {
		return
	}
	for name, p := range h.model.parts {
		if p.leader == id {
			h.t.Fatalf("broker %d stopped while it led %s", id, name)
		}
	}
	h.model.brokers[id].up = false
	h.model.leave(id)
}

func (h *history) expire(t *rapid.T) {
	silent := rapid.SliceOfNDistinct(rapid.Int32Range(1, 4), 0, 4, rapid.ID[int32]).Draw(t, "silent")
	h.env.Now = h.env.Now.Add(10 * time.Second)
	h.beatAll(silent)
	h.beatStopped(silent)
	var gone []int32
	for _, id := range silent {
		if m := h.model.brokers[id]; m != nil && m.up {
			m.up = false
			gone = append(gone, id)
		}
	}
	d := ExpireSessions(h.img, h.env)
	slices.Sort(gone)
	if !slices.Equal(d.Reply, gone) {
		t.Fatalf("expired %v, want %v", d.Reply, gone)
	}
	commit(h.world, d, nil)
	h.model.leave(gone...)
}

// beatStopped checks that every broker that said goodbye is fenced.
func (h *history) beatStopped(silent []int32) {
	for b := range h.img.Brokers() {
		if h.stopped[b.ID] && !b.Fenced && !contains(silent, b.ID) {
			h.t.Fatalf("broker %d said goodbye and is not fenced", b.ID)
		}
	}
}

func (h *history) stop(t *rapid.T) {
	b, ok := h.registered(t)
	if !ok {
		return
	}
	m := h.model.brokers[b.ID]
	h.stopped[b.ID] = false
	wasUp, wasStopping := m.up, m.stopping
	leads := false
	for _, p := range h.model.parts {
		leads = leads || p.leader == b.ID
	}
	answer := h.beat(b, func(r *controllerv1.SessionRequest) { r.WantShutDown = true })
	switch {
	case !wasUp:
		if !answer.GetShouldShutDown() {
			t.Fatal("a fenced broker may stop")
		}
	case wasStopping:
		h.modelMayStop(b.ID)
	case leads:
		m.stopping = true
		h.model.leave(b.ID)
	default:
		m.up = false
		h.model.leave(b.ID)
	}
}

func (h *history) goodbye(t *rapid.T) {
	b, ok := h.registered(t)
	if !ok {
		return
	}
	h.stopped[b.ID] = true
	h.beat(b, func(r *controllerv1.SessionRequest) { r.Goodbye = true })
	if m := h.model.brokers[b.ID]; m.up {
		m.up = false
		h.model.leave(b.ID)
	}
}

func (h *history) forget(t *rapid.T) {
	b, ok := h.registered(t)
	if !ok {
		return
	}
	d := UnregisterBroker(h.img, h.env, &controllerv1.UnregisterBrokerRequest{BrokerId: b.ID})
	if d.Refused != nil {
		return
	}
	if h.model.brokers[b.ID].up {
		t.Fatalf("broker %d was unregistered while it is running", b.ID)
	}
	commit(h.world, d, nil)
	delete(h.model.brokers, b.ID)
	h.model.lose(b.ID, true)
}

func (h *history) createTopic(t *rapid.T) {
	h.createNamed(t, rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic"))
}

func (h *history) createNamed(t *rapid.T, name string) {
	replicas := rapid.SliceOfNDistinct(rapid.Int32Range(1, 4), 1, 3, rapid.ID[int32]).Draw(t, "replicas")
	unclean := rapid.Bool().Draw(t, "unclean")
	topic := &controllerv1.CreatableTopic{
		Name: name, NumPartitions: -1, ReplicationFactor: -1,
		Assignments: []*controllerv1.ReplicaAssignment{{BrokerIds: replicas}},
		Configs:     []*controllerv1.TopicConfig{{Key: "unclean.leader.election.enable", Value: proto.String(fmt.Sprint(unclean))}},
	}
	d := CreateTopics(h.img, h.env, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}})
	var isr []int32
	registered := true
	for _, id := range replicas {
		registered = registered && h.model.brokers[id] != nil
		if h.model.mayLead(id) {
			isr = append(isr, id)
		}
	}
	_, exists := h.model.parts[name]
	good := !exists && registered && len(isr) > 0
	if d.Refused != nil { // three records do not fit a batch of two
		if h.env.Limits.MaxRecordsPerBatch > 2 {
			t.Fatalf("refused: %v", d.Refused)
		}
		return
	}
	if got := d.Reply.GetTopics()[0].GetError() == nil; got != good {
		t.Fatalf("created %t, want %t: %v", got, good, d.Reply)
	}
	commit(h.world, d, nil)
	if good {
		h.model.parts[name] = &modelPart{replicas: replicas, isr: isr, leader: isr[0], unclean: unclean}
	}
}

func (h *history) deleteTopic(t *rapid.T) {
	name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic")
	req := &controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: name}}}
	commit(h.world, DeleteTopics(h.img, h.env, req), nil)
	delete(h.model.parts, name)
}

func (h *history) alter(t *rapid.T) {
	name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic")
	p := h.model.parts[name]
	if p == nil || p.leader == -1 {
		return
	}
	isr := rapid.SliceOfNDistinct(rapid.SampledFrom(p.replicas), 1, len(p.replicas), rapid.ID[int32]).Draw(t, "isr")
	stale := rapid.Int32Range(0, 1).Draw(t, "stale")
	leader, _ := h.img.Broker(p.leader)
	item := &controllerv1.AlterPartition{TopicId: h.topicID(name), LeaderEpoch: p.leaderEpoch, PartitionEpoch: p.partEpoch - stale}
	legal := stale == 0 && slices.Contains(isr, p.leader)
	for _, id := range isr {
		item.NewIsr = append(item.NewIsr, &controllerv1.ISRMember{BrokerId: id, BrokerEpoch: -1})
		legal = legal && h.model.mayLead(id)
	}
	req := &controllerv1.AlterPartitionsRequest{
		BrokerId: leader.ID, BrokerEpoch: leader.Epoch, Partitions: []*controllerv1.AlterPartition{item},
	}
	d := AlterPartitions(h.img, h.env, req)
	h.must(d.Refused)
	if got := d.Reply.GetPartitions()[0].GetError() == nil; got != legal {
		t.Fatalf("accepted %t, want %t: %v", got, legal, d.Reply)
	}
	commit(h.world, d, nil)
	h.checkAnswers(d.Reply.GetPartitions())
	if !legal {
		return
	}
	before := p.String()
	p.isr, p.recovering = isr, false
	p.bump(before, p.leader)
}

func (h *history) elect(t *rapid.T) {
	kind := rapid.SampledFrom([]controllerv1.ElectionType{
		controllerv1.ElectionType_ELECTION_TYPE_PREFERRED, controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN,
	}).Draw(t, "kind")
	name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic")
	req := &controllerv1.ElectLeadersRequest{Type: kind, Partitions: []*controllerv1.TopicPartition{{Topic: name}}}
	h.reportLogs(t, name)
	defer func() { h.model.logEnds = nil }()
	commit(h.world, ElectLeaders(h.img, h.env, req), nil)
	p := h.model.parts[name]
	if p == nil {
		return
	}
	first := p.replicas[0]
	switch {
	case kind == controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN && p.leader == -1:
		p.elect(&h.model, p.isr, true)
	case kind == controllerv1.ElectionType_ELECTION_TYPE_PREFERRED &&
		slices.Contains(p.isr, first) && h.model.mayLead(first):
		before, leader := p.String(), p.leader
		p.leader = first
		p.bump(before, leader)
	}
}

// reportLogs makes every broker report a log of random length for the topic.
func (h *history) reportLogs(t *rapid.T, name string) {
	topic, ok := h.img.TopicByName(name)
	if !ok {
		return
	}
	h.model.logEnds = map[int32]int64{}
	for b := range h.img.Brokers() {
		h.model.logEnds[b.ID] = rapid.Int64Range(0, 3).Draw(t, "log end")
		r := NewInventoryReport(b.ID, b.Epoch, h.img.NextOffset())
		err := r.Add([]*controllerv1.ReplicaInventory{{TopicId: topic.ID().Bytes(), LogEndOffset: h.model.logEnds[b.ID]}})
		if err != nil {
			t.Fatal(err)
		}
		commit(h.world, ReportInventory(h.img, h.env, r), nil)
	}
}

// compare checks that the image equals the model.
func (h *history) compare(t *rapid.T) {
	var want, got []string
	for name, p := range h.model.parts {
		want = append(want,
			fmt.Sprint(name, p.replicas, p.isr, p.elr, p.lastKnown, p.leader, p.leaderEpoch, p.partEpoch, p.recovering))
	}
	for topic := range h.img.Topics() {
		p, _ := topic.Partition(0)
		got = append(got, fmt.Sprint(topic.Name(), p.Replicas, p.ISR, p.ELR,
			p.LastKnownELR, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Recovering))
	}
	for id, m := range h.model.brokers {
		want = append(want, fmt.Sprint("broker ", id, m.up, m.stopping))
		if !m.up && h.img.NumLedBy(id) > 0 {
			t.Fatalf("I7: broker %d is down and leads %d partitions", id, h.img.NumLedBy(id))
		}
	}
	for b := range h.img.Brokers() {
		got = append(got, fmt.Sprint("broker ", b.ID, !b.Fenced, b.InControlledShutdown))
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(want, got) {
		t.Fatalf("the image is\n%s\nthe model is\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
