package consumer

import (
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
)

// CheckCommit checks that a member may commit offsets. An older epoch is enough for partitions that the member has
// owned since then, so that a rebalance of other partitions does not fail the commit (KIP-1251).
//
// knowsEpochs is false for an OffsetCommit below version 9. partitions yields topic ids and partition numbers.
func (g *Group) CheckCommit(id string, epoch int32, knowsEpochs bool, partitions iter.Seq2[[16]byte, int32]) *kerr.Error {
	m := g.members[id]
	switch {
	case m == nil:
		return kerr.UnknownMemberID
	case !knowsEpochs && !m.isClassic():
		return kerr.UnsupportedVersion
	case epoch == m.epoch:
		return nil
	case epoch > m.epoch:
		return m.wrongEpoch()
	}
	for topic, number := range partitions {
		p := assignor.Partition{Topic: topic, Number: number}
		owned, found := findGrant(m.assigned, p)
		if !found {
			owned, found = findGrant(m.revoking, p)
		}
		if !found || epoch < owned.since {
			return m.wrongEpoch()
		}
	}
	return nil
}

// CheckFetch checks the member and the epoch of an OffsetFetch. Tools send neither.
func (g *Group) CheckFetch(id *string, epoch int32) *kerr.Error {
	switch m := g.members[text(id)]; {
	case id == nil && epoch < 0:
		return nil
	case m == nil:
		return kerr.UnknownMemberID
	case epoch != m.epoch:
		return m.wrongEpoch()
	}
	return nil
}

func (m *member) wrongEpoch() *kerr.Error {
	if m.isClassic() {
		return kerr.IllegalGeneration
	}
	return kerr.StaleMemberEpoch
}
