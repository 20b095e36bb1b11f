package security

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
)

// One round produces overheadRecords records of 1 KiB, and reads them overheadPasses times.
const overheadRecords, overheadPasses = 200_000, 8

// BenchmarkTLSOverhead runs the same load on an open cluster and on one with TLS, SASL and ACLs on every connection.
// The clusters take turns, so that both see the same disturbances. It reports the servers' median CPU seconds per GB.
func BenchmarkTLSOverhead(b *testing.B) {
	clusters := []*harness.Cluster{
		harness.Start(b, harness.Options{Controllers: 1}), harness.Start(b, harness.Options{Controllers: 1, Secure: true}),
	}
	var produced, fetched [2][]float64
	for round := 0; b.Loop(); round++ {
		for i, c := range clusters {
			produce, fetch := overheadRound(b, c, fmt.Sprint("load-", round))
			produced[i], fetched[i] = append(produced[i], produce), append(fetched[i], fetch)
		}
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	for name, costs := range map[string][2][]float64{"produce": produced, "fetch": fetched} {
		b.Logf("%s: plaintext %.2f, TLS %.2f", name, costs[0], costs[1])
		b.ReportMetric(median(costs[0]), name+"-plain-s/GB")
		b.ReportMetric(median(costs[1]), name+"-tls-s/GB")
		b.ReportMetric(median(costs[1])/median(costs[0]), name+"-ratio")
	}
}

// overheadRound returns the CPU seconds per GB for producing to a new topic with 3 replicas, and for fetching from it.
func overheadRound(b *testing.B, c *harness.Cluster, topic string) (produce, fetch float64) {
	ctx, cancel := context.WithTimeout(b.Context(), patience)
	defer cancel()
	check := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	options := append(c.KafkaOptions(), kgo.SeedBrokers(c.BootstrapServers()...),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	producer, err := kgo.NewClient(options...)
	check(err)
	defer producer.Close()
	_, err = kadm.NewClient(producer).CreateTopic(ctx, 6, 3, nil, topic)
	check(err)
	value, first := make([]byte, 1<<10), kgo.AbortingFirstErrPromise(producer)
	_, _ = rand.Read(value)

	begun := serverSeconds(b, c)
	for range overheadRecords {
		producer.Produce(ctx, &kgo.Record{Topic: topic, Value: value}, first.Promise())
	}
	check(first.Err())
	written := serverSeconds(b, c)
	for range overheadPasses {
		consumer, err := kgo.NewClient(append(options, kgo.ConsumeTopics(topic))...)
		check(err)
		for n := 0; n < overheadRecords; {
			fetches := consumer.PollFetches(ctx)
			check(fetches.Err())
			n += fetches.NumRecords()
		}
		consumer.Close()
	}
	gigabytes := float64(overheadRecords*len(value)) / 1e9
	produce, fetch = (written-begun)/gigabytes, (serverSeconds(b, c)-written)/gigabytes/overheadPasses
	ends, err := kadm.NewClient(producer).ListEndOffsets(ctx, topic)
	check(err)
	_, err = kadm.NewClient(producer).DeleteRecords(ctx, ends.Offsets()) // a deleted topic would stay on disk for a day
	check(err)
	return produce, fetch
}

func serverSeconds(b *testing.B, c *harness.Cluster) (seconds float64) {
	for _, n := range c.Nodes() {
		usage, err := measure.ReadUsage(n.PID)
		if err != nil {
			b.Fatal(err)
		}
		seconds += usage.CPU.Seconds()
	}
	return seconds
}
