package replica

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// overTheWire returns req as a leader decodes it.
func overTheWire(t *testing.T, req *kmsg.FetchRequest) *kmsg.FetchRequest {
	t.Helper()
	got := &kmsg.FetchRequest{Version: req.Version}
	if err := got.ReadFrom(req.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	return got
}

// The numbers are those of docs/internals/formats/broker-requests.md.
func TestEveryConditionSurvivesTheRoundTrip(t *testing.T) {
	for c, limit := range map[condition]int{
		conditionHealthy: 1048576, conditionDamaged: 1048574, conditionFull: 1048575, conditionPaused: 0,
	} {
		sent := FetchPartition{
			ID: testPartition, condition: c, Offset: 9, LogStartOffset: 3, CurrentLeaderEpoch: 5, LastFetchedEpoch: 4,
			MaxBytes: fetchPartitionBytesMax,
		}
		req := newEndPolls(2, 7)
		req.Topics = []kmsg.FetchRequestTopic{{Partitions: []kmsg.FetchRequestTopicPartition{encodePosition(sent)}}}
		q, want := &overTheWire(t, req).Topics[0].Partitions[0], sent
		want.MaxBytes = limit
		if got := DecodePosition(q, sent.ID, 2); got != want || q.Partition != sent.ID.Partition {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if got := DecodePosition(q, sent.ID, ConsumerReplicaID); got.condition != conditionHealthy {
			t.Errorf("a consumer's limit of %d bytes is condition %d", limit, got.condition)
		}
	}
}

func TestTheSizeOfACopyIsNoCondition(t *testing.T) {
	for size := copyBytesMin; size <= fetchPartitionBytesMax; size += copyBytesMin {
		sent := FetchPartition{MaxBytes: size}
		if got := DecodePosition(new(encodePosition(sent)), sent.ID, 2); got != sent {
			t.Errorf("got %+v, want %+v", got, sent)
		}
	}
}

func TestOnlyAFollowersEmptyFetchWithoutASessionEndsPolls(t *testing.T) {
	for name, change := range map[string]func(*kmsg.FetchRequest){
		"":                func(*kmsg.FetchRequest) {},
		"a consumer":      func(r *kmsg.FetchRequest) { r.ReplicaState.ID = ConsumerReplicaID },
		"a new session":   func(r *kmsg.FetchRequest) { r.SessionEpoch = 0 },
		"an idle session": func(r *kmsg.FetchRequest) { r.SessionID, r.SessionEpoch = 1, 5 },
		"a topic":         func(r *kmsg.FetchRequest) { r.Topics = make([]kmsg.FetchRequestTopic, 1) },
	} {
		req := newEndPolls(0, 7)
		if change(req); IsEndPolls(overTheWire(t, req)) != (name == "") {
			t.Errorf("%q: wrong result", name)
		}
	}
}

func TestOnlyAFetcherHasItsClientID(t *testing.T) {
	id := fetcherClientID(2)
	if id != "broker-2-fetcher" || !IsFetcherClientID(id) || IsFetcherClientID("broker-2-lag") {
		t.Errorf("client id %q", id)
	}
}
