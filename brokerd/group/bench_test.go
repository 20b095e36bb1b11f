package group

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// BenchmarkLoad measures the load time per committed offset, with 100 offsets per batch.
func BenchmarkLoad(b *testing.B) {
	l := newFakeLog()
	var records []recordbatch.Record
	for i := range b.N {
		key := kmsg.OffsetCommitKey{Version: 1, Group: fmt.Sprint("group-", i/100), Topic: "orders", Partition: int32(i % 100)}
		value := kmsg.OffsetCommitValue{Version: 4, Offset: int64(i), TopicID: [16]byte{1}}
		records = append(records, recordbatch.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)})
		if len(records) < 100 && i < b.N-1 {
			continue
		}
		batch, err := recordbatch.Build(records, recordbatch.BuildOptions{})
		if err != nil {
			b.Fatal(err)
		}
		if _, err := l.Append(fsm.PartitionID{}, batch, replica.AppendOptions{LeaderEpoch: 1}); err != nil {
			b.Fatal(err)
		}
		records = records[:0]
	}
	c := New(Config{NodeID: 1, Replicas: l, Logger: hclog.NewNullLogger()})
	defer c.Close()
	b.ReportAllocs()
	b.ResetTimer()
	c.shards.Lead(fsm.UUID{}, 1, map[int32]int32{0: 1})
	for s := c.shards.Find(""); s.Loading(); runtime.Gosched() {
		if b.Elapsed() > time.Minute {
			b.Fatal("not loaded")
		}
	}
}
