package balancing

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/planner"
)

const (
	tick = 2 * time.Second
	// stay is balance.replica.stay.ms. A run ends only after it has passed without a move.
	stay = 5 * time.Minute
	// faultTime is how long failovers and restarts go on, and runTime how long the moves may.
	faultTime, runTime = 3 * time.Minute, time.Hour
)

// cluster is one run. Every entry commits at once, unless its controller fails.
type cluster struct {
	*start
	*checker
	dice       *rand.Rand
	began, now time.Time
	img        *fsm.Image
	core       *active.Core
	term       uint64
	defaults   controller.Defaults
	// plans are delivered a tick late, so that they can be outdated.
	plans    []active.Event
	outcomes map[*active.Op]active.Outcome
	// failing makes the controller fail at its next entry.
	failing             bool
	failovers, restarts int
	nodes               []node
	ids                 []fsm.UUID // of the topics
	// copied has the bytes of each adding replica, and rate the bytes that a broker copies in a tick.
	copied map[planner.ReplicaID]int64
	rate   int64
}

// node is the process of a broker. Its epoch is 0 until it has registered.
type node struct {
	epoch, previousEpoch int64
	downUntil            time.Time
}

func newCluster(s *start, seed uint64) (*cluster, error) {
	c := &cluster{
		start: s, checker: newChecker(s), dice: rand.New(rand.NewPCG(seed, 0xc1)),
		now: time.Unix(2e9, 0), defaults: controller.KafkaDefaults(),
		outcomes: map[*active.Op]active.Outcome{}, nodes: make([]node, len(s.brokers)), copied: map[planner.ReplicaID]int64{},
	}
	c.began, c.rate = c.now, slices.Max(s.bytes(s.topics))/30+1
	c.defaults.Topics = topicconfig.Static{
		"balance.mode": "auto", "balance.dead.broker.ms": "40000", "balance.settle.ms": "10000",
		"balance.replica.stay.ms": fmt.Sprint(stay.Milliseconds()),
	}
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{0xc1}.String(),
		Lineage:   fsm.LineageID{Number: 1, UUID: fsm.UUID{0x11}}.Proto(), NextMetadataOffset: 1,
	})
	if err != nil {
		return nil, err
	}
	c.img = img
	c.elect()
	for id := range c.nodes {
		c.heartbeat(int32(id))
	}
	req := &controllerv1.CreateTopicsRequest{}
	for t, topic := range s.topics {
		req.Topics = append(req.Topics,
			&controllerv1.CreatableTopic{Name: topicName(t), NumPartitions: -1, ReplicationFactor: -1})
		for i, p := range topic {
			req.Topics[t].Assignments = append(req.Topics[t].Assignments,
				&controllerv1.ReplicaAssignment{PartitionId: int32(i), BrokerIds: p.replicas})
		}
	}
	_, err = ask(c, controller.CreateTopics, req)
	for topic := range c.img.Topics() {
		c.ids = append(c.ids, topic.ID())
	}
	if len(c.ids) != len(s.topics) {
		return nil, errors.Join(errors.New("the topics were not created"), err)
	}
	return c, nil
}

func features() []*metadatav1.Feature {
	return fsm.FeaturesProto(fsm.Supported())
}

// elect starts a new active controller, which has only the image.
func (c *cluster) elect() {
	c.term++
	c.plans, c.failing = nil, false
	id, directory, incarnation := int32(101+c.term%3), fsm.UUID{0xd0, byte(c.term % 3), 1}, fsm.UUID{0xe0, byte(c.term), 1}
	c.core = active.NewCore(active.Config{
		NodeID: id, DirectoryID: directory, IncarnationID: incarnation, Image: func() *fsm.Image { return c.img },
		// With a shorter timeout, each tick would look like a pause of the controller, and no session would expire.
		SessionTimeout: controller.LongSessionTimeout,
		Env: func() *controller.Env {
			return &controller.Env{Now: c.now, Rand: c.dice, Limits: controller.DefaultLimits(), Defaults: c.defaults}
		},
		Registration: func() *metadatav1.ControllerRegistered {
			return &metadatav1.ControllerRegistered{
				NodeId: id, DirectoryId: directory.Bytes(), IncarnationId: incarnation.Bytes(), Features: features(),
				Listeners: []*metadatav1.Listener{{Name: "CONTROLLER", Host: fmt.Sprint("c", id), Port: 9093}},
			}
		},
	})
	c.step(active.LeadershipHint{Leading: true, Term: c.term})
}

// step gives events to the controller, and carries out the effects. Probes get no answer, so sessions expire.
func (c *cluster) step(events ...active.Event) {
	for len(events) > 0 {
		effects := c.core.Step(c.now, events...)
		events = nil
		for _, effect := range effects {
			switch e := effect.(type) {
			case active.Propose:
				if !c.failing || c.dice.IntN(2) == 0 {
					events = append(events, c.commit(e)...)
				}
				if c.failing {
					c.failovers++
					c.elect()
					return
				}
			case active.Respond:
				c.outcomes[e.Op] = e.Outcome
			case active.PlanBalance:
				planned := e.Run()
				c.plans = append(c.plans, planned)
				c.failIf(planned.Err)
			case active.Halt:
				c.failIf(e.Err)
			}
		}
	}
}

func (c *cluster) commit(e active.Propose) []active.Event {
	env, err := fsm.DecodeEnvelope(e.Entry)
	if c.failIf(err) {
		return nil
	}
	before := c.img
	res := fsm.Apply(before, fsm.Entry{Envelope: env, ControllerEpoch: before.EpochBase() + int64(c.term)})
	if res.Outcome != fsm.Applied {
		c.failIf(fmt.Errorf("an entry was not applied: %w, %w", res.Mismatch, res.Err))
		return nil
	}
	c.img = res.Image
	c.eachPartition(func(id fsm.PartitionID, t int, is fsm.Partition) {
		if was, _ := before.Partition(id); was.PartitionEpoch != is.PartitionEpoch {
			c.changed(change{t, int(id.Partition), was, is, c.now})
		}
	})
	events := []active.Event{active.NewObserved(res, env), active.BrokersChanged{}}
	if e.Claim {
		return append(events, active.ClaimAnswered{ID: e.ID, Answer: active.Answer{Result: res}})
	}
	return append(events, active.ProposalAnswered{ID: e.ID, Answer: active.Answer{Result: res}})
}

func (c *cluster) eachPartition(fn func(id fsm.PartitionID, topic int, p fsm.Partition)) {
	for t, id := range c.ids {
		topic, _ := c.img.Topic(id)
		for i, p := range topic.Partitions() {
			fn(fsm.PartitionID{Topic: id, Partition: i}, t, p)
		}
	}
}

// ask sends a request. Brokers ignore its error, because they repeat the request in the next tick.
func ask[Req, Resp any](
	c *cluster, decide func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp], req Req,
) (reply Resp, _ error) {
	op := active.NewOp(decide, req, &metadatav1.Cause{Principal: "User:sim"}, fsm.UUID{}).AllowStale()
	c.step(active.Submitted{Op: op})
	outcome, ok := c.outcomes[op]
	clear(c.outcomes)
	if !ok {
		return reply, errors.New("no response")
	}
	reply, _ = outcome.Reply.(Resp)
	return reply, outcome.Err
}

// run ticks until nothing has moved for longer than a replica must stay.
func (c *cluster) run() {
	c.lastChange = c.now.Add(faultTime / 2)
	for id, b := range c.brokers {
		if b.dead {
			c.nodes[id].downUntil = c.now.Add(2 * runTime)
		}
	}
	for c.err == nil && c.now.Sub(c.lastChange) < stay+time.Minute {
		c.now = c.now.Add(tick)
		c.checkEnds(c.now.Sub(c.began))
		c.injectFaults()
		c.tickBrokers()
		plans := c.plans
		c.plans = nil
		c.step(append(plans, active.Tick{})...)
	}
}

// injectFaults fails controllers and restarts brokers while replicas move.
func (c *cluster) injectFaults() {
	if c.now.Sub(c.began) > faultTime || len(c.copied) == 0 {
		return
	}
	c.failing = c.failing || c.dice.IntN(12) == 0
	if id := c.dice.IntN(len(c.nodes)); c.dice.IntN(15) == 0 && c.isUp(int32(id)) {
		c.nodes[id] = node{previousEpoch: c.nodes[id].epoch, downUntil: c.now.Add(time.Duration(4+c.dice.IntN(16)) * time.Second)}
		c.restarts++
	}
}
