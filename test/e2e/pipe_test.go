package e2e

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// shellOf returns a function that runs a script in dir against a cluster, and returns its output.
func shellOf(t testing.TB, c *harness.Cluster, dir string) func(script string) string {
	shell := harness.NewShell(t, dir)
	shell.Export("SKIFF_DATA="+c.Dir(), "SKIFF="+harness.Binary(t), "BROKERS="+strings.Join(c.BootstrapServers(), ","))
	return func(script string) string {
		t.Helper()
		out, _, err := shell.Run(t.Context(), script)
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(out)
	}
}

// Each user has a password, and only the rights that Kafka's tool for the same task needs.
func TestProduceConsumeAndTrimInPipesWithTheLeastRights(t *testing.T) {
	c := harness.Start(t,
		harness.Options{Controllers: 1, Brokers: 1, Secure: true, Set: []string{
			"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
		}})
	run := shellOf(t, c, t.TempDir())
	run(`skiff topic create orders --partitions 1
		skiff acl add --allow-principal User:read --operation read --group readers
		for right in write read delete; do
			echo secret-$right | skiff user set $right
			skiff acl add --allow-principal User:$right --operation $right --topic orders
			grep -v -e keystore -e jaas $SKIFF_DATA/client.properties >$right
			echo "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"$right\" password=\"secret-$right\";" >>$right
		done
		skiff topic list # waits until the broker has these changes`)
	const as = `as() { skiff topic "${@:2}" --bootstrap-server $BROKERS --command-config $1; }; `
	for _, step := range [][2]string{
		{`seq 1 100000 | as write produce orders -z zstd | wc -l`, "2"},
		{`as read consume orders | cmp - <(seq 1 100000) && echo same`, "same"},
		{`as read consume orders --follow | head -1`, "1"}, // pipefail checks the exit code
		{`as read consume orders --group readers -n 2 >/dev/null; as read consume orders --group readers -n 1`, "3"},
		{`mkfifo out; $SKIFF topic consume orders --from -1 --follow >out & head -1 <out; kill $!; wait $!`, "100000"},
		{`as delete trim orders --before -1 >/dev/null; as read consume orders`, "100000"},
		{`! as write consume orders 2>errors; grep -c TOPIC_AUTHORIZATION_FAILED errors`, "1"},
		{`! as read consume orders --group others 2>errors; grep -c GROUP_AUTHORIZATION_FAILED errors`, "1"},
		{`! echo a | as read produce orders 2>errors; grep -c 'AUTHORIZATION_FAILED.*records written: 0' errors`, "1"},
	} {
		if got := run(as + step[0]); got != step[1] {
			t.Errorf("%s prints %q, want %q", step[0], got, step[1])
		}
	}
}

// BenchmarkPipeAgainstKcat moves the same lines with both tools, which take turns. Both produce with idempotence and
// acks=all, and without compression. The times include the start of the process.
func BenchmarkPipeAgainstKcat(b *testing.B) {
	requireKcat(b)
	for _, load := range []struct{ lineBytes, lines int }{{100, 1_000_000}, {1024, 150_000}} {
		b.Run(fmt.Sprint(load.lineBytes, "B"), func(b *testing.B) {
			dir, random := b.TempDir(), make([]byte, load.lineBytes/2)
			_, _ = rand.NewChaCha8([32]byte{}).Read(random)
			input := bytes.Repeat(append(hex.AppendEncode(nil, random), '\n'), load.lines)
			if err := os.WriteFile(filepath.Join(dir, "input"), input, 0o600); err != nil {
				b.Fatal(err)
			}
			run := shellOf(b, harness.Start(b, harness.Options{Controllers: 1}), dir)
			rates := map[string][]float64{}
			measure := func(name, script string) string {
				begun := time.Now()
				out := run(script)
				rates[name] = append(rates[name], float64(len(input))/1e6/time.Since(begun).Seconds())
				return out
			}
			for round := 0; b.Loop(); round++ {
				run(fmt.Sprintf("skiff topic create skiff-%d kcat-%[1]d --partitions 6", round))
				measure("produce-skiff", fmt.Sprintf("skiff topic produce skiff-%d <input", round))
				measure("produce-kcat", fmt.Sprintf("kcat -b $BROKERS -P -t kcat-%d -X enable.idempotence=true <input", round))
				ours := measure("consume-skiff", fmt.Sprintf("skiff topic consume kcat-%d | wc -c", round))
				theirs := measure("consume-kcat",
					fmt.Sprintf("kcat -b $BROKERS -C -t skiff-%d -e -q %s | wc -c", round, kcatWithoutPauses))
				if want := fmt.Sprint(len(input)); ours != want || theirs != want {
					b.Fatalf("skiff has read %s bytes and kcat %s, want %s", ours, theirs, want)
				}
				run(fmt.Sprintf("skiff topic delete skiff-%d kcat-%[1]d", round))
			}
			median := func(name string) float64 { return slices.Sorted(slices.Values(rates[name]))[len(rates[name])/2] }
			for _, verb := range []string{"produce", "consume"} {
				b.Logf("%s, MB/s: skiff %.0f, kcat %.0f", verb, rates[verb+"-skiff"], rates[verb+"-kcat"])
				b.ReportMetric(median(verb+"-skiff")/median(verb+"-kcat"), verb+"-ratio")
			}
		})
	}
}

// kcatWithoutPauses keeps librdkafka from idling, which it does when its queue is full and at the end of a partition.
const kcatWithoutPauses = "-X fetch.wait.max.ms=10 -X queued.min.messages=10000000 -X queued.max.messages.kbytes=1000000"
