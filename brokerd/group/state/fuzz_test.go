package state

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// FuzzLoad loads arbitrary records. Loading must not panic, and a decoded record must survive a round trip.
func FuzzLoad(f *testing.F) {
	now := time.Unix(1_900_000_000, 0)
	offset := offsetRecord("g", Partition{"foo", 1},
		&Offset{Offset: 5, LeaderEpoch: 2, Metadata: "m", TopicID: [16]byte{7}, CommittedMs: 1, ExpiresMs: -1})
	g := newGroup("g", now)
	g.protocolType, g.protocol, g.generation = consumerType, "range", 3
	g.add(&member{
		id: "a", instance: "one", session: time.Second,
		protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte("x")}},
	})
	whole := g.record(now, map[string][]byte{"a": []byte("y")})
	for _, r := range []machine.Record{offset, whole, groupTombstone("g"), offsetRecord("g", Partition{"foo", 1},
		nil), {Key: []byte{0, 3}, Value: []byte{1}}} {
		f.Add(r.Key, r.Value, r.Value != nil)
	}
	w := newWorld(f)
	w.setTopic("foo", 2)
	w.ask("a", joinBeat("g", "a"))
	for _, r := range w.log {
		f.Add(r.Key, r.Value, true)
	}
	img := w.image
	f.Fuzz(func(t *testing.T, key, value []byte, given bool) {
		r := machine.Record{Key: key, Value: value}
		if !given {
			r.Value = nil
		}
		s := New(Limits{}.WithDefaults(), ledger{}, rand.New(rand.NewPCG(1, 2)))
		if err := s.Load(machine.Stored{Record: r}); err != nil {
			return
		}
		s.Loaded(now, img)
		s.check(t)
		e, _ := decode(r)
		if e.offset == nil {
			s.Tick(now.Add(time.Hour))
			s.check(t)
			return
		}
		again, err := decode(offsetRecord(e.group, *e.partition, e.offset))
		if err != nil || *again.offset != *e.offset || *again.partition != *e.partition || again.group != e.group {
			t.Fatalf("%+v is written and read as %+v, %v", e, again, err)
		}
		if !bytes.HasPrefix(r.Key, []byte{0}) {
			t.Fatalf("an offset under key %x", r.Key)
		}
	})
}
