package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/skiffmq/skiff/skifftest"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == bareCommand {
		main()
	}
	m.Run()
}

// The tests send testRequests to each leader. Their batches have testRecords.
const testRequests, testBatchBytes, testRecords = 40, fillBatchBytes, 63

// exchange sends testRequests on a stream to each leader, and returns the records that the light client counted.
func exchange(t *testing.T, window int, dial func(context.Context, share) (stream, error)) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	streams, err := open(replicas, func(i int) (stream, error) { return dial(ctx, share{leader: i}) })
	if err != nil {
		t.Fatal(err)
	}
	sum, err := driveAll(streams, window, testRequests)(ctx, patience)
	if err != nil {
		t.Fatal(err)
	}
	return sum.records
}

// produceAndConsume checks the counts of the light client. The consumer passes the end of the partitions many times.
func produceAndConsume(t *testing.T, on *topic) (produced int64) {
	t.Helper()
	if err := on.create(t.Context()); err != nil {
		t.Fatal(err)
	}
	produced = exchange(t, inFlightMax, func(ctx context.Context, s share) (stream, error) {
		return on.producer(ctx, s, testBatchBytes)
	})
	if want := int64(fewPartitions * testRequests * testRecords); produced != want {
		t.Errorf("counted %d produced records, want %d", produced, want)
	}
	consumed := exchange(t, 1, func(ctx context.Context, s share) (stream, error) { return on.consumer(ctx, s, readCommitted) })
	most := int64(fewPartitions * testRequests * fetchPartitionBytes / recordBytes)
	if consumed <= produced || consumed > most {
		t.Errorf("counted %d consumed records, want more than %d and at most %d", consumed, produced, most)
	}
	return produced
}

func TestLightClientCountsWhatSkiffStores(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	s := &system{name: skiff, addresses: skifftest.Start(t, skifftest.Brokers(replicas)).BootstrapServers()}
	defer s.stop()
	if err := s.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	on := newTopic(s, load{name: "test"}, onSkiff)
	counted := produceAndConsume(t, on)
	if stored, err := on.produced(t.Context()); err != nil || stored != counted {
		t.Errorf("the topic has %d records (%v), and the client counted %d", stored, err, counted)
	}
}

func TestBareCopiesWriteEveryAcknowledgedBatchThreeTimes(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("-short: starts processes, and needs Linux")
	}
	d, err := makeDisks(t.TempDir(), false, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	s := &system{name: limit, disks: d}
	defer s.stop()
	if err := s.start(t.Context(), options{}); err != nil {
		t.Fatal(err)
	}
	produceAndConsume(t, newTopic(s, load{}, side{}))
	batch, _ := newBatch(testBatchBytes, 0)
	for i := range replicas * fewPartitions {
		path := filepath.Join(s.dir(i%replicas), fmt.Sprint(i/replicas))
		if info, err := os.Stat(path); err != nil || info.Size() != int64(testRequests*len(batch)) {
			t.Errorf("%s does not have %d batches: %v", path, testRequests, err)
		}
	}
}
