package live

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/fsm"
)

// leaderEpochEvents is the number of a partition's newest changes that are searched. Most change only the ISR.
const leaderEpochEvents = 100

// LeaderEpoch is the time in which a partition had one leader, or no leader.
type LeaderEpoch struct {
	Epoch  int32 `json:"leader_epoch"`
	Leader int32 `json:"leader"`
	// Since, Offset and Cause describe the decision that started it. They are zero if the history lacks that.
	Since  time.Time `json:"since,omitzero"`
	Offset int64     `json:"metadata_offset,omitzero"`
	Cause  string    `json:"cause,omitzero"`
}

// LeaderEpochs returns the newest leader epochs of a partition up to a moment, newest first.
func LeaderEpochs(m *past.Moment, t *fsm.Topic, n int32, limit int) []LeaderEpoch {
	p, _ := t.Partition(n)
	list := []LeaderEpoch{{Epoch: p.LeaderEpoch, Leader: p.Leader}}
	for _, e := range slices.Backward(m.Why(past.Partition(t.Name(), n), leaderEpochEvents)) {
		for _, c := range e.Detail.GetChanges() {
			oldest := &list[len(list)-1]
			started := LeaderEpoch{oldest.Epoch, oldest.Leader, e.Time, e.Offset, e.Cause}
			before, after := leaderEpochIn(c.GetBefore()), leaderEpochIn(c.GetAfter())
			switch {
			case c.GetKind() != "topic" && c.GetKind() != "partition":
			case c.GetKind() == "partition" && after.Epoch != oldest.Epoch:
				return list // the history has a gap
			case c.GetBefore() == "" || len(list) == limit && before != after: // earlier events may be of a deleted topic
				*oldest = started
				return list
			case before != after:
				*oldest = started
				list = append(list, before)
			}
		}
	}
	return list
}

// leaderEpochIn parses the start of [fsm.Partition.String]. The epoch is -1 for any other text.
func leaderEpochIn(state string) (e LeaderEpoch) {
	if _, err := fmt.Sscanf(state, "leader %d epoch %d/", &e.Leader, &e.Epoch); err != nil {
		return LeaderEpoch{Epoch: -1}
	}
	return e
}
