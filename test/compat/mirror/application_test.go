package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// applicationVariable makes the test binary run as the application with franz-go.
const applicationVariable = "SKIFF_TEST_APPLICATION"

// application writes to the three partitions of a topic, and reads them in a group. Both have its name. It prints a
// line for each record; see parseHistory. At a line of input it commits, leaves the group, writes 90 more records and
// exits. So its next run starts with records from the other cluster.
type application struct {
	// name is java, librdkafka or franz-go.
	name string
	// runs has the runs that have ended.
	runs    []history
	process *harness.Process
	input   io.Writer
}

func (a *application) start(t *testing.T, s side) {
	t.Helper()
	args := []string{s.bootstrap(), a.name, fmt.Sprint("run", len(a.runs))}
	var cmd *exec.Cmd
	switch a.name {
	case "java":
		cmd = java(t, append([]string{"testdata/Application.java"}, args...)...)
	case "librdkafka":
		cmd = exec.Command("python3", append([]string{"testdata/application.py"}, args...)...)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+harness.InstalledClients("python"))
	default:
		self, err := os.Executable()
		must(t, err)
		cmd = exec.Command(self, args...)
		cmd.Env = append(os.Environ(), applicationVariable+"=1")
	}
	var err error
	a.input, err = cmd.StdinPipe()
	must(t, err)
	a.process = run(t, cmd)
}

func (a *application) history(t *testing.T) history {
	t.Helper()
	h, err := parseHistory(a.process.Output())
	if err != nil {
		t.Fatalf("%s: %v", a.name, err)
	}
	return h
}

// awaitProgress waits until the application has written a new record to each partition, and has read it.
func (a *application) awaitProgress(t *testing.T) {
	t.Helper()
	before := len(a.history(t).acked)
	eventually(t, a.name+" writes and reads each partition", func() error {
		if !a.process.Running() {
			t.Fatalf("%s has exited", a.name)
		}
		h, fresh, partitions := a.history(t), map[record]bool{}, map[int32]bool{}
		for _, r := range h.acked[before:] {
			fresh[r] = true
		}
		for _, r := range h.read {
			if fresh[r] {
				partitions[r.partition] = true
			}
		}
		if len(partitions) < 3 {
			return fmt.Errorf("it has written %d records, and read some of them in the partitions %v", len(fresh), partitions)
		}
		return nil
	})
}

func (a *application) stop(t *testing.T) {
	t.Helper()
	_, err := fmt.Fprintln(a.input, "stop")
	must(t, err)
	if code := a.process.Wait(t); code != 0 {
		t.Fatalf("%s exited with %d", a.name, code)
	}
	a.runs = append(a.runs, a.history(t))
}

// check compares all runs with the topic on one side.
func (a *application) check(t *testing.T, s side) {
	t.Helper()
	log := s.read(t, a.name)
	if err := errors.Join(checkLog(log, a.runs), checkGroup(log, a.runs)); err != nil {
		t.Fatalf("%s after %d runs: %v", a.name, len(a.runs), err)
	}
	t.Logf("%s after %d runs: %d records", a.name, len(a.runs), len(log))
}

// runApplication is the application with franz-go.
func runApplication(servers []string, name, prefix string) error {
	ctx, seeds := context.Background(), kgo.SeedBrokers(servers...)
	producer, err := kgo.NewClient(seeds, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	consumer, err := kgo.NewClient(seeds, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name),
		kgo.AutoCommitInterval(500*time.Millisecond))
	if err != nil {
		return err
	}
	sent := int32(0)
	send := func(count int) {
		for range count {
			sent++
			producer.Produce(ctx, &kgo.Record{Topic: name, Partition: sent % 3, Value: fmt.Append(nil, prefix, "-", sent)},
				func(r *kgo.Record, err error) { report("acked", r, err) })
		}
	}
	running, stop := context.WithCancel(ctx)
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1))
		stop()
	}()
	for pace := time.Tick(50 * time.Millisecond); running.Err() == nil; <-pace {
		send(6)
		fetches := consumer.PollFetches(nil) //nolint:staticcheck // nil means not to wait
		fetches.EachRecord(func(r *kgo.Record) { report("read", r, nil) })
		if loss := (*kgo.ErrDataLoss)(nil); errors.As(fetches.Err(), &loss) {
			return loss
		}
	}
	if err := consumer.CommitUncommittedOffsets(ctx); err != nil {
		return err
	}
	consumer.Close()
	send(90)
	return producer.Flush(ctx)
}

func report(what string, r *kgo.Record, err error) {
	if err != nil {
		fmt.Fprintln(os.Stdout, "failed", err)
		return
	}
	fmt.Fprintln(os.Stdout, what, r.Partition, r.Offset, string(r.Value))
}
