package migrate

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/cmd/app/inspect"
)

// Two topics stand for the sides. Only one key keeps its value, and some pass must have that key.
func TestKeysAreComparedInPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, kept = 300, 123
		cluster := brokerdtest.New(t, 1, 1, nil)
		cl := cluster.Client()
		for _, topic := range []string{"here", "there"} {
			cluster.CreateTopic(topic, 1, 1, nil)
			var records []*kgo.Record
			for i := range keys {
				records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: []byte{}})
			}
			if topic == "there" {
				records[kept].Value = nil
			}
			if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		l := newLogs("test", []string{"b1:9092"},
			inspect.Config{Timeout: time.Minute, Dial: cluster.Quorum.Net.Host("tool").Dial})
		defer l.Close()
		logs, err := l.Describe(t.Context(), []string{"here", "there"})
		if err != nil {
			t.Fatal(err)
		}
		c := pair{m: &Mirror{here: l, Source: &Source{Logs: l}}, here: logs["here"][0], there: logs["there"][0]}
		o := committed.Options{To: keys, PlainBytesMax: batchBytesMax}
		if at, kind, err := c.compareKeys(t.Context(), o, 8); at != kept || kind != NotDeleted || err != nil {
			t.Errorf("got %q at offset %d: %v", kind, at, err)
		}
	})
}
