package replica

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// leaderKind says how a pollingLeader differs from a real one.
type leaderKind int

const (
	leaderCurrent       leaderKind = iota
	leaderSessionless              // opens no sessions
	leaderOneConnection            // refuses every second connection
)

// pollingLeader is a leader without records.
type pollingLeader struct {
	kind    leaderKind
	endPoll chan struct{}

	mu sync.Mutex
	// named has the number of partitions in each request that has some.
	named   []int
	refuses bool
}

func (l *pollingLeader) dial(context.Context, string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refuses {
		l.refuses = false
		return nil, errors.New("too many connections")
	}
	l.refuses = l.kind == leaderOneConnection
	client, server := net.Pipe()
	go l.serve(server)
	return client, nil
}

func (l *pollingLeader) serve(conn net.Conn) {
	for {
		frame, err := wire.ReadFrame(conn, 1<<20)
		if err != nil {
			return
		}
		header, body, _ := wire.ParseRequestHeader(frame)
		req := &kmsg.FetchRequest{Version: header.Version}
		if wire.DecodeRequest(req, body) != nil {
			return
		}
		if _, err := conn.Write(wire.AppendResponse(nil, l.respond(req), header.CorrelationID)); err != nil {
			return
		}
	}
}

func (l *pollingLeader) respond(req *kmsg.FetchRequest) *kmsg.FetchResponse {
	resp := &kmsg.FetchResponse{Version: req.Version}
	if req.SessionEpoch < 0 {
		if l.kind == leaderCurrent {
			signal(l.endPoll)
		}
		return resp
	}
	if l.mu.Lock(); len(req.Topics) > 0 {
		l.named = append(l.named, len(req.Topics))
	}
	l.mu.Unlock()
	select {
	case <-l.endPoll:
	case <-time.After(time.Duration(req.MaxWaitMillis) * time.Millisecond):
	}
	if l.kind != leaderSessionless {
		resp.SessionID = 1
	}
	return resp
}

// followed creates a topic of one partition that broker 2 leads.
func (s *testManager) followed(topic byte) fsm.PartitionID {
	id := fsm.UUID{15: topic}
	s.write(
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: topicName(topic), TopicId: id.Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{
			Partition: &metadatav1.Partition{TopicId: id.Bytes(), Replicas: []int32{2, 1}, Isr: []int32{2, 1}, Leader: 2},
		}},
	)
	return fsm.PartitionID{Topic: id}
}

// No time passes in this test, so each new partition is fetched without waiting for the poll in flight.
func TestANewPartitionEndsThePollAndKeepsTheSessionIfItCan(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		leader leaderKind
		want   []int
	}{
		"a session":          {leaderCurrent, []int{1, 1, 1}},
		"connection refused": {leaderOneConnection, []int{1, 2, 3}},
		"no session":         {leaderSessionless, []int{1, 1, 2, 2, 3, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, leader := newTestManager(t), &pollingLeader{kind: c.leader, endPoll: make(chan struct{}, 1)}
				s.fetchers.cfg.dial, s.fetchers.cfg.listener = leader.dial, "PLAINTEXT"
				s.registerBroker2(&metadatav1.Listener{Name: "PLAINTEXT", Host: "b2", Port: 9092})
				for topic := range byte(3) {
					s.followed(topic + 1)
					synctest.Wait()
				}
				leader.mu.Lock()
				if !slices.Equal(leader.named, c.want) {
					t.Errorf("the requests named %v partitions, want %v", leader.named, c.want)
				}
				leader.mu.Unlock()
				if err := s.Close(); err != nil {
					t.Error(err)
				}
				time.Sleep(DefaultFetchWaitMax) // the leader's polls end
			})
		})
	}
}

func TestEndPollsEndsOnePollOfItsFollower(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		end := func(follower int32) { s.Fetch(t.Context(), FetchRequest{ReplicaID: follower, EndPolls: true}) }
		want := func(what string, wait time.Duration) {
			t.Helper()
			begun := time.Now()
			if s.fetch(); time.Since(begun) != wait {
				t.Errorf("%s: the poll took %s, want %s", what, time.Since(begun), wait)
			}
		}
		time.AfterFunc(time.Millisecond, func() { end(2) })
		want("during the poll", time.Millisecond)
		end(2)
		want("before the poll", 0)
		end(3)
		want("another follower", DefaultFetchWaitMax)
	})
}
