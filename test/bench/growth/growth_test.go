package growth

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

var (
	sizes = flag.String("sizes", "",
		"numbers of partitions on each broker, separated by commas; empty skips the benchmark")
	records = flag.String("records", "0,1",
		"records in each partition, separated by commas; each value gets its own cluster")
	only = flag.String("measure", "",
		"measurements, separated by commas: idle, topic, latency, failover, restart, crash, memory, busy; empty runs all")
	span = flag.Duration("span", 15*time.Second, "how long idle and latency measure")
	page = flag.String("page", "", "Markdown file whose table of measurements is replaced")
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(harness.Main(m))
}

// measurements run in this order on one cluster. The last one adds many partitions.
var measurements = []struct {
	name string
	run  func(*cluster)
}{
	{"idle", (*cluster).measureIdle},
	{"topic", (*cluster).measureNewTopics},
	{"latency", (*cluster).measureLatency},
	{"failover", (*cluster).measureFailover},
	{"restart", (*cluster).measureRestart},
	{"crash", (*cluster).measureCrash},
	{"memory", (*cluster).measurePeaks},
	{"busy", (*cluster).measureBusyFailover},
}

func TestGrowth(t *testing.T) {
	if *sizes == "" {
		t.Skip("a benchmark; run it with: make bench SUITE=growth")
	}
	selected := selection(t)
	var r report
	for _, n := range numbers(t, *records) {
		for _, size := range numbers(t, *sizes) {
			col := &column{partitions: size, records: n, values: map[figure]float64{}}
			r = append(r, col)
			t.Run(fmt.Sprintf("%d partitions of %d records", size, n), func(t *testing.T) {
				c := startCluster(t, col)
				for _, run := range selected {
					run(c)
				}
				// The measurements stop and kill brokers, and neither waits for a timeout.
				for _, line := range c.ExpiredSessions() {
					t.Errorf("a broker missed its heartbeats: %s", line)
				}
			})
		}
	}
	fmt.Fprintf(os.Stdout, "\n%s\n", r.table())
	if *page != "" && !t.Failed() {
		if err := r.writeInto(*page); err != nil {
			t.Fatal(err)
		}
	}
}

func selection(t *testing.T) (selected []func(*cluster)) {
	names := strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })
	for _, m := range measurements {
		if len(names) == 0 || slices.Contains(names, m.name) {
			selected = append(selected, m.run)
		}
	}
	if len(selected) < len(names) {
		t.Fatalf("-measure %s has an unknown name; -help lists the names", *only)
	}
	return selected
}

func numbers(t *testing.T, list string) (out []int) {
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(field)
		if err != nil || n < 0 {
			t.Fatalf("%q is not a list of numbers, such as 1000,10000", list)
		}
		out = append(out, n)
	}
	return out
}
