package consumer

import (
	"encoding/hex"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

func partition(number int32) assignor.Partition {
	return assignor.Partition{Topic: [16]byte{1}, Number: number}
}

func subscribed(p profile, regex string, topics ...string) *profile {
	p.subscribe(topics, regex)
	return &p
}

// kafkaRecords has the bytes that the classes of Apache Kafka 4.4.0 produce for records of group g.
var kafkaRecords = []struct {
	change     change
	key, value string
}{
	{
		change{epochKey, "", &groupEpoch{7, -5}},
		"0003000167", "000000000007010008fffffffffffffffb",
	},
	{
		change{targetEpochKey, "", &targetEpoch{6, 1000}},
		"0006000167", "00000000000601000800000000000003e8",
	},
	{
		change{profileKey, "m", subscribed(profile{
			instance: "i", rack: "r", clientID: "c", host: "/h", rebalanceTimeout: 3 * time.Second, preferred: "range",
		}, "f.*", "foo", "bar")},
		"000500016700016d", "0000026902720263032f68030462617204666f6f04662e2a00000bb80672616e676500",
	},
	{
		change{profileKey, "m", subscribed(profile{
			clientID: "c", host: "/h", rebalanceTimeout: 3 * time.Second, session: 6 * time.Second,
			protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{1, 2}}},
		}, "", "foo")},
		"000500016700016d", "000000000263032f680204666f6f0100000bb8000100110100001770020672616e67650301020000",
	},
	{
		change{targetKey, "m", &target{[]assignor.Partition{partition(0), partition(2)}}},
		"000700016700016d", "000002010000000000000000000000000000000300000000000000020000",
	},
	{
		change{
			assignmentKey, "m",
			&assignment{
				epoch: 5, previousEpoch: 4, assigned: []grant{{partition(0), 3}, {partition(2), 5}},
				revoking: []grant{{partition(1), 2}},
			},
		},
		"000800016700016d", "0000000000050000000401020100000000000000000000000000000003000000000000000201000903000000030000000502010000000000000000000000000000000200000001010005020000000200",
	},
	{
		change{resolutionKey, "f.*", &resolution{[]string{"foo"}, 9, 1000}},
		"00100001670003662e2a", "00000204666f6f000000000000000900000000000003e800",
	},
}

func TestRecordsAreKafkas(t *testing.T) {
	for _, want := range kafkaRecords {
		r := want.change.encode("g")
		if key, value := hex.EncodeToString(r.Key), hex.EncodeToString(r.Value); key != want.key || value != want.value {
			t.Errorf("type %d is written as %s %s, want %s %s", want.change.kind, key, value, want.key, want.value)
		}
		if got, err := Decode(r); err != nil || !reflect.DeepEqual(*got, Record{"g", want.change}) {
			t.Errorf("type %d is read as %+v, %v", want.change.kind, got, err)
		}
		for size := range len(r.Value) {
			if _, err := Decode(machine.Record{Key: r.Key, Value: r.Value[:size]}); err == nil {
				t.Errorf("type %d is accepted with %d of %d bytes", want.change.kind, size, len(r.Value))
			}
		}
	}
}

// FuzzDecode checks that a decoded record survives a round trip, and that its undo leaves nothing in a group.
func FuzzDecode(f *testing.F) {
	for _, r := range kafkaRecords {
		encoded := r.change.encode("g")
		f.Add(encoded.Key, encoded.Value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r, err := Decode(machine.Record{Key: key, Value: value})
		if err != nil || r == nil {
			return
		}
		if again, err := Decode(r.encode(r.Group)); err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%+v is written and read as %+v, %v", r, again, err)
		}
		g := New(r.Group)
		if g.set(g.set(r.change)); !reflect.DeepEqual(g, New(r.Group)) {
			t.Fatalf("%+v leaves %+v", r, g)
		}
	})
}
