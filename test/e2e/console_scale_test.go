package e2e

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumclient "github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
)

// The default covers one measurement of sizes, which a page of this cluster repeats every 32 s.
var consoleSpan = flag.Duration("console-span", 35*time.Second,
	"how long the benchmark of the console measures the CPU for each page")

// The size of the benchmark, and the goals of the console.
const (
	consoleTopics, consolePartitions, consoleChanges = 100, 100, 100_000

	stepMax        = 50 * time.Millisecond
	outageMax      = 2 * time.Second
	corePercentMax = 1.0
	residentMax    = 200_000_000
)

// TestConsoleOfALargeClusterIsQuickAndCheap measures `skiff console` with 10,000 partitions and 100,000 changes. Run it
// with `make bench SUITE=console`; its figures are in test/bench/RESULTS.md.
func TestConsoleOfALargeClusterIsQuickAndCheap(t *testing.T) {
	if os.Getenv("SKIFF_TEST_SCALE") != "1" {
		t.Skip("run `make bench SUITE=console`")
	}
	c := harness.Start(t, harness.Options{})
	newest := writeLongHistory(t, c)
	alone := corePercent(t, c)
	t.Logf("the cluster without a console: %.2f %% of a core", alone)

	process, site := startLoadedConsole(t, c)
	t.Run("steps", func(t *testing.T) {
		for _, path := range []string{"/", "/changes", "/brokers/1", "/topics", "/topics/topic7", "/topics/topic7/7"} {
			measureSteps(t, "a step back on "+path, func(i int) string { return fmt.Sprintf("%s%s?at=%d", site, path, newest-2-2*int64(i)) })
			random := rand.New(rand.NewPCG(1, 1))
			measureSteps(t, "a jump on "+path, func(int) string {
				return fmt.Sprintf("%s%s?at=%d", site, path, 20_000+random.Int64N(newest-20_000))
			})
		}
	})
	t.Run("cost", func(t *testing.T) { measureOpenPages(t, c, site, alone) })
	t.Logf("the console's peak resident memory before it reads records: %d MB", peakResidentBytes(t, process.PID())/1e6)
	openLargeRecords(t, c, site)
	peak := peakResidentBytes(t, process.PID())
	if t.Logf("the console's peak resident memory: %d MB", peak/1e6); peak >= residentMax {
		t.Errorf("want less than %d MB", residentMax/1_000_000)
	}
	measureOutage(t, c, site)
}

// startLoadedConsole starts a console, and waits until it has the whole history.
func startLoadedConsole(t *testing.T, c *harness.Cluster) (*harness.Process, string) {
	began := time.Now()
	process := harness.StartProcess(t, exec.Command(harness.Binary(t), "console", "--listen",
		"127.0.0.1:0", "--controllers", strings.Join(c.Controllers(), ",")),
		filepath.Join(t.TempDir(), "console.log"))
	site := regexp.MustCompile(`http://\S+`).FindString(process.AwaitLine(t, "http://"))
	harness.Eventually(t, time.Minute, "the whole history", func() error {
		page, err := getPage(t.Context(), site+"/changes?q=CreateTopics")
		if err == nil && !strings.Contains(page, "topic99 was created") {
			err = errors.New("the oldest changes are missing")
		}
		return err
	})
	t.Logf("the console has read the history after %.1f s", time.Since(began).Seconds())
	return process, site
}

// measureOpenPages divides the cost of several consoles by their number. The idle cluster alone varies by about 1 % of
// a core, which would hide the cost of one.
func measureOpenPages(t *testing.T, c *harness.Cluster, first string, alone float64) {
	const consoles = 8
	sites := []string{first}
	for len(sites) < consoles {
		_, site := startLoadedConsole(t, c)
		sites = append(sites, site)
	}
	for _, path := range []string{"/", "/brokers", "/topics"} {
		stop := keepOpen(t, sites, path)
		added := (corePercent(t, c) - alone) / consoles
		stop()
		if t.Logf("%s open: the cluster uses %+.2f %% of a core for each console", path, added); added >= corePercentMax {
			t.Errorf("want less than %.0f %%", corePercentMax)
		}
	}
}

// openLargeRecords writes three records of 10 MB. Then it opens their list, their pages and their downloads.
func openLargeRecords(t *testing.T, c *harness.Cluster, site string) {
	if _, err := c.Skiff("topic", "create", "large", "--config", "max.message.bytes=11000000"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.SkiffWithInput(strings.Repeat(strings.Repeat("x", 10_000_000)+"\n", 3),
		"topic", "produce", "large"); err != nil {
		t.Fatal(err)
	}
	for offset := range 3 {
		for _, path := range []string{"", fmt.Sprint("/0/", offset), fmt.Sprint("/0/", offset, "/value")} {
			page, err := getPage(t.Context(), site+"/topics/large/records"+path)
			if err != nil || !strings.Contains(page, "xxxxxxxx") {
				t.Errorf("records%s lacks the record: %v", path, err)
			}
		}
	}
}

// measureOutage freezes the quorum, and waits until the stream of events reports that.
func measureOutage(t *testing.T, c *harness.Cluster, site string) {
	for _, name := range []string{"c1", "c2", "c3"} {
		c.Pause(name)
		defer c.Resume(name)
	}
	began := time.Now()
	resp, err := http.Get(site + "/events")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); !strings.Contains(lines.Text(), "unreachable"); {
		if !lines.Scan() {
			t.Fatalf("the events have ended without an outage: %v", lines.Err())
		}
	}
	if t.Logf("the console has reported a frozen quorum after %.1f s",
		time.Since(began).Seconds()); time.Since(began) > outageMax {
		t.Errorf("want at most %s", outageMax)
	}
}

// writeLongHistory creates the topics, and makes each change with its own request.
// It returns the newest metadata offset.
func writeLongHistory(t *testing.T, c *harness.Cluster) int64 {
	quorum, err := quorumclient.New(quorumclient.Config{Controllers: c.Controllers()})
	if err != nil {
		t.Fatal(err)
	}
	defer quorum.Close()
	began := time.Now()
	for i := range consoleTopics {
		topic := &controllerv1.CreatableTopic{Name: fmt.Sprint("topic", i), NumPartitions: -1, ReplicationFactor: -1}
		for n := range int32(consolePartitions) {
			topic.Assignments = append(topic.Assignments,
				&controllerv1.ReplicaAssignment{PartitionId: n, BrokerIds: replicasOf(n, 0)})
		}
		resp, err := quorum.CreateTopics(t.Context(),
			&controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}})
		if err != nil || resp.GetTopics()[0].GetError().GetCode() != 0 {
			t.Fatal(resp, err)
		}
	}
	c.AwaitAgreement(2 * time.Minute)
	var writers sync.WaitGroup
	for i := range consoleTopics {
		writers.Go(func() {
			for change := range int32(consoleChanges / consoleTopics) {
				n := change % consolePartitions
				resp, err := quorum.AlterReassignments(t.Context(), &controllerv1.AlterReassignmentsRequest{Partitions: []*controllerv1.Reassignment{
					{Topic: fmt.Sprint("topic", i), PartitionId: n, Replicas: &metadatav1.BrokerIDs{Ids: replicasOf(n, 1+change/consolePartitions)}},
				}})
				if err != nil || resp.GetPartitions()[0].GetError().GetCode() != 0 {
					t.Error(resp, err)
					return
				}
			}
		})
	}
	writers.Wait()
	c.AwaitAgreement(2 * time.Minute)
	status, err := quorum.ActiveStatus(t.Context())
	if err != nil || status.GetNextMetadataOffset() < consoleTopics*consolePartitions+consoleChanges {
		t.Fatalf("the history ends at metadata offset %d: %v", status.GetNextMetadataOffset(), err)
	}
	t.Logf("wrote %d records in %.0f s", status.GetNextMetadataOffset(), time.Since(began).Seconds())
	return status.GetNextMetadataOffset() - 1
}

// replicasOf swaps the followers in each round. That is a change that copies no records.
func replicasOf(partition, round int32) []int32 {
	return []int32{1 + partition%3, 1 + (partition+1+round%2)%3, 1 + (partition+2-round%2)%3}
}

func getPage(ctx context.Context, address string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", address, resp.Status)
	}
	return string(body), err
}

func measureSteps(t *testing.T, what string, address func(i int) string) {
	times := make([]time.Duration, 100)
	for i := range times {
		began := time.Now()
		if _, err := getPage(t.Context(), address(i)); err != nil {
			t.Fatal(err)
		}
		times[i] = time.Since(began).Round(100 * time.Microsecond)
	}
	slices.Sort(times)
	if t.Logf("%s: median %s, p95 %s, maximum %s", what, times[50], times[94], times[99]); times[94] > stepMax {
		t.Errorf("want a p95 of at most %s", stepMax)
	}
}

// keepOpen does what a browser does with a page: it reads the events, and fetches the page again every 3 s.
func keepOpen(t *testing.T, sites []string, path string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var browser sync.WaitGroup
	pauses := map[string]time.Duration{}
	for _, site := range sites {
		pauses[site+"/events"], pauses[site+path] = 0, 3*time.Second
	}
	for address, pause := range pauses {
		browser.Go(func() {
			for ; ctx.Err() == nil; sleep.For(ctx, pause) {
				if _, err := getPage(ctx, address); err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() { cancel(); browser.Wait() }
}

// corePercent returns the CPU use of all nodes together.
func corePercent(t *testing.T, c *harness.Cluster) (sum float64) {
	var processes []measure.Process
	for _, n := range c.Nodes() {
		processes = append(processes, measure.Process{Name: n.Name, PID: n.PID})
	}
	figures, err := measure.Idle(t.Context(), processes, *consoleSpan/5, *consoleSpan)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range figures {
		sum += f.CorePercent
	}
	return sum
}

func peakResidentBytes(t *testing.T, pid int) int64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	match := regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)
	if match == nil {
		t.Fatalf("no VmHWM in %q: %v", status, err)
	}
	kib, err := strconv.ParseInt(string(match[1]), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return kib << 10
}
