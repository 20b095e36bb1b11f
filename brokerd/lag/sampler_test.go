package lag

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// fakeLeader has the high watermark 100 in every partition. The timestamp of each offset is ten times the offset.
type fakeLeader struct {
	t *testing.T
	// older ignores the tagged fields, and code is the error of every partition.
	older           bool
	code            int16
	dials, requests int
	server          net.Conn
}

func (f *fakeLeader) connect(context.Context, int32) (*wire.Conn, error) {
	client, server := net.Pipe()
	f.dials, f.server = f.dials+1, server
	go func() {
		for f.serve(server) {
		}
	}()
	return wire.NewConn(client, wire.Options{ClientID: "c"}), nil
}

func (f *fakeLeader) serve(conn net.Conn) bool {
	var size int32
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return false
	}
	const headerBytes = 12
	frame, req := make([]byte, size), &kmsg.ListOffsetsRequest{Version: listOffsetsVersion}
	if _, err := io.ReadFull(conn, frame); err != nil ||
		req.ReadFrom(frame[headerBytes:]) != nil || size > 64<<10 || !FromCoordinator(req) {
		f.t.Errorf("invalid request of %d bytes: %v", size, err)
	}
	f.requests++
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, t := range req.Topics {
		out := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			answer, timestamps := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: 100, ErrorCode: f.code}, Offsets(&p)
			for i := range timestamps {
				timestamps[i] *= 10
			}
			if !f.older {
				SetTimestamps(&answer, timestamps)
			}
			out.Partitions = append(out.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, out)
	}
	parts, _ := wire.EncodeResponse(nil, resp, int32(binary.BigEndian.Uint32(frame[4:])), nil)
	_, err := parts.WriteTo(conn)
	return err == nil
}

// measureAt asks f about topics, and measures them at the time 1000 ms.
func measureAt(f *fakeLeader, l *leader, topics ...*Topic) {
	ends := endsOf(topics)
	var list []*end
	for _, e := range ends {
		list = append(list, e)
	}
	if err := New(Config{Connect: f.connect}).leaders.ask(f.t.Context(), 2, l, list); err != nil && f.code == 0 {
		f.t.Error(err)
	}
	reportOf(topics, ends, time.UnixMilli(1000))
}

func topicAt(number int, committed ...int64) *Topic {
	t := &Topic{Key: Key{
		"g", fmt.Sprint(strings.Repeat("t", 240), number),
	}, id: fsm.UUID{byte(number), byte(number >> 8)}, Detail: series.ByTopic}
	for i, offset := range committed {
		t.Partitions = append(t.Partitions, Partition{Number: int32(i), Committed: offset})
	}
	return t
}

func TestManyPartitionsShareFewRequestsOnOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := &fakeLeader{t: t}, &leader{}
		defer l.disconnect()
		var topics []*Topic
		for i := range 1000 {
			topics = append(topics, topicAt(i, 90, 40, 100, 120), topicAt(i, 95))
		}
		measureAt(f, l, topics...)
		for i, topic := range topics {
			if topic.Sum != (Sum{Records: []int64{70, 5}[i%2]}) ||
				!topic.AgeKnown || topic.Age.Milliseconds() != []int64{600, 50}[i%2] {
				t.Fatalf("%+v", topic)
			}
		}
		if f.dials != 1 || f.requests > 10 || topics[0].Partitions[3].Records != -20 {
			t.Errorf("%d connections, %d requests, %+v", f.dials, f.requests, topics[0].Partitions)
		}
		_ = f.server.Close()
		topic := topicAt(1, 90)
		if measureAt(f, l, topic); topic.Sum != (Sum{Records: 10}) {
			t.Errorf("after the leader has closed the connection: %+v", topic)
		}
	})
}

func TestAnOlderLeaderGivesNoWrongValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := &fakeLeader{t: t, older: true}, &leader{}
		defer l.disconnect()
		behind, current := topicAt(1, 90), topicAt(2, 100)
		measureAt(f, l, behind, current)
		if behind.Sum != (Sum{Records: 10}) || behind.AgeKnown || !current.AgeKnown || current.Age != 0 {
			t.Errorf("%+v and %+v", behind, current)
		}
		f.code, f.requests = kerr.TopicAuthorizationFailed.Code, 0
		for i := range 4 {
			topic := topicAt(1, 90)
			measureAt(f, l, topic)
			if topic.Sum != (Sum{Unknown: 1}) || topic.AgeKnown || f.requests != 1+i/2 {
				t.Errorf("round %d with an authorizer: %d requests, %+v", i, f.requests, topic)
			}
			time.Sleep(deniedPause / 2)
		}
	})
}

func TestASampleExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		s.last.Store(&sample{expires: time.Now().Add(time.Second), parts: []part{
			{Report{Topics: []*Topic{topicAt(1, 0)}}, func() bool { return true }},
		}})
		for _, want := range []int{1, 0} {
			if got := len(s.Report().Topics); got != want {
				t.Errorf("%d topics, want %d", got, want)
			}
			time.Sleep(2 * time.Second)
		}
	})
}
