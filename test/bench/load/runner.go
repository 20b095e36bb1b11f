package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// Kafka is warm when a round of all loads needs at most warmGainMean less CPU for each record than the round before,
	// and no single load needs warmGainMax less. Single loads vary more than their mean.
	warmGainMean, warmGainMax = 1.05, 1.15
	// warmRoundTurns is the shortest round of the warm-up, in turns.
	// The JVM improves too slowly for a shorter one to show it.
	warmRoundTurns = 6
	// deletionDelay is the time that Kafka needs to delete the segments of released records.
	deletionDelay = 2500 * time.Millisecond
	// The systems are idle when they use less than idleCPU in an idleCheck.
	idleCheck, idleCPU = 200 * time.Millisecond, 60 * time.Millisecond
)

// workload prepares a turn on a topic, and returns the part to measure. Both release their clients when ctx ends.
type workload func(ctx context.Context, t *topic) (measured, error)

// measured runs a load for the given time, and waits for its last responses.
type measured func(ctx context.Context, span time.Duration) (totals, error)

// runner runs loads on systems that take turns.
type runner struct {
	options
	disks   *disks
	running map[string]*system
	machine machine
	log     io.Writer
}

// measureAll starts the systems, and runs all loads. After an error, it returns the results of the finished loads.
func measureAll(ctx context.Context, o options) (all results, err error) {
	r := &runner{options: o, running: map[string]*system{}, log: os.Stderr}
	if r.disks, err = makeDisks(o.dir, o.suite.ownDisks, r.log); err != nil {
		return nil, err
	}
	defer func() {
		for _, s := range r.running {
			if err != nil && ctx.Err() == nil {
				s.printLogs(r.log)
			}
			s.stop()
		}
		err = errors.Join(err, r.disks.remove())
	}()
	if err := r.start(ctx); err != nil {
		return nil, err
	}
	if err := r.warmKafka(ctx); err != nil {
		return nil, fmt.Errorf("warm up Kafka: %w", err)
	}
	for _, l := range o.loads {
		turns, err := r.measure(ctx, l, o.rounds, o.turn)
		if err != nil {
			return all, err
		}
		all = append(all, turns...)
		if err := turns.appendTo(o.out); err != nil {
			return all, err
		}
	}
	return all, nil
}

// start probes the machine, and starts the systems that the loads use.
func (r *runner) start(ctx context.Context) (err error) {
	if r.machine, err = r.disks.probe(); err != nil {
		return err
	}
	r.machine.Congestion = os.Getenv("BENCH_CONGESTION")
	for _, l := range r.loads {
		for _, s := range l.sides {
			if r.running[s.system] != nil {
				continue
			}
			r.running[s.system] = &system{name: s.system, disks: r.disks, jars: r.kafka}
			if err := r.running[s.system].start(ctx, r.options); err != nil {
				return fmt.Errorf("start %s: %w", s.system, err)
			}
		}
	}
	return nil
}

// warmKafka runs all of Kafka's loads until two rounds agree, because the JVM keeps compiling for minutes.
func (r *runner) warmKafka(ctx context.Context) error {
	var loads []load
	for _, l := range r.loads {
		if l.sides = l.sidesOn([]string{kafka}); len(l.sides) > 0 {
			l.sides = l.sides[:1]
			loads = append(loads, l)
		}
	}
	if len(loads) == 0 || r.suite.faults {
		return nil
	}
	span := max(r.turn/2, min(warmRoundTurns*r.turn, r.warmMax)/time.Duration(len(loads)))
	var previous results
	for began := time.Now(); !r.machine.WarmAgreed && time.Since(began) < r.warmMax; {
		fmt.Fprintf(r.log, "warming up Kafka: %.0f s of %.0f s\n", time.Since(began).Seconds(), r.warmMax.Seconds())
		var round results
		for _, l := range loads {
			turns, err := r.measure(ctx, l, 1, span)
			if err != nil {
				return err
			}
			round = append(round, turns...)
		}
		r.machine.WarmAgreed, r.machine.WarmSeconds = agree(previous, round), time.Since(began).Seconds()
		previous = round
	}
	fmt.Fprintln(r.log, r.machine.warmUp())
	return nil
}

// agree reports whether Kafka has stopped improving from one round of its warm-up to the next.
func agree(previous, next results) bool {
	product := 1.0
	for i := range previous {
		gain := cpuPerRecord.of(previous[i]) / cpuPerRecord.of(next[i])
		if gain > warmGainMax {
			return false
		}
		product *= gain
	}
	return len(previous) > 0 && math.Pow(product, 1/float64(len(previous))) <= warmGainMean
}

// measure runs the rounds of one load. The order of the sides alternates.
//
// The topics exist only meanwhile, because even an idle topic of 1,000 partitions delays every fetch of Kafka's
// followers.
func (r *runner) measure(ctx context.Context, l load, rounds int, span time.Duration) (all results, _ error) {
	if r.suite.faults {
		return r.measureFault(ctx, l)
	}
	var topics []*topic
	for _, s := range l.sides {
		t := newTopic(r.running[s.system], l, s)
		if err := t.create(ctx); err != nil {
			return nil, fmt.Errorf("%s on %s: %w", l.name, s.name, err)
		}
		// The first turn is not counted. It creates files and fetch sessions, and lets the JVM adapt to the load.
		if _, err := r.takeTurn(ctx, t, span/5); err != nil {
			return nil, fmt.Errorf("%s on %s: %w", l.name, s.name, err)
		}
		topics = append(topics, t)
	}
	for round := range rounds {
		for _, t := range topics {
			turn, err := r.takeTurn(ctx, t, span)
			if err == nil && turn.Records == 0 {
				err = fmt.Errorf("no record in %v; raise -turn", span)
			}
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w", l.name, t.side.name, err)
			}
			turn.Round = round + 1
			fmt.Fprintln(r.log, turn)
			all = append(all, turn)
		}
		slices.Reverse(topics)
	}
	for _, t := range topics {
		if err := t.remove(ctx); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// takeTurn runs a load once. It then frees the records and syncs the rest, so that the next turn does not pay for them.
func (r *runner) takeTurn(ctx context.Context, t *topic, span time.Duration) (result, error) {
	turn := result{Load: t.load.name, Side: t.side.name, Version: t.system.version, machine: r.machine}
	if err := r.awaitIdle(ctx, span); err != nil {
		return turn, err
	}
	written, err := r.disks.written()
	if err != nil {
		return turn, err
	}
	if err := errors.Join(turn.measure(ctx, t, span), t.system.checkSessions()); err != nil {
		return turn, err
	}
	if err := t.release(ctx); err != nil {
		return turn, err
	}
	if !t.load.filled && turn.bytes() > segmentBytes {
		sleep.For(ctx, min(span/4, deletionDelay)) // otherwise the sync writes gigabytes that are about to be deleted
	}
	if err := r.disks.sync(); err != nil {
		return turn, err
	}
	after, err := r.disks.written()
	turn.DiskRequests, turn.DiskBytes = after.requests-written.requests, after.bytes-written.bytes
	return turn, err
}

// awaitIdle waits until no system works in the background, but at most for the given time.
func (r *runner) awaitIdle(ctx context.Context, waitMax time.Duration) error {
	var previous time.Duration
	for began := time.Now(); ; {
		var cpu time.Duration
		for _, s := range r.running {
			usage, err := s.usage()
			if err != nil {
				return err
			}
			cpu += usage.CPU
		}
		if previous > 0 && cpu-previous < idleCPU || time.Since(began) > waitMax {
			return nil
		}
		previous = cpu
		if !sleep.For(ctx, idleCheck) {
			return ctx.Err()
		}
	}
}
