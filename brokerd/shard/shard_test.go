package shard

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// counter is a machine that writes one record for each request, and responds with the number of records.
// The tests of package group cover failed writes, batching and timers with a real machine.
type counter struct {
	machine.Machine // for the methods that the test does not reach
	records         int
	waiting         *machine.Call
}

func (c *counter) Load(machine.Stored) error                        { c.records++; return nil }
func (c *counter) Loaded(time.Time, *fsm.Image) (e machine.Effects) { return e }
func (c *counter) Next() time.Time                                  { return time.Now().Add(time.Hour) }
func (c *counter) Size() (keys, items int)                          { return 1, c.records }
func (c *counter) Release()                                         {}

func (c *counter) Handle(_ time.Time, call *machine.Call) machine.Effects {
	c.waiting = call
	return machine.Effects{Writes: []*machine.Write{{Records: []machine.Record{{Key: []byte("k")}}}}}
}

func (c *counter) CompleteWrite(_ time.Time, _ *machine.Write, o machine.Outcome) machine.Effects {
	if o.InLog {
		c.records++
	}
	return machine.Effects{
		Replies: []machine.Reply{{To: c.waiting, Response: &kmsg.InitProducerIDResponse{ProducerID: int64(c.records)}}},
	}
}

// shortLog is a partition with one record in each batch. It replicates at once.
type shortLog struct {
	Replicas
	batches [][]byte
}

func (l *shortLog) Append(_ fsm.PartitionID, records []byte, _ replica.AppendOptions) (replica.Appended, error) {
	offset := int64(len(l.batches))
	binary.BigEndian.PutUint64(records, uint64(offset))
	l.batches = append(l.batches, records)
	return replica.Appended{BaseOffset: offset, LastOffset: offset}, nil
}

func (*shortLog) AwaitReplicated(context.Context, []replica.Appended) []error { return []error{nil} }

func (l *shortLog) Fetch(_ context.Context, req replica.FetchRequest) []replica.FetchResult {
	return []replica.FetchResult{{Records: slices.Concat(l.batches[req.Partitions[0].Offset:]...)}}
}

func (l *shortLog) ListOffset(_ fsm.PartitionID, q replica.ListOffsetQuery) (replica.ListOffsetResult, error) {
	if q.Timestamp == replica.TimestampEarliest {
		return replica.ListOffsetResult{}, nil
	}
	return replica.ListOffsetResult{Offset: int64(len(l.batches))}, nil
}

func TestAnyMachineKeepsItsStateAcrossLeaderEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := NewSet(Config{
			Topic: "counters", Replicas: &shortLog{}, Logger: hclog.NewNullLogger(),
			PartitionOf: func(key string, partitions int32) int32 { return int32(len(key)) % partitions },
			NewMachine:  func(fsm.PartitionID, int32) machine.Machine { return &counter{} },
			Refuse: func(_ kmsg.Request, err *kerr.Error) kmsg.Response {
				return &kmsg.InitProducerIDResponse{ErrorCode: err.Code}
			},
			WhileLoading: func(req kmsg.Request) kmsg.Response { return req.ResponseKind() },
		})
		defer set.Close()
		for epoch := int32(1); epoch <= 3; epoch++ {
			set.Lead(fsm.UUID{1}, 2, map[int32]int32{1: epoch})
			synctest.Wait()
			if set.Find("even") != nil {
				t.Fatal("found a shard for a partition that another broker leads")
			}
			resp := set.Find("odd").Submit(t.Context(),
				machine.Call{Request: &kmsg.InitProducerIDRequest{}}).(*kmsg.InitProducerIDResponse)
			if resp.ErrorCode != 0 || resp.ProducerID != int64(epoch) {
				t.Fatalf("leader epoch %d: error code %d and %d records, want 0 and %[1]d", epoch, resp.ErrorCode, resp.ProducerID)
			}
		}
	})
}
