package source

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/internal/wire"
)

// fakeBroker answers the greeting of a connection if it has a clusterID, and passes the other requests to respond.
type fakeBroker struct {
	metadataVersion, fetchVersion int16
	clusterID                     string
	// respond returns the body of a response.
	respond func(kmsg.Request) []byte
}

func (b fakeBroker) cluster(t *testing.T) *Cluster {
	c := New(Config{
		ClusterID: "old", Memory: NewMemory(1<<20, 0),
		Settings: func() (Settings, error) { return Settings{Bootstrap: []string{"old:9092"}}, nil },
		Dial: func(context.Context, string) (net.Conn, error) {
			client, server := net.Pipe()
			go b.serve(server)
			return client, nil
		},
	})
	t.Cleanup(c.Close)
	return c
}

func (b fakeBroker) serve(conn net.Conn) {
	defer conn.Close()
	for {
		frame, err := wire.ReadFrame(conn, 1<<20)
		if err != nil {
			return
		}
		h, rest, _ := wire.ParseRequestHeader(frame)
		req := kmsg.RequestForKey(h.Key)
		req.SetVersion(h.Version)
		if wire.DecodeRequest(req, rest) != nil {
			return
		}
		out := binary.BigEndian.AppendUint32(make([]byte, 4), uint32(h.CorrelationID))
		if req.IsFlexible() {
			out = append(out, 0)
		}
		out = append(out, b.body(req)...)
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		if _, err := conn.Write(out); err != nil {
			return
		}
	}
}

func (b fakeBroker) body(req kmsg.Request) []byte {
	if b.clusterID == "" {
		return b.respond(req)
	}
	switch r := req.(type) {
	case *kmsg.ApiVersionsRequest:
		return (&kmsg.ApiVersionsResponse{ApiKeys: []kmsg.ApiVersionsResponseApiKey{
			{ApiKey: r.Key()}, {ApiKey: 1, MaxVersion: b.fetchVersion}, {ApiKey: 3, MaxVersion: b.metadataVersion},
		}}).AppendTo(nil)
	case *kmsg.MetadataRequest:
		if r.Topics != nil && len(r.Topics) == 0 {
			return (&kmsg.MetadataResponse{Version: r.Version, ClusterID: &b.clusterID}).AppendTo(nil)
		}
	}
	return b.respond(req)
}

func TestAnotherClusterOrAnOldOneIsRefused(t *testing.T) {
	for want, b := range map[string]fakeBroker{
		`its id is "new"`:      {metadataVersion: 12, fetchVersion: 17, clusterID: "new"},
		"older than Kafka 2.4": {metadataVersion: 8, fetchVersion: 11, clusterID: "old"},
	} {
		_, err := b.cluster(t).Topics(t.Context(), nil)
		if !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Each byte of this response would decode into a struct of 100.
func TestAResponseCannotAllocateWithoutBound(t *testing.T) {
	const topics = 900_000
	body := binary.AppendUvarint([]byte{0, 0, 0, 0, 1, 4, 'o', 'l', 'd', 0, 0, 0, 0}, topics+1)
	body = append(body, make([]byte, topics)...)
	c := fakeBroker{12, 17, "old", func(kmsg.Request) []byte { return body }}.cluster(t)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := c.Topics(t.Context(), nil)
	if runtime.ReadMemStats(&after); err == nil || after.TotalAlloc-before.TotalAlloc > 20<<20 {
		t.Fatalf("got %v after allocating %d bytes", err, after.TotalAlloc-before.TotalAlloc)
	}
}

// fetchResponse has a partition with a huge batch, one with an error, a good one, and one that nobody asked for.
func fetchResponse(version int16, hugeBytes int) *kmsg.FetchResponse {
	partitions := make([]kmsg.FetchResponseTopicPartition, 4)
	for i := range partitions {
		partitions[i] = kmsg.NewFetchResponseTopicPartition()
		p := &partitions[i]
		p.Partition, p.LogStartOffset, p.LastStableOffset, p.HighWatermark, p.RecordBatches = int32(i), 1, 2, 3, []byte("batch")
		p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 7, FirstOffset: 8}}
		p.UnknownTags.Set(99, make([]byte, 300))
	}
	partitions[0].RecordBatches, partitions[1].ErrorCode = make([]byte, hugeBytes), kerr.FencedLeaderEpoch.Code
	return &kmsg.FetchResponse{
		Version: version, SessionID: 5,
		Topics: []kmsg.FetchResponseTopic{{Topic: "t", TopicID: [16]byte{1}, Partitions: partitions}},
	}
}

func TestASessionSendsChangesAndSurvivesAHugeBatch(t *testing.T) {
	for _, version := range []int16{fetchByName, fetchByID} {
		var requests, visits []string
		conn, err := fakeBroker{12, version, "old", func(req kmsg.Request) []byte {
			r, listed := req.(*kmsg.FetchRequest), 0
			for _, topic := range r.Topics {
				listed += len(topic.Partitions)
			}
			requests = append(requests, fmt.Sprint(r.Version-version, r.SessionID, r.SessionEpoch, listed, len(r.ForgottenTopics)))
			if r.SessionEpoch == 2 {
				return (&kmsg.FetchResponse{Version: version, ErrorCode: kerr.FetchSessionIDNotFound.Code}).AppendTo(nil)
			}
			return fetchResponse(version, PartitionBytesMax+1).AppendTo(nil)
		}}.cluster(t).Connect(t.Context(), AnyBroker)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		s := conn.NewSession()
		for i := range int32(3) {
			s.Set(Partition{Topic: "t", TopicID: [16]byte{1}, Number: i}, Position{})
		}
		for range 3 {
			if err := s.Fetch(t.Context(), 0, 1, func(p Partition, f committed.Fetched, err error) {
				visits = append(visits,
					fmt.Sprint(p.Number, errors.Is(err, committed.ErrBadBatch), err != nil, f.Start, f.Stable, f.High, len(f.Batches)))
				if s.Set(p, Position{Offset: 1}); err != nil {
					s.Remove(p)
				}
			}); err != nil {
				t.Fatal(err)
			}
		}
		if want := []string{"0 0 0 3 0", "0 5 1 1 2", "0 5 2 0 0", "0 0 0 1 0"}; !slices.Equal(requests, want) {
			t.Errorf("version %d: the requests are %q, want %q", version, requests, want)
		}
		const good = "2 false false 1 2 3 5"
		if want := []string{"0 true true 1 2 3 0", "1 false true 1 2 3 0", good, good, good}; !slices.Equal(visits, want) {
			t.Errorf("version %d: visited %q, want %q", version, visits, want)
		}
	}
}

// The reader must agree with kmsg on every response that both accept.
func FuzzFetchReader(f *testing.F) {
	f.Add(fetchResponse(fetchByName, 9).AppendTo(nil), false)
	f.Add(fetchResponse(fetchByID, 9).AppendTo(nil), true)
	f.Fuzz(func(t *testing.T, body []byte, flexible bool) {
		resp, frame := &kmsg.FetchResponse{Version: fetchByName}, body
		if flexible {
			resp.Version, frame = fetchByID, append([]byte{0}, body...)
		}
		var got, want [][2]int64
		r := fetchReader{body: bytes.NewReader(frame), flexible: flexible, memory: NewMemory(0, 0)}
		r.header()
		err := r.partitions(t.Context(), func(name fetchedName, f committed.Fetched, _ error) {
			got = append(got, [2]int64{int64(name.number), f.High})
		})
		if err != nil || resp.ReadFrom(body) != nil {
			return
		}
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				want = append(want, [2]int64{int64(p.Partition), p.HighWatermark})
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("read %v, kmsg reads %v", got, want)
		}
	})
}
