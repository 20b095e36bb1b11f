package kafka

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestErrorsAreCountedAtEveryDepth(t *testing.T) {
	var counts errorCounts
	resp := &kmsg.FetchResponse{ErrorCode: kerr.InvalidRequest.Code, Topics: []kmsg.FetchResponseTopic{
		{Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: 6}, {}, {ErrorCode: 6}}},
		{Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: 30_000}, {ErrorCode: -1}}},
	}}
	counts.observe(resp)
	got, want := counts.byName(), map[string]int64{
		"INVALID_REQUEST": 1, "NOT_LEADER_OR_FOLLOWER": 2, "UNKNOWN_SERVER_ERROR": 2,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if n := testing.AllocsPerRun(100, func() { counts.observe(resp) }); n != 0 {
		t.Errorf("counting allocates %v times", n)
	}
	for _, a := range allAPIs() {
		counts.observe(kmsg.ResponseForKey(a.key)) // a recursive type would overflow the stack
	}
}

// The names are those of ApiKeys in Kafka 4.4, for every served API that franz-go spells differently.
func TestAPIsHaveKafkasNames(t *testing.T) {
	renamed := map[int16]string{
		17: "SaslHandshake", 22: "InitProducerId", 29: "DescribeAcls",
		30: "CreateAcls", 31: "DeleteAcls", 36: "SaslAuthenticate",
		45: "AlterPartitionReassignments", 50: "DescribeUserScramCredentials", 51: "AlterUserScramCredentials",
	}
	for _, a := range allAPIs() {
		want, ok := renamed[a.key]
		if !ok {
			want = kmsg.NameForKey(a.key)
		}
		if got := apiNames()[a.key]; got != want {
			t.Errorf("API %d is %s, want %s", a.key, got, want)
		}
	}
}

func BenchmarkCountErrors(b *testing.B) {
	var counts errorCounts
	resp := &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Partitions: make([]kmsg.ProduceResponseTopicPartition, 1)}}}
	for b.Loop() {
		counts.observe(resp)
	}
}
