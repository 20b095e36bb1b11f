package mirror

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/test/harness"
)

// peakResident returns the most memory that a process has had.
func peakResident(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Skip("needs Linux:", err)
	}
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	must(t, err)
	return kib << 10
}

// One batch of each partition is more than three times the limit. The source is Skiff with three brokers, so that three
// fetchers run at once.
func TestFirstCopyOfAThousandPartitionsFitsIntoASmallBroker(t *testing.T) {
	jarsOf(t, "") // it needs no jars, but writes 2 GB
	const limit, partitions, batchBytes = 256_000_000, 1000, 900_000
	source := connect(t, harness.Start(t, harness.Options{Controllers: 1}).BootstrapServers())
	_, err := source.admin.CreateTopic(within(t), partitions, 1, nil, "wide")
	must(t, err)
	value := make([]byte, batchBytes)
	for first := int32(0); first < partitions; first += 100 {
		var records []*kgo.Record
		for i := range int32(100) {
			records = append(records, &kgo.Record{Topic: "wide", Partition: first + i, Value: value})
		}
		source.produce(t, records, kgo.ProducerBatchCompression(kgo.NoCompression()))
	}

	t.Setenv("GOMEMLIMIT", fmt.Sprint(daemon.RuntimeShare(limit))) // as in a container with this limit
	here := startTarget(t, harness.Options{Brokers: 1})
	here.mirror(t, "old", source, "--topics", "wide", "--force") // the disk may be nearly full
	here.awaitCopy(t, source, "wide")
	peak := peakResident(t, here.Node("b1").PID)
	if t.Logf("the broker's peak was %d MB", peak/1e6); peak > limit {
		t.Errorf("that is above the limit of %d MB", int(limit/1e6))
	}
}
