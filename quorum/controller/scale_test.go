package controller

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// processTime returns this process's CPU time. Wall time is unreliable on a shared machine.
func processTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func reportCPU(b *testing.B, begin time.Duration) {
	b.Helper()
	b.ReportMetric(float64((processTime(b)-begin).Milliseconds())/float64(b.N), "cpu-ms/op")
}

// millionShapes are clusters of ten brokers and a million partitions of three replicas: every broker leads 100,000 and
// follows 200,000 others.
var millionShapes = []struct{ topics, partitions int }{{10_000, 100}, {1_000, 1_000}, {100_000, 10}}

// claim opens a claim with the current digest version, as the active controller does.
func (w *world) claim() {
	claimed := &metadatav1.ControllerClaimed{
		NodeId: 101, DirectoryId: fsm.UUID{1}.Bytes(), IncarnationId: fsm.UUID{2}.Bytes(), Nonce: fsm.UUID{3}.Bytes(),
	}
	res := fsm.Apply(w.img, fsm.Entry{ControllerEpoch: 1, Envelope: &metadatav1.Envelope{
		Format: fsm.EnvelopeFormat, ClusterId: w.img.ClusterID(), Lineage: w.img.Lineage().ID.Proto(),
		Batches: []*metadatav1.Batch{
			{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_ControllerClaimed{ControllerClaimed: claimed}}}},
		},
	}})
	if res.Outcome != fsm.Applied {
		w.t.Fatalf("claim: %s %v %v", res.Outcome, res.Mismatch, res.Err)
	}
	w.img = res.Image
}

// million builds a cluster of a million partitions in which broker 10 has stopped sending heartbeats.
func million(b *testing.B, topics, partitions int) *world {
	b.Helper()
	w := newWorld(b)
	w.claim()
	for id := range int32(10) {
		w.up(id + 1)
	}
	for made := 0; made < topics; {
		req := &controllerv1.CreateTopicsRequest{}
		for range min(topics-made, 5_000/partitions) {
			req.Topics = append(req.Topics, &controllerv1.CreatableTopic{
				Name: fmt.Sprintf("topic-%d", made), NumPartitions: int32(partitions), ReplicationFactor: 3,
			})
			made++
		}
		img, _, err := fsm.FoldBatches(w.img, CreateTopics(w.img, w.env, req).Batches, 0)
		if err != nil {
			b.Fatal(err)
		}
		w.img = img
	}
	w.env.Now = w.env.Now.Add(time.Minute)
	for id := range int32(9) {
		broker, _ := w.img.Broker(id + 1)
		w.liveness.Touch(broker.ID, broker.Epoch, 0, w.env.Now)
	}
	b.Logf("broker 10 leads %d of its %d partitions", w.img.NumLedBy(10), w.img.NumReplicasOf(10))
	return w
}

// BenchmarkLoseBroker fences a broker that leads 100,000 partitions and follows 200,000. It includes folding each batch
// into the tip, as the active controller does before it proposes.
func BenchmarkLoseBroker(b *testing.B) {
	for _, shape := range millionShapes {
		b.Run(fmt.Sprintf("topics=%d/partitions=%d", shape.topics, shape.partitions), func(b *testing.B) {
			w := million(b, shape.topics, shape.partitions)
			var deciding, folding time.Duration
			var runs []string
			b.ReportAllocs()
			b.ResetTimer()
			for range b.N {
				begin := processTime(b)
				d := ExpireSessions(w.img, w.env)
				decided := processTime(b)
				img := w.img
				for _, batch := range d.Batches {
					after, err := fsm.Advance(img, []*metadatav1.Batch{batch}, 0)
					if err != nil {
						b.Fatal(err)
					}
					img = after
				}
				if img.NumLedBy(10) != 0 {
					b.Fatalf("broker 10 still leads %d", img.NumLedBy(10))
				}
				deciding += decided - begin
				folded := processTime(b)
				folding += folded - decided
				runs = append(runs, fmt.Sprintf("%d+%d", (decided-begin).Milliseconds(), (folded-decided).Milliseconds()))
			}
			b.Logf("ms of the processor to decide + fold: %s", strings.Join(runs, " "))
			perOp := func(t time.Duration) float64 { return float64(t.Microseconds()) / 1000 / float64(b.N) }
			b.ReportMetric(perOp(deciding), "decide-cpu-ms/op")
			b.ReportMetric(perOp(folding), "fold-cpu-ms/op")
			b.ReportMetric(perOp(deciding+folding), "cpu-ms/op")
		})
	}
}

// BenchmarkFollowLoss folds the same fencing with deltas, as every other node does.
func BenchmarkFollowLoss(b *testing.B) {
	for _, shape := range millionShapes {
		b.Run(fmt.Sprintf("topics=%d/partitions=%d", shape.topics, shape.partitions), func(b *testing.B) {
			w := million(b, shape.topics, shape.partitions)
			d := ExpireSessions(w.img, w.env)
			b.ReportAllocs()
			b.ResetTimer()
			begin := processTime(b)
			for range b.N {
				img := w.img
				for _, batch := range d.Batches {
					after, _, err := fsm.FoldBatches(img, []*metadatav1.Batch{batch}, 0)
					if err != nil {
						b.Fatal(err)
					}
					img = after
				}
			}
			reportCPU(b, begin)
		})
	}
}

// BenchmarkElectFromInventories elects leaders for 600,000 restored partitions. Six brokers report 300,000 logs each.
func BenchmarkElectFromInventories(b *testing.B) {
	w := benchCluster(b, 600_000)
	born, err := fsm.StartLineage(w.img, fsm.LineageParams{ClusterID: w.img.ClusterID(), UUID: fsm.UUID{0xaa, 9}})
	if err != nil {
		b.Fatal(err)
	}
	w.img = born
	for id := range int32(6) {
		w.up(id + 1)
	}
	begin := processTime(b)
	for b.Loop() {
		img := w.img
		w.env.Inventories.Reset(-1, w.env.Now)
		for broker := range img.Brokers() {
			d := ReportInventory(img, w.env, fullReport(b, img, broker))
			d.Update(&w.env.SoftState)
		}
		for more := true; more; {
			d := ElectFromInventories(img, w.env)
			if img, _, err = fsm.FoldBatches(img, d.Batches, 0); err != nil {
				b.Fatal(err)
			}
			more = d.Reply
		}
		if img.NumAwaiting() != 0 {
			b.Fatalf("%d partitions have no leader", img.NumAwaiting())
		}
	}
	reportCPU(b, begin)
}

// fullReport returns an inventory with a log for each of the broker's replicas.
func fullReport(b *testing.B, img *fsm.Image, broker *fsm.Broker) *InventoryReport {
	b.Helper()
	r := NewInventoryReport(broker.ID, broker.Epoch, img.NextOffset())
	var part []*controllerv1.ReplicaInventory
	for id := range img.PartitionsOf(broker.ID) {
		part = append(part, &controllerv1.ReplicaInventory{
			TopicId: id.Topic.Bytes(), PartitionId: id.Partition, LastLeaderEpoch: 3, LogEndOffset: int64(broker.ID),
		})
	}
	if err := r.Add(part); err != nil {
		b.Fatal(err)
	}
	r.Seal()
	return r
}
