package past

import (
	"cmp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Health is the state of a partition. A greater value is worse.
type Health int

// The states of a partition.
const (
	Healthy Health = iota
	UnderReplicated
	BelowMinISR
	Leaderless
)

// String returns the state in words.
func (h Health) String() string {
	return [...]string{"healthy", "under-replicated", "below min ISR", "no leader"}[h]
}

// MarshalText makes JSON show the words.
func (h Health) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// HealthOf returns the state of a partition. As in Kafka, the replicas that a reassignment adds do not make it
// under-replicated, and does not raise the cap of minISR.
func HealthOf(p fsm.Partition, minISR int) Health {
	switch {
	case p.Leader == fsm.NoLeader:
		return Leaderless
	case len(p.ISR) < p.RequiredISR(minISR):
		return BelowMinISR
	case p.UnderReplicated():
		return UnderReplicated
	}
	return Healthy
}

func isOutOfSync(p fsm.Partition, replica int32) bool {
	return !slices.Contains(p.ISR, replica) && !slices.Contains(p.Adding, replica)
}

// Worst returns the first partition with the worst health.
func (t TopicSummary) Worst() (int32, Health) { return t.worst, t.worstHealth }

// Counts counts partitions. Each has at most one of the three problems: its worst.
type Counts struct {
	Partitions      int `json:"partitions"`
	Leaderless      int `json:"leaderless"`
	BelowMinISR     int `json:"below_min_isr"`
	UnderReplicated int `json:"under_replicated"`
	Moving          int `json:"moving"`
}

// Problems returns the number of partitions that are not healthy.
func (c Counts) Problems() int { return c.Leaderless + c.BelowMinISR + c.UnderReplicated }

func (c Counts) plus(d Counts) Counts {
	return Counts{c.Partitions + d.Partitions, c.Leaderless + d.Leaderless, c.BelowMinISR +
		d.BelowMinISR, c.UnderReplicated + d.UnderReplicated, c.Moving + d.Moving}
}

// Summary counts the partitions of a moment. Callers share it, and must not modify it.
type Summary struct {
	Counts
	// Topics are sorted by name, and the registered Brokers by id.
	Topics  []TopicSummary  `json:"topics"`
	Brokers []BrokerSummary `json:"brokers"`
}

// TopicSummary counts the partitions of one topic.
type TopicSummary struct {
	Name   string     `json:"name"`
	Topic  *fsm.Topic `json:"-"`
	MinISR int        `json:"min_isr"`
	Counts
	// outOfSync counts the replicas outside the ISR by broker.
	outOfSync map[int32]int
	// shape is that of the under-replicated partitions.
	shape shape
	// worst is the first partition with the worst health.
	worst       int32
	worstHealth Health
}

// shape is the size of the ISR and the number of replicas of some partitions. It is zero without partitions, and
// mixedShapes if they differ.
type shape struct{ inSync, replicas int }

var mixedShapes = shape{-1, -1}

func (s shape) with(other shape) shape {
	if s == (shape{}) || other == (shape{}) || s == other {
		return cmp.Or(s, other)
	}
	return mixedShapes
}

// BrokerSummary counts the replicas of one broker.
type BrokerSummary struct {
	ID       int32 `json:"id"`
	Replicas int   `json:"replicas"`
	Leads    int   `json:"leads"`
	// OutOfSync counts its replicas outside the ISR, except those that a reassignment adds.
	OutOfSync int `json:"out_of_sync"`
}

// Move is a running reassignment.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
}

// Summary returns the counts of the moment.
func (m *Moment) Summary() *Summary { return m.summary() }

// summarize reads only the partitions of the topics that differ from those of an earlier result, which may be nil.
func summarize(img *fsm.Image, earlier *Summary) *Summary {
	s := &Summary{Topics: make([]TopicSummary, 0, img.NumTopics()), Brokers: make([]BrokerSummary, 0, img.NumBrokers())}
	earlier, outOfSync := cmp.Or(earlier, &Summary{}), map[int32]int{}
	for topic := range img.Topics() {
		minISR := int(topicconfig.MinInSync(img, nil, topic.Name()))
		t, _ := earlier.Topic(topic.Name())
		if t.Topic != topic || t.MinISR != minISR {
			t = summarizeTopic(topic, minISR)
		}
		s.Topics, s.Counts = append(s.Topics, t), s.plus(t.Counts)
		for id, n := range t.outOfSync {
			outOfSync[id] += n
		}
	}
	for b := range img.Brokers() {
		s.Brokers = append(s.Brokers,
			BrokerSummary{ID: b.ID, Replicas: img.NumReplicasOf(b.ID), Leads: img.NumLedBy(b.ID), OutOfSync: outOfSync[b.ID]})
	}
	return s
}

func summarizeTopic(topic *fsm.Topic, minISR int) TopicSummary {
	t := TopicSummary{Name: topic.Name(), Topic: topic, MinISR: minISR, Counts: Counts{Partitions: int(topic.NumPartitions())}}
	for n, p := range topic.Partitions() {
		if isMoving(p) {
			t.Moving++
		}
		health := HealthOf(p, minISR)
		switch health {
		case Healthy:
			continue
		case UnderReplicated:
			t.UnderReplicated, t.shape = t.UnderReplicated+1, t.shape.with(shape{len(p.ISR), len(p.Replicas)})
		case BelowMinISR:
			t.BelowMinISR++
		case Leaderless:
			t.Leaderless++
		}
		if health > t.worstHealth {
			t.worst, t.worstHealth = n, health
		}
		for _, id := range p.Replicas {
			if isOutOfSync(p, id) {
				increment(&t.outOfSync, id)
			}
		}
	}
	return t
}

func isMoving(p fsm.Partition) bool { return len(p.Adding)+len(p.Removing) > 0 }

// Topic returns the counts of one topic.
func (s *Summary) Topic(name string) (TopicSummary, bool) {
	i, found := slices.BinarySearchFunc(s.Topics, name, func(t TopicSummary, name string) int { return strings.Compare(t.Name, name) })
	if !found {
		return TopicSummary{}, false
	}
	return s.Topics[i], true
}

// Broker returns the counts of one registered broker.
func (s *Summary) Broker(id int32) (BrokerSummary, bool) {
	i, found := slices.BinarySearchFunc(s.Brokers, id, func(b BrokerSummary, id int32) int { return cmp.Compare(b.ID, id) })
	if !found {
		return BrokerSummary{}, false
	}
	return s.Brokers[i], true
}

// Moves returns at most limit running reassignments, by topic and partition.
func (s *Summary) Moves(limit int) []Move {
	moves := []Move{}
	for _, t := range s.Topics {
		if t.Moving == 0 {
			continue
		}
		for n, p := range t.Topic.Partitions() {
			if len(moves) >= limit {
				return moves
			}
			if isMoving(p) {
				moves = append(moves,
					Move{Topic: t.Name, Partition: n, Replicas: p.Replicas, Adding: p.Adding, Removing: p.Removing})
			}
		}
	}
	return moves
}
