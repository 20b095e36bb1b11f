package inspect

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// The end offset and lag of an offline partition are unknown, and must not be shown as 0.
func TestUnknownEndsAndLagsAreNil(t *testing.T) {
	lag := func(p int32, err error, end, left int64) kadm.GroupMemberLag {
		return kadm.GroupMemberLag{
			Topic: "orders", Partition: p, Commit: kadm.Offset{At: 3}, End: kadm.ListedOffset{Offset: end, Err: err}, Lag: left, Err: err,
		}
	}
	o := Group{}.offsetsOf(kadm.GroupLag{"orders": {
		0: lag(0, nil, 5, 2), 1: lag(1, kerr.LeaderNotAvailable, 0, -1),
	}})
	if len(o) != 2 || *o[0].End != 5 || *o[0].Lag != 2 || *o[1].Committed != 3 || o[1].End != nil || o[1].Lag != nil {
		t.Errorf("got %+v", o)
	}
}
