package moves

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// bytesTolerance is the allowed difference between the fullest and the emptiest broker, in percent of the emptiest.
const bytesTolerance = 15

// Move is a change of the replicas that a partition has once its reassignment ends.
type Move struct {
	Topic     string
	Partition int
	From, To  []int32
	// Offset is a metadata offset at which the move had just begun.
	Offset int64
}

// Added returns the brokers that receive a replica. It is empty if only the preferred leader changes.
func (m Move) Added() []int32 { return without(m.To, m.From) }

// Between returns the moves that lead from one image to the next.
func Between(before, after *fsm.Image) []Move {
	var moves []Move
	for topic := range after.Topics() {
		for n, p := range topic.Partitions() {
			old, existed := before.Partition(fsm.PartitionID{Topic: topic.ID(), Partition: n})
			from, to := without(old.Replicas, old.Removing), without(p.Replicas, p.Removing)
			if existed && !slices.Equal(from, to) {
				moves = append(moves,
					Move{Topic: topic.Name(), Partition: int(n), From: from, To: to, Offset: after.AppliedOffset()})
			}
		}
	}
	return moves
}

// CheckNotUndone returns an error if a replica returns to a broker that it left, or leaves one that it was moved to.
func CheckNotUndone(moves []Move) error {
	for i, m := range moves {
		for _, earlier := range moves[:i] {
			if earlier.Topic != m.Topic || earlier.Partition != m.Partition {
				continue
			}
			if len(without(earlier.Added(), m.To)) > 0 || len(without(m.Added(), earlier.From)) < len(m.Added()) {
				return fmt.Errorf("%+v undoes %+v", m, earlier)
			}
		}
	}
	return nil
}

// CheckBytes returns an error unless the brokers hold about equally many bytes.
func CheckBytes(bytes map[int32]int64) error {
	all := slices.Sorted(maps.Values(bytes))
	if least, most := all[0], all[len(all)-1]; (most-least)*100 > bytesTolerance*least {
		return fmt.Errorf("the bytes of the brokers differ by more than %d %%: %v", bytesTolerance, bytes)
	}
	return nil
}

// CheckReplicas returns an error unless the brokers have equally many replicas of a topic, give or take one.
func CheckReplicas(topic string, replicas map[int32]int) error {
	if all := slices.Sorted(maps.Values(replicas)); all[len(all)-1]-all[0] > 1 {
		return fmt.Errorf("the replicas of %s are not spread evenly: %v", topic, replicas)
	}
	return nil
}

func without(ids, others []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(others, id) })
}
