package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Each case is one reason why the preferred replica is not ready to lead.
func TestBalanceLeadersMovesOnlyToACaughtUpBroker(t *testing.T) {
	for _, row := range []struct {
		name  string
		news  func(w *world, b *fsm.Broker)
		moves bool
	}{
		{"heard just now", func(w *world, b *fsm.Broker) { w.liveness.Touch(b.ID, b.Epoch, w.img.AppliedOffset(), w.env.Now) }, true},
		{"one batch behind", func(w *world, b *fsm.Broker) {
			w.liveness.Touch(b.ID, b.Epoch, w.img.AppliedOffset(), w.env.Now)
			w.fold(noise(w, maxMetadataLag))
		}, true},
		{"further behind", func(w *world, b *fsm.Broker) {
			w.liveness.Touch(b.ID, b.Epoch, w.img.AppliedOffset(), w.env.Now)
			w.fold(noise(w, maxMetadataLag))
			w.fold(noise(w, 1))
		}, false},
		{"silent for half a session", func(w *world, b *fsm.Broker) {
			w.liveness.Touch(b.ID, b.Epoch, w.img.AppliedOffset(), w.env.Now)
			w.env.Now = w.env.Now.Add(w.liveness.SessionTimeout()/2 + 1)
		}, false},
		{"granted by a new controller", func(w *world, _ *fsm.Broker) { w.liveness.Reset(w.img, w.env.Now) }, false},
		{"heard in an earlier epoch", func(w *world, b *fsm.Broker) {
			w.liveness.Forget(b.ID)
			w.liveness.Touch(b.ID, b.Epoch-1, w.img.AppliedOffset(), w.env.Now)
		}, false},
		{"never reported its offset", func(w *world, b *fsm.Broker) {
			w.liveness.Forget(b.ID)
			w.liveness.Touch(b.ID, b.Epoch, unknownOffset, w.env.Now)
		}, false},
	} {
		w := newWorld(t)
		s := &rolling{world: w, pick: rand.New(rand.NewPCG(1, 1)).IntN, balance: BalanceLeaders}
		s.begin(2, 0, 4)
		s.restart(1, false)
		s.rejoinAll()
		if w.img.NumImbalanced() == 0 {
			t.Fatal("nothing is to be done")
		}
		b, _ := w.img.Broker(1)
		row.news(w, b)
		if moved := len(BalanceLeaders(w.img, w.env).Batches) > 0; moved != row.moves {
			t.Errorf("%s: moved %t, want %t", row.name, moved, row.moves)
		}
	}
}

// noise writes records that advance the metadata offset without changing any partition.
func noise(w *world, records int) *metadatav1.Batch {
	b := w.env.emptyBatch(w.img, reason("noise", "noise"))
	for i := range records {
		b.Records = append(b.Records,
			configRecord(fsm.BrokerResource(""), "message.max.bytes", fmt.Sprint(1_000_000+i), true))
	}
	return b
}

// rolling is a cluster with random broker restarts. It checks every leader move that balancing makes.
type rolling struct {
	*world
	pick    func(n int) int
	balance func(*fsm.Image, *Env) Decision[bool]
	// Broker ids are 1 to brokers. down marks the stopped ones.
	brokers int32
	down    map[int32]bool
	// reported and heard are the metadata offset and the time of each broker's last heartbeat.
	reported map[int32]int64
	heard    map[int32]time.Time
	// moves counts the balancing moves of each partition since the last restart.
	moves map[fsm.PartitionID]int
	wrong []string
}

func (s *rolling) begin(brokers int32, racks, partitions int) {
	s.brokers, s.down = brokers, map[int32]bool{}
	s.reported, s.heard, s.moves = map[int32]int64{}, map[int32]time.Time{}, map[fsm.PartitionID]int{}
	for id := int32(1); id <= brokers; id++ {
		if racks > 0 {
			s.racks[id] = fmt.Sprint("r", int(id)%racks)
		}
		s.start(id, false)
	}
	for _, name := range []string{"a", "b"} {
		commit(s.world, CreateTopics(s.img, s.env, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{
			{Name: name, NumPartitions: int32(partitions), ReplicationFactor: min(3, brokers)},
		}}), nil)
	}
}

// beat sends a heartbeat. A lagging broker reports an old metadata offset.
func (s *rolling) beat(id int32, lag bool, customize func(*controllerv1.SessionRequest)) *controllerv1.SessionResponse {
	b, ok := s.img.Broker(id)
	if !ok {
		return nil
	}
	req := &controllerv1.SessionRequest{BrokerId: id, BrokerEpoch: b.Epoch, MetadataOffset: s.img.AppliedOffset()}
	if lag {
		req.MetadataOffset = max(b.Epoch, req.GetMetadataOffset()-maxMetadataLag-1)
	}
	customize(req)
	s.liveness.Touch(id, b.Epoch, req.GetMetadataOffset(), s.env.Now)
	s.reported[id], s.heard[id] = max(s.reported[id], req.GetMetadataOffset()), s.env.Now // offsets never decrease
	d := Heartbeat(s.img, s.env, req)
	s.apply(d.Batches, d.Update)
	return d.Reply
}

func nothing(*controllerv1.SessionRequest) {}

func (s *rolling) start(id int32, clean bool) {
	req := s.registration(id)
	if was, ok := s.img.Broker(id); ok && clean {
		req.PreviousBrokerEpoch = was.Epoch
	} else if ok {
		req.IntactSinceBrokerEpoch = new(was.Epoch) // only the process was killed
	}
	d := RegisterBroker(s.img, s.env, req)
	s.apply(d.Batches, d.Update)
	delete(s.down, id)
	s.beat(id, false, nothing)
}

// restart shuts down or kills a broker, and starts it again.
func (s *rolling) restart(id int32, clean bool) {
	s.stop(id, clean)
	s.start(id, clean)
}

func (s *rolling) stop(id int32, clean bool) {
	s.moves = map[fsm.PartitionID]int{} // a leadership may have to move again
	if clean {
		s.beat(id, false, func(r *controllerv1.SessionRequest) { r.WantShutDown = true })
	}
	d := fenceBroker(s.img, s.env, id, reason("stopped", "it stopped"))
	s.apply(d.Batches, d.Update)
	s.down[id] = true
}

// rejoin adds the active replicas to the ISR of each chosen partition.
func (s *rolling) rejoin(chosen func() bool) {
	byLeader := map[int32]*controllerv1.AlterPartitionsRequest{}
	for topic := range s.img.Topics() {
		for i, p := range topic.Partitions() {
			if p.Leader == noLeader || !chosen() {
				continue
			}
			item := &controllerv1.AlterPartition{
				TopicId: topic.ID().Bytes(), PartitionId: i, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
			}
			for _, id := range p.Replicas {
				if b, ok := s.img.Broker(id); ok && b.Active() {
					item.NewIsr = append(item.NewIsr, &controllerv1.ISRMember{BrokerId: id, BrokerEpoch: b.Epoch})
				}
			}
			if byLeader[p.Leader] == nil {
				leader, _ := s.img.Broker(p.Leader)
				byLeader[p.Leader] = &controllerv1.AlterPartitionsRequest{BrokerId: leader.ID, BrokerEpoch: leader.Epoch}
			}
			byLeader[p.Leader].Partitions = append(byLeader[p.Leader].Partitions, item)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byLeader)) {
		s.apply(AlterPartitions(s.img, s.env, byLeader[id]).Batches, nil)
	}
}

// apply folds a decision. For speed, the image is checked only at the end of the test.
func (s *rolling) apply(batches []*metadatav1.Batch, update func(*SoftState)) {
	if len(batches) > 0 {
		img, _, err := fsm.FoldBatches(s.img, batches, s.img.ControllerEpoch())
		if err != nil {
			s.t.Fatalf("%v", err)
		}
		s.img = img
	}
	if update != nil {
		update(&s.env.SoftState)
	}
}

func (s *rolling) rejoinAll() { s.rejoin(func() bool { return true }) }

// run balances once and checks every move.
func (s *rolling) run() bool {
	before := s.img
	d := s.balance(s.img, s.env)
	moved := 0
	for _, b := range d.Batches {
		for _, r := range b.GetRecords() {
			moved++
			s.checkMove(before, r.GetPartitionChange())
		}
	}
	if limit := s.env.Limits.MaxElectionsPerRun; moved > limit {
		s.complain("a run moves %d leaders, and %d are allowed", moved, limit)
	}
	s.apply(d.Batches, d.Update)
	return d.Reply
}

func (s *rolling) checkMove(img *fsm.Image, c *metadatav1.PartitionChange) {
	topic, _ := fsm.UUIDFromBytes(c.GetTopicId())
	id := fsm.PartitionID{Topic: topic, Partition: c.GetPartitionId()}
	p, _ := img.Partition(id)
	to := c.GetLeader()
	b, _ := img.Broker(to)
	switch {
	case to != p.Replicas[0]:
		s.complain("partition %d goes to %d, and %v prefers another", id.Partition, to, p.Replicas)
	case !slices.Contains(p.ISR, to):
		s.complain("partition %d goes to %d, which is not in the ISR %v", id.Partition, to, p.ISR)
	case s.reported[to] < b.Epoch || img.AppliedOffset()-s.reported[to] > maxMetadataLag:
		s.complain("partition %d goes to %d, which has applied %d of %d",
			id.Partition, to, s.reported[to], img.AppliedOffset())
	case s.env.Now.Sub(s.heard[to]) > s.liveness.SessionTimeout()/2:
		s.complain("partition %d goes to %d, which is silent", id.Partition, to)
	}
	if s.moves[id]++; s.moves[id] > 1 {
		s.complain("partition %d moves again although no broker stopped", id.Partition)
	}
}

func (s *rolling) complain(format string, args ...any) {
	s.wrong = append(s.wrong, fmt.Sprintf(format, args...))
}

// converge starts all brokers and balances until nothing moves. Leader counts must then be even to within 10%.
func (s *rolling) converge() {
	for id := range s.down {
		s.start(id, false)
	}
	for id := int32(1); id <= s.brokers; id++ {
		s.beat(id, false, nothing)
	}
	s.rejoinAll()
	runs := 0
	for more := true; more && runs <= s.img.NumPartitions(); runs++ {
		s.env.Now = s.env.Now.Add(time.Second)
		for id := int32(1); id <= s.brokers; id++ {
			s.beat(id, false, nothing)
		}
		more = s.run()
	}
	if err := fsm.Check(s.img); err != nil {
		s.complain("%v", err)
	}
	even := float64(s.img.NumPartitions()) / float64(s.brokers)
	for id := int32(1); id <= s.brokers; id++ {
		if led := float64(s.img.NumLedBy(id)); led < 0.9*even || led > 1.1*even {
			s.complain("broker %d leads %.0f, even is %.1f", id, led, even)
		}
	}
}

// walk restarts brokers at random, some while others are down, with balancing in between.
func (s *rolling) walk(steps int) {
	for range steps {
		s.env.Now = s.env.Now.Add(time.Duration(s.pick(4000)) * time.Millisecond)
		id := int32(1 + s.pick(int(s.brokers)))
		switch n := s.pick(8); {
		case n == 0 && len(s.down) < 2 && !s.down[id]:
			s.stop(id, s.pick(2) == 0)
		case n == 1 && s.down[id]:
			s.start(id, s.pick(2) == 0)
		case n == 2 && !s.down[id]:
			s.restart(id, s.pick(2) == 0)
		case n <= 4:
			s.run()
		case n == 5:
			s.rejoin(func() bool { return s.pick(3) > 0 })
		case n == 6 && s.pick(20) == 0:
			s.apply([]*metadatav1.Batch{noise(s.world, maxMetadataLag)}, nil)
		case !s.down[id]:
			s.beat(id, s.pick(4) == 0, nothing)
		}
	}
	s.converge()
}

func newRolling(t tester, pick func(int) int, balance func(*fsm.Image, *Env) Decision[bool]) *rolling {
	s := &rolling{world: newWorld(t), pick: pick, balance: balance}
	s.env.Rand = rand.New(rand.NewPCG(uint64(pick(1000)), 1))
	s.env.Limits.MaxElectionsPerRun = 5
	brokers := []int32{2, 3, 6}[pick(3)]
	s.begin(brokers, []int{0, int(brokers)}[pick(2)], 10*int(brokers))
	return s
}

// After any sequence of restarts, balancing restores an even spread. Every move must be necessary and safe, and each
// run must respect its limit.
func TestLeadersAreEvenAfterRollingRestarts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newRolling(t, func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "choice") }, BalanceLeaders)
		s.walk(rapid.IntRange(0, 40).Draw(t, "steps"))
		if len(s.wrong) > 0 {
			t.Fatalf("%s", strings.Join(s.wrong, "\n"))
		}
	})
}

func TestBalanceCheckerFindsPlantedFaults(t *testing.T) {
	prefer := func(fsm.PartitionID) election { return electPreferred }
	for name, fault := range map[string]struct {
		balance func(*fsm.Image, *Env) Decision[bool]
		found   string
	}{
		"no balancing": {func(*fsm.Image, *Env) Decision[bool] { return Decision[bool]{} }, "even is"},
		"not caught up": {func(img *fsm.Image, env *Env) Decision[bool] {
			return env.electSome(img, img.Imbalanced(), reason("fault", "fault"), prefer)
		}, "which"},
		"a herd": {func(img *fsm.Image, env *Env) Decision[bool] {
			all := *env
			all.Limits.MaxElectionsPerRun = 1000
			return BalanceLeaders(img, &all)
		}, "are allowed"},
		"any member": {func(img *fsm.Image, env *Env) Decision[bool] {
			var records []*metadatav1.Record
			for id := range img.Imbalanced() {
				p, _ := img.Partition(id)
				c := env.change(img, id, p, func(b int32) bool { return b != p.Leader && active(img)(b) })
				if rec := c.record(); rec != nil && rec.GetLeader() != noLeader {
					records = append(records, changeRecord(rec))
				}
			}
			return Decision[bool]{Batches: env.batches(img, reason("fault", "fault"), records)}
		}, "prefers another"},
	} {
		found := ""
		for seed := uint64(1); seed <= 200 && !strings.Contains(found, fault.found); seed++ {
			s := newRolling(t, rand.New(rand.NewPCG(seed, 7)).IntN, fault.balance)
			s.walk(30)
			found = strings.Join(s.wrong, "\n")
		}
		if !strings.Contains(found, fault.found) {
			t.Errorf("%s: no walk finds it", name)
		}
	}
}
