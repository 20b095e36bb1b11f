package replica

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// modelLog is a log as a list of leader epochs, one for each record.
type modelLog []int32

// endOffsetFor models Kafka's LeaderEpochFileCache.endOffsetFor. An epoch below all epochs in the log ends at the log's
// start, and an epoch above them is unknown.
func (l modelLog) endOffsetFor(epoch int32) (int32, int64) {
	if len(l) == 0 || epoch > l[len(l)-1] {
		return noEpoch, -1
	}
	found, end := epoch, int64(0)
	for i, e := range l {
		if e <= epoch {
			found, end = e, int64(i)+1
		}
	}
	return found, end
}

// For any two diverging logs, repeated truncation must terminate and leave exactly the common prefix.
func TestTruncationEndsAtTheCommonPrefix(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		epochs := func(label string, from int32) []int32 {
			list := rapid.SliceOfN(rapid.Int32Range(from, from+8), 0, 12).Draw(t, label)
			slices.Sort(list)
			return list
		}
		common := epochs("common", 0)
		// Two leaders never share an epoch, so after the common prefix one log uses odd epochs and the other even ones.
		own, theirs := epochs("own", 10), epochs("theirs", 10)
		for i := range own {
			own[i] = own[i]*2 + 1
		}
		for i := range theirs {
			theirs[i] *= 2
		}
		follower := append(slices.Clone(common), own...)
		leader := append(slices.Clone(common), theirs...)
		leader = append(leader, 1000) // the new leader's own epoch is above all
		for round := 0; ; round++ {
			if round > 30 {
				t.Fatalf("does not end: leader %v, follower %v", leader, follower)
			}
			if len(follower) == 0 {
				break
			}
			last := follower[len(follower)-1]
			epoch, end := modelLog(leader).endOffsetFor(last)
			if epoch == last && end >= int64(len(follower)) {
				break
			}
			follower = follower[:truncationPoint(EpochEnd{Epoch: epoch, EndOffset: end},
				modelLog(follower).endOffsetFor, int64(len(follower)))]
		}
		if !slices.Equal(follower, common) && !slices.Equal(follower, leader[:len(follower)]) {
			t.Fatalf("I17: follower keeps %v, leader has %v", follower, leader)
		}
		if len(follower) < len(common) {
			t.Fatalf("I17: common prefix %v was cut to %v", common, follower)
		}
	})
}
