package planner_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/planner"
)

// BenchmarkPlan plans for 100 brokers in three racks, and 100,000 partitions of three replicas. The goal is 1 s.
// gap-% is the difference in bytes between the fullest and the emptiest broker after the plan. resumed-ms is the
// time of a plan that continues it.
func BenchmarkPlan(b *testing.B) {
	equal, unequal := strings.Repeat("abc", 34)[:100], strings.Repeat("abcaabaabc", 10)
	for _, start := range []struct {
		name, racks string
		// filled is the number of brokers that have replicas.
		filled  int
		exclude []int32
	}{
		{"one-new", equal, 99, nil},
		{"ten-new", equal, 90, nil},
		{"one-removed", equal, 100, []int32{1}},
		{"all-on-ten", equal, 10, nil},
		{"unequal-racks", unequal, 90, nil},
	} {
		for _, partitions := range []int{1, 10, 100, 5_000} {
			b.Run(fmt.Sprintf("%s/partitions-per-topic=%d", start.name, partitions), func(b *testing.B) {
				f := newPlanFixture(b, start.racks[:start.filled])
				f.fill(100_000/partitions, partitions)
				for id := int32(start.filled + 1); id <= 100; id++ {
					f.racks[id], f.capacity[id] = start.racks[id-1:id], f.capacity[1]
					f.up(id)
				}
				usage, begin := f.usage(), processTime(b)
				var p *planner.Proposal
				for b.Loop() {
					p = f.planWith(usage, planner.PlanOptions{Exclude: start.exclude})
				}
				b.ReportMetric(float64((processTime(b)-begin).Milliseconds())/float64(b.N), "cpu-ms/op")
				resumed := time.Now()
				f.planWith(usage, planner.PlanOptions{Exclude: start.exclude, Previous: p})
				b.ReportMetric(float64(time.Since(resumed).Milliseconds()), "resumed-ms")
				var net int64
				for _, broker := range p.Brokers {
					net += max(broker.After.Bytes-broker.Before.Bytes, 0)
				}
				b.ReportMetric(float64(len(p.Moves)), "moves")
				b.ReportMetric(float64(p.Bytes())/float64(net), "copied/gained")
				b.ReportMetric(100*bytesGap(p.Brokers[len(start.exclude):]), "gap-%")
			})
		}
	}
}

// fill creates topics where the placer puts them. Sizes differ much between topics, and somewhat within them.
func (f *planFixture) fill(topics, partitions int) {
	for made := 0; made < topics; {
		req := &controllerv1.CreateTopicsRequest{}
		for range min(topics-made, 2_000, 5_000/partitions) {
			req.Topics = append(req.Topics, &controllerv1.CreatableTopic{
				Name: fmt.Sprint("topic-", made), NumPartitions: int32(partitions), ReplicationFactor: 3,
			})
			made++
		}
		f.apply(controller.CreateTopics(f.img, f.env, req).Batches)
	}
	dice := rand.New(rand.NewPCG(1, 2))
	for topic := range f.img.Topics() {
		size := 1e8 * math.Exp(1.5*dice.NormFloat64())
		for i := range topic.NumPartitions() {
			f.sizes[fsm.PartitionID{Topic: topic.ID(), Partition: i}] = int64(size * math.Exp(0.5*dice.NormFloat64()))
		}
	}
	if len(f.sizes) != topics*partitions {
		f.tb.Fatalf("created %d partitions, expected %d", len(f.sizes), topics*partitions)
	}
}

func processTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
