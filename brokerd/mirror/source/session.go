package source

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/internal/wire"
)

// The two versions of Fetch that a mirror sends. Only the second notices a topic that was created again (KIP-516).
const fetchByName, fetchByID = 11, 13

// PartitionBytesMax is the most that a fetch asks of one partition.
const PartitionBytesMax = 4 << 20

// Position is where a partition is fetched next.
type Position struct {
	Offset int64
	// MaxBytes is lowered to PartitionBytesMax. The first batch of a response may exceed it.
	MaxBytes int
}

// Session fetches a set of partitions from one broker, as a read_committed consumer without a rack. A request has
// only the positions that have changed (KIP-227). It is not safe for concurrent use.
type Session struct {
	conn      *Conn
	id, epoch int32
	positions map[Partition]Position
	// changed has the partitions that were set or removed since the last request.
	changed map[Partition]bool
	// named finds a partition of a response. Each is there by topic name and by topic id.
	named map[fetchedName]Partition
	// withoutID counts the partitions that have no topic id. byID is true if the broker's session uses ids.
	withoutID int
	byID      bool
}

// fetchedName is a partition as a response names it. topic is a name or an id.
type fetchedName struct {
	topic  string
	byID   bool
	number int32
}

func (p Partition) names() [2]fetchedName {
	return [2]fetchedName{{p.Topic, false, p.Number}, {string(p.TopicID[:]), true, p.Number}}
}

// NewSession returns a session without partitions.
func (c *Conn) NewSession() *Session {
	return &Session{
		conn: c, positions: map[Partition]Position{}, changed: map[Partition]bool{}, named: map[fetchedName]Partition{},
	}
}

// Len returns the number of partitions.
func (s *Session) Len() int { return len(s.positions) }

// Has reports whether the session has a partition.
func (s *Session) Has(p Partition) bool {
	_, exists := s.positions[p]
	return exists
}

// Set adds a partition, or changes its position.
func (s *Session) Set(p Partition, position Position) {
	old, exists := s.positions[p]
	if exists && old == position {
		return
	}
	s.positions[p], s.changed[p] = position, true
	for _, name := range p.names() {
		s.named[name] = p
	}
	if !exists && p.TopicID == [16]byte{} {
		s.withoutID++
	}
}

// Remove removes a partition, if the session has it.
func (s *Session) Remove(p Partition) {
	if _, exists := s.positions[p]; !exists {
		return
	}
	delete(s.positions, p)
	s.changed[p] = true
	for _, name := range p.names() {
		delete(s.named, name)
	}
	if p.TopicID == [16]byte{} {
		s.withoutID--
	}
}

// Visit gets one partition of a response, or its error. It may change the batches, but must not keep them. It may call
// Set and Remove.
type Visit func(Partition, committed.Fetched, error)

// Fetch waits for records, and visits each partition that has news as soon as it has arrived. So only one partition's
// records are in memory. After an error the connection is closed.
func (s *Session) Fetch(ctx context.Context, wait time.Duration, maxBytes int, visit Visit) error {
	for retried := false; ; retried = true {
		req := s.request(wait, maxBytes)
		id, refusal, err := s.send(ctx, req, visit)
		if err != nil {
			return err
		}
		if s.id, s.epoch = id, wire.NextSessionEpoch(req.SessionEpoch); refusal == nil {
			return nil
		}
		if s.id = 0; retried { // the first refusal may only mean that the broker has evicted the session
			s.conn.Close()
			return refusal
		}
	}
}

func (s *Session) request(wait time.Duration, maxBytes int) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.IsolationLevel = int32(wait.Milliseconds()), 1, int32(maxBytes), 1
	req.Version, req.ReplicaID, req.SessionID, req.SessionEpoch = fetchByName, -1, s.id, s.epoch
	byID := s.withoutID == 0 && s.conn.Version(kmsg.Fetch) >= fetchByID
	if byID {
		req.Version = fetchByID
	}
	if s.id == 0 || byID != s.byID {
		s.byID, req.SessionEpoch = byID, 0
		clear(s.changed)
		for p := range s.positions {
			s.changed[p] = true
		}
	}
	topics := map[string]int{}
	for p := range s.changed { // the random order gives each partition its turn if the broker has no session
		position, wanted := s.positions[p]
		if !wanted {
			if _, replaced := s.named[p.names()[0]]; !replaced { // a broker would apply the removal last
				req.ForgottenTopics = append(req.ForgottenTopics,
					kmsg.FetchRequestForgottenTopic{Topic: p.Topic, TopicID: p.TopicID, Partitions: []int32{p.Number}})
			}
			continue
		}
		if _, listed := topics[p.Topic]; !listed {
			topics[p.Topic] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: p.TopicID})
		}
		q := kmsg.NewFetchRequestTopicPartition()
		q.Partition, q.CurrentLeaderEpoch, q.FetchOffset = p.Number, p.LeaderEpoch, position.Offset
		q.PartitionMaxBytes = int32(min(position.MaxBytes, PartitionBytesMax))
		req.Topics[topics[p.Topic]].Partitions = append(req.Topics[topics[p.Topic]].Partitions, q)
	}
	clear(s.changed)
	return req
}

// send returns the session id of the response, and its error code.
func (s *Session) send(ctx context.Context, req *kmsg.FetchRequest, visit Visit) (id int32, refusal, err error) {
	err = s.conn.conn.Stream(ctx, req, func(body io.Reader) error {
		r := fetchReader{body: body, flexible: req.IsFlexible(), memory: s.conn.cluster.cfg.Memory}
		var code int16
		code, id = r.header()
		refusal = kerr.ErrorForCode(code)
		seen := map[Partition]bool{}
		return r.partitions(ctx, func(name fetchedName, f committed.Fetched, err error) {
			if p, ok := s.named[name]; ok && !seen[p] {
				seen[p] = true
				visit(p, f, err)
			}
		})
	})
	if err == nil {
		s.conn.cluster.contact.Store(new(time.Now()))
	}
	return id, refusal, err
}

// Read fetches one partition without waiting and without a session. The caller owns the batches.
func (c *Conn) Read(ctx context.Context, p Partition, position Position) (fetched committed.Fetched, err error) {
	s := c.NewSession()
	s.Set(p, position)
	req := s.request(0, position.MaxBytes)
	req.SessionEpoch = -1
	failed := errNoResult
	_, refusal, err := s.send(ctx, req, func(_ Partition, f committed.Fetched, err error) {
		f.Batches = slices.Clone(f.Batches)
		fetched, failed = f, err
	})
	if err = errors.Join(err, refusal); err != nil {
		return fetched, err
	}
	return fetched, failed
}
