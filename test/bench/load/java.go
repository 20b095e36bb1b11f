package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
)

// The workloads in this file run kafka-producer-perf-test and kafka-consumer-perf-test with their default settings.

// producerWarmUp is the time that the producer's own JVM gets before a turn.
const producerWarmUp = 3 * time.Second

func (t *topic) javaTool(ctx context.Context, class string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "java", append([]string{
		"-Xmx512m", "-cp", t.system.classPath(), "org.apache.kafka.tools." + class,
		"--bootstrap-server", strings.Join(t.system.addresses, ","), "--topic", t.name,
	}, args...)...)
}

// produceWithJava counts records by the topic's end offsets, because the tool cannot stop after a given time.
func produceWithJava(ctx context.Context, t *topic) (measured, error) {
	initial, err := t.produced(ctx)
	if err != nil {
		return nil, err
	}
	var output bytes.Buffer
	cmd := t.javaTool(ctx, "ProducerPerformance", "--num-records", "2000000000",
		"--record-size", strconv.Itoa(recordBytes), "--throughput", "-1")
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	running, exited := context.WithCancelCause(ctx)
	go func() {
		err := cmd.Wait()
		exited(fmt.Errorf("the producer tool exited: %w: %s", err, &output))
	}()
	// producedAfter waits, and then counts the topic's records.
	producedAfter := func(wait time.Duration) (int64, error) {
		if !sleep.For(running, wait) {
			return 0, context.Cause(running)
		}
		return t.produced(ctx)
	}
	first := initial
	for first == initial && err == nil {
		first, err = producedAfter(100 * time.Millisecond)
	}
	if err == nil {
		first, err = producedAfter(producerWarmUp)
	}
	return func(_ context.Context, span time.Duration) (totals, error) {
		last, err := producedAfter(span)
		return totals{records: last - first}, err
	}, err
}

// consumeWithJava reads a filled topic again and again. Only the time counts that the tool reports for its fetches.
func consumeWithJava(ctx context.Context, t *topic) (measured, error) {
	all, err := t.produced(ctx)
	return func(ctx context.Context, span time.Duration) (sum totals, _ error) {
		for sum.took < span {
			group := fmt.Sprint("load-", time.Now().UnixNano())
			out, err := t.javaTool(ctx, "ConsumerPerformance", "--num-records", fmt.Sprint(all), "--group", group).CombinedOutput()
			if err != nil {
				return sum, fmt.Errorf("run the consumer tool: %w: %s", err, out)
			}
			pass, err := parseConsumerTool(string(out))
			if err != nil {
				return sum, err
			}
			sum.records, sum.took = sum.records+pass.records, sum.took+pass.took
		}
		return sum, nil
	}, err
}

// parseConsumerTool reads the tool's table: a line of names and a line of values, both separated by commas.
func parseConsumerTool(out string) (totals, error) {
	var names []string
	columns := map[string]int64{}
	for line := range strings.Lines(out) {
		fields := strings.Split(strings.TrimSpace(line), ", ")
		if fields[0] == "start.time" {
			names = fields
		} else if len(fields) == len(names) {
			for i, name := range names {
				columns[name], _ = strconv.ParseInt(fields[i], 10, 64) // the other columns are not needed
			}
		}
	}
	pass := totals{records: columns["data.consumed.in.nMsg"], took: time.Duration(columns["fetch.time.ms"]) * time.Millisecond}
	if pass.records <= 0 || pass.took <= 0 {
		return pass, fmt.Errorf("the consumer tool reported no records or no fetch time: %s", out)
	}
	return pass, nil
}
