package rpc

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
)

// The estimate chooses between a snapshot and the history, so it must be close to the real size.
func TestSnapshotSizeEstimate(t *testing.T) {
	for _, directories := range [][][]byte{nil, {make([]byte, 16), make([]byte, 16), make([]byte, 16)}} {
		img := grown(t, 5, 1)
		for topic := range 200 {
			id := fsm.UUID{7, byte(topic >> 8), byte(topic)}.Bytes()
			batch := &metadatav1.Batch{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: fmt.Sprintf("topic-%d", topic), TopicId: id}}}}}
			for partition := range int32(10) {
				batch.Records = append(batch.Records, &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
					TopicId: id, PartitionId: partition, Replicas: []int32{1, 2, 3}, EligibleLeaderReplicas: []int32{1}, Leader: -1, Directories: directories,
				}}})
			}
			var err error
			if img, _, err = fsm.FoldBatches(img, []*metadatav1.Batch{batch}, 1); err != nil {
				t.Fatal(err)
			}
		}
		var b bytes.Buffer
		if err := fsm.WriteSnapshot(img, &b); err != nil {
			t.Fatal(err)
		}
		got, size := snapshotBytes(img), int64(b.Len())
		t.Logf("%d directories: reckoned %d bytes, it has %d", len(directories), got, size)
		if got < size*2/3 || got > size*3/2 {
			t.Errorf("%d directories: reckoned %d bytes, it has %d", len(directories), got, size)
		}
	}
}

// A follower beyond the limit gets a snapshot (I20), as does every follower of a node without a history.
func TestHistoryReadersAreLimited(t *testing.T) {
	l, err := history.Open(history.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f := feed.New(feed.Options{})
	f.Reset(grown(t, 5, 1))
	s := &metadataService{Deps: Deps{Feed: f, History: l, Logger: hclog.NewNullLogger()}, historyReaders: make(chan struct{}, maxHistoryReaders)}
	for range maxHistoryReaders {
		s.historyReaders <- struct{}{}
	}
	one := &follower{metadataService: s}
	if sent, err := one.sendFromHistory(t.Context()); sent || err != nil {
		t.Errorf("one more than %d: %t, %v", maxHistoryReaders, sent, err)
	}
	<-s.historyReaders
	if sent, err := one.sendFromHistory(t.Context()); sent || err != nil || len(s.historyReaders) != maxHistoryReaders-1 {
		t.Errorf("an empty history: %t, %v, %d places taken", sent, err, len(s.historyReaders))
	}
	s.History = nil
	if sent, err := one.sendFromHistory(t.Context()); sent || err != nil {
		t.Errorf("no history: %t, %v", sent, err)
	}
}
