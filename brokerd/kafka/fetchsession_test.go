package kafka

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/wire"
)

func (*fakeReplicas) OpenSession(int32) *replica.Session { return nil }

func TestAFetchSessionBelongsToOneFollowerAndConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, _ := newServerWithLogs(t)
		own, other := ts.conn(t), ts.conn(t)
		for _, step := range []struct {
			name           string
			conn           *wire.Conn
			brokerEpoch    int64
			epoch, session int32
			want           *kerr.Error
		}{
			{"follower of an older release", own, 100, -1, 0, nil},
			{"open", own, 100, 0, followerSessionID, nil},
			{"continue", own, 100, 1, followerSessionID, nil},
			{"repeated epoch", own, 100, 1, 0, kerr.InvalidFetchSessionEpoch},
			{"other connection", other, 100, 2, 0, kerr.FetchSessionIDNotFound},
			{"other broker epoch", own, 101, 2, 0, kerr.FetchSessionIDNotFound},
			{"close", own, 100, -1, 0, nil},
			{"closed", own, 100, 2, 0, kerr.FetchSessionIDNotFound},
		} {
			req := greedyFetch(4)
			req.ReplicaState.ID, req.ReplicaState.Epoch, req.SessionEpoch = 2, step.brokerEpoch, step.epoch
			if step.epoch > 0 {
				req.SessionID, req.Topics = followerSessionID, nil
			}
			got, err := step.conn.Request(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			resp := got.(*kmsg.FetchResponse)
			if kerr.TypedErrorForCode(resp.ErrorCode) != step.want || resp.SessionID != step.session {
				t.Fatalf("%s: error %d, session %d; want %v, session %d",
					step.name, resp.ErrorCode, resp.SessionID, step.want, step.session)
			}
			if step.want == nil && len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
				t.Errorf("%s: no records", step.name)
			}
		}
	})
}
