package transactions

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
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

// startKafka starts one process that is a broker and the controller, and returns its address.
func startKafka(t *testing.T) string {
	dir, broker, controller := harness.NewDir(t), harness.FreeAddress(t), harness.FreeAddress(t)
	config := filepath.Join(dir, "server.properties")
	err := os.WriteFile(config, fmt.Appendf(nil, `node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.quorum.voters=1@%[2]s
controller.listener.names=CONTROLLER
log.dirs=%s/data
log.cleaner.backoff.ms=500
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=3
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.abort.timed.out.transaction.cleanup.interval.ms=500
`, broker, controller, dir), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	java := func(args ...string) *exec.Cmd {
		return exec.Command("java",
			append([]string{"-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(*kafkaLibs, "*")}, args...)...)
	}
	if out, err := java("kafka.tools.StorageTool", "format", "-t", "c2tpZmYtdG9ybi1rYWZrYQ", "-c", config).CombinedOutput(); err != nil {
		t.Fatalf("format Kafka's storage: %v\n%s", err, out)
	}
	harness.StartProcess(t, java("kafka.Kafka", config), filepath.Join(dir, "kafka.log")).Await(t,
		"Kafka's port", func() bool {
			conn, err := net.Dial("tcp", broker)
			return err == nil && conn.Close() == nil
		})
	return broker
}

// Apache Kafka applies a late EndTxn of TV1 to the next transaction (KAFKA-17754). The other two runs show that the
// checker does not blame a cluster for what its own clients do.
func TestCheckerFindsTheTornTransactionOfApacheKafka(t *testing.T) {
	if *kafkaLibs == "" {
		t.Skip("run `make long SUITE=torn-kafka`")
	}
	broker := startKafka(t)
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
