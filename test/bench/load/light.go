package main

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
)

// The workloads in this file use the light client. It sends prepared batches and skips the records that it fetches, so
// the servers get most of the CPU. It does not retry: any error ends the run.

const (
	// inFlightMax is the number of requests that an idempotent producer may have in flight on a connection.
	inFlightMax = 5
	// A filled topic has fillBatches of fillBatchBytes in each partition. That is too much for the CPU's caches. A fetch
	// ends near the end of such a batch, so Kafka sends few bytes of an incomplete one.
	fillBatches, fillBatchBytes = 768, 64 << 10
	// fillTimeout allows for a cold Kafka on a busy machine.
	fillTimeout = 10 * time.Minute
)

// stream is one connection of the light client.
type stream interface {
	// send sends the next request.
	send() error
	// receive reads the oldest response, and returns the number of records that it acknowledges or contains.
	receive() (int64, error)
}

// share is the part of a topic that one stream uses: some partitions of one leader.
type share struct {
	// leader counts from 0. first and count select among its partitions; a count of 0 means all.
	leader, first, count int
}

// produce returns a workload with a connection to each leader.
// Each request has a batch for every partition of the leader.
func produce(batchBytes int) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		streams, err := open(replicas, func(i int) (stream, error) { return t.producer(ctx, share{leader: i}, batchBytes) })
		return driveAll(streams, inFlightMax, math.MaxInt), err
	}
}

// waitingProducers returns a workload of n connections, each of which waits for every record before it sends the next.
func waitingProducers(n int) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		streams, err := open(n, func(i int) (stream, error) {
			return t.producer(ctx, share{leader: i % replicas, first: i / replicas, count: 1}, recordBytes)
		})
		return driveAll(streams, 1, math.MaxInt), err
	}
}

// consume returns a workload with a connection to each leader, which reads a filled topic again and again.
func consume(isolation int8) workload {
	return func(ctx context.Context, t *topic) (measured, error) {
		streams, err := open(replicas, func(i int) (stream, error) { return t.consumer(ctx, share{leader: i}, isolation) })
		return driveAll(streams, 1, math.MaxInt), err
	}
}

// fill writes the records that consumers read.
func fill(ctx context.Context, t *topic) error {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	streams, err := open(replicas, func(i int) (stream, error) { return t.producer(ctx, share{leader: i}, fillBatchBytes) })
	if err == nil {
		_, err = driveAll(streams, inFlightMax, fillBatches)(ctx, 2*fillTimeout)
	}
	return err
}

func open(n int, dial func(i int) (stream, error)) ([]stream, error) {
	streams := make([]stream, n)
	for i := range streams {
		var err error
		if streams[i], err = dial(i); err != nil {
			return nil, err
		}
	}
	return streams, nil
}

// driveAll keeps window requests in flight on each stream, until the time is over or each has sent requestsMax.
func driveAll(streams []stream, window, requestsMax int) measured {
	return func(ctx context.Context, span time.Duration) (totals, error) {
		end := time.Now().Add(span)
		sum, err := inParallel(len(streams), func(i int) (sum totals, _ error) {
			for sent, received := 0, 0; ; received++ {
				began := time.Now()
				for ; sent-received < window && sent < requestsMax && began.Before(end); sent++ {
					if err := streams[i].send(); err != nil {
						return sum, err
					}
				}
				if sent == received {
					return sum, nil
				}
				records, err := streams[i].receive()
				if err != nil {
					return sum, err
				}
				if sum.records += records; window == 1 {
					sum.latencies = append(sum.latencies, time.Since(began))
				}
			}
		})
		return sum, cmp.Or(ctx.Err(), err) // the end of ctx closes the connections
	}
}

// inParallel calls do n times at once, and adds up the results.
func inParallel(n int, do func(i int) (totals, error)) (sum totals, _ error) {
	var running sync.WaitGroup
	parts, errs := make([]totals, n), make([]error, n)
	for i := range n {
		running.Go(func() { parts[i], errs[i] = do(i) })
	}
	running.Wait()
	for _, part := range parts {
		sum.records, sum.latencies = sum.records+part.records, slices.Concat(sum.latencies, part.latencies)
	}
	return sum, errors.Join(errs...)
}
