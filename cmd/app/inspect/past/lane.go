package past

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Lane is a row of the time line. A change has one lane. It also appears in LanePartitions if it changed partitions.
type Lane string

// The lanes.
const (
	LaneQuorum     Lane = "quorum"
	LaneBrokers    Lane = "brokers"
	LanePartitions Lane = "partitions"
	LaneOperators  Lane = "operators"
)

// Lanes lists the lanes from top to bottom.
var Lanes = []Lane{LaneQuorum, LaneBrokers, LanePartitions, LaneOperators}

// failureReasons are the reason codes of the controller that mean a failure, whatever the batch changed.
var failureReasons = []string{"session_expired", "probe_refused", "directory_failed", "directory_unwritable", "unwritable_replaced", "leadership_offered"}

// inLane reports whether the step appears in a lane.
func (s *step) inLane(l Lane) bool {
	return Lanes[s.lane] == l || l == LanePartitions && s.changedPartitions > 0
}

// classify sets the lane, the flags and partitionEffect.
func (s *step) classify(batch *metadatav1.Batch, d *fsm.Delta, newEpoch bool) {
	s.lane = uint8(slices.Index(Lanes, laneOf(batch, d)))
	s.set(newTerm, d.Claimed && newEpoch)
	s.set(hidden, d.Claimed && !newEpoch)
	s.set(ofBroker, len(d.Brokers) > 0)
	for _, c := range d.Configs {
		s.set(ofBroker, c == fsm.BrokerResource(c.Name))
		s.set(ofTopic, c == fsm.TopicResource(c.Name))
	}
	var e effects
	for _, t := range d.Topics {
		s.set(ofTopic, t.Old == nil || t.New == nil)
		for _, p := range t.Partitions {
			e.add(p.Old, p.New)
		}
	}
	code := batch.GetReason().GetCode()
	s.set(failure, slices.Contains(failureReasons, code) || e.lostLeader > 0 ||
		e.unclean > 0 || code == "isr_altered" && len(e.left) > 0)
	if s.changedPartitions > 1 {
		s.partitionEffect = fmt.Sprintf("%d partitions changed%s", s.changedPartitions, e)
	}
}

func laneOf(batch *metadatav1.Batch, d *fsm.Delta) Lane {
	switch {
	case !slices.Contains([]string{"", "controller", "broker"}, batch.GetCause().GetPrincipal()):
		return LaneOperators
	case len(d.Brokers) > 0 || d.ProducerIDs:
		return LaneBrokers
	case len(d.Topics) > 0 || len(d.Recoveries) > 0:
		return LanePartitions
	}
	return LaneQuorum
}

// effects counts what happened to the partitions of one batch.
type effects struct {
	newLeader, lostLeader, unclean int
	// left and joined count ISR changes by broker. A replica that a reassignment removes has not left.
	left, joined map[int32]int
}

func (e *effects) add(old, now *fsm.Partition) {
	if old == nil || now == nil {
		return
	}
	switch {
	case old.Leader == now.Leader:
	case now.Leader == fsm.NoLeader:
		e.lostLeader++
	default:
		e.newLeader++
	}
	if now.Recovering && !old.Recovering {
		e.unclean++
	}
	for _, id := range now.Replicas {
		switch was, is := slices.Contains(old.ISR, id), slices.Contains(now.ISR, id); {
		case was && !is:
			increment(&e.left, id)
		case is && !was:
			increment(&e.joined, id)
		}
	}
}

func increment(m *map[int32]int, id int32) {
	if *m == nil {
		*m = map[int32]int{}
	}
	(*m)[id]++
}

// String returns for example ": 6 got a new leader, broker 2 left the ISR", or "".
func (e effects) String() string {
	var parts []string
	add := func(n int, format string, subject any) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf(format, subject))
		}
	}
	add(e.lostLeader, "%d lost the leader", e.lostLeader)
	add(e.newLeader, "%d got a new leader", e.newLeader)
	add(e.unclean, "%d had an unclean election", e.unclean)
	add(len(e.left), "%s left the ISR", brokerList(slices.Sorted(maps.Keys(e.left))))
	add(len(e.joined), "%s joined the ISR", brokerList(slices.Sorted(maps.Keys(e.joined))))
	if len(parts) == 0 {
		return ""
	}
	return ": " + strings.Join(parts, ", ")
}

// brokerList returns for example "broker 1" or "brokers 1, 2 and 3".
func brokerList(ids []int32) string {
	if len(ids) == 1 {
		return "broker " + human.List(ids)
	}
	return "brokers " + human.List(ids)
}
