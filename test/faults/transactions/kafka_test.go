package transactions

import (
	"context"
	"flag"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

var kafkaLibs = flag.String("kafka", "",
	"directory with the jars of Apache Kafka; `make long SUITE=torn-kafka` sets it")

// runTime gives about a hundred late EndTxn on two cores. Only some of them tear a transaction.
const runTime = 30 * time.Second

// Apache Kafka applies a late EndTxn of TV1 to the next transaction (KAFKA-17754). The other two runs show that the
// checker does not blame a cluster for what its own clients do.
func TestCheckerFindsTheTornTransactionOfApacheKafka(t *testing.T) {
	if *kafkaLibs == "" {
		t.Skip("run `make long SUITE=torn-kafka`")
	}
	broker := harness.StartKafka(t, harness.KafkaOptions{Jars: *kafkaLibs, Set: []string{
		"log.cleaner.backoff.ms=500", "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
	}}).Servers[0]
	tv1, tv2 := TV1, TV2
	for _, c := range []struct {
		name     string
		versions []Version
		oneIn    int
		require  []string
		torn     bool
	}{
		{"undisturbed", []Version{tv1, tv2}, 0, slices.Concat(tv1.Outcomes(), tv2.Outcomes()), false},
		{"late-TV2", []Version{tv2}, 10, slices.Concat(tv2.Outcomes(), tv2.Delays()), false},
		{"late-TV1", []Version{tv1}, 10, nil, true}, // last, because it can leave transactions hanging
	} {
		t.Run(c.name, func(t *testing.T) {
			proxy := NewProxy(*firstSeed, c.oneIn)
			w, err := Start(t.Context(), Options{
				Name: c.name, Seed: *firstSeed, Seeds: []string{broker}, Proxy: proxy,
				Versions: c.versions, Replicas: 1, Pause: 20 * time.Millisecond,
				Dial: proxy.Wrap(func(ctx context.Context, address string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, "tcp", address)
				}),
			})
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			sleep.For(t.Context(), runTime)
			result := w.Finish(t.Context(), c.require...)
			t.Log(result)
			torn := slices.ContainsFunc(result.Violations, func(v records.Violation) bool { return v.Kind == Torn })
			if c.torn && !torn {
				t.Error("found no torn transaction")
			} else if !c.torn && len(result.Violations) > 0 {
				t.Error("found anomalies, want none")
			}
		})
	}
}
