package replica

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// fakeController returns scripted responses and records the requests.
type fakeController struct {
	requests []*controllerv1.AlterPartitionsRequest
	respond  func(n int, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error)
}

func (a *fakeController) alter(
	_ context.Context, req *controllerv1.AlterPartitionsRequest,
) (*controllerv1.AlterPartitionsResponse, error) {
	a.requests = append(a.requests, req)
	return a.respond(len(a.requests), req)
}

func rejecting(code controllerv1.ErrorCode) *controllerv1.AlterPartitionsResponse {
	return &controllerv1.AlterPartitionsResponse{
		Partitions: []*controllerv1.AlterPartitionResult{{Error: &controllerv1.Error{Code: code, Message: "no"}}},
	}
}

func accepting(req *controllerv1.AlterPartitionsRequest) *controllerv1.AlterPartitionsResponse {
	var out controllerv1.AlterPartitionsResponse
	for _, p := range req.GetPartitions() {
		r := &controllerv1.AlterPartitionResult{LeaderEpoch: p.GetLeaderEpoch(), PartitionEpoch: p.GetPartitionEpoch() + 1}
		for _, m := range p.GetNewIsr() {
			r.Isr = append(r.Isr, m.GetBrokerId())
		}
		out.Partitions = append(out.Partitions, r)
	}
	return &out
}

// propose makes broker 2 catch up, and then lets the proposer run for a minute of virtual time.
func propose(t *testing.T, c *fakeController) *testReplica {
	t.Helper()
	m, err := Open(Config{
		NodeID: 1, Directories: []Directory{{ID: fsm.UUID{15: 109}, Path: t.TempDir()}},
		BrokerEpoch: func() int64 { return 11 }, Alter: c.alter,
	})
	if err != nil {
		t.Fatal(err)
	}
	b := newTestReplica(t)
	b.lead(5, 1)
	f := FetchPartition{ID: testPartition, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20}
	_, w := b.read(f, reader{replicaID: 2, replicaEpoch: 12, firstPass: true}, readLimit{bytes: 1 << 20})
	if w == nil {
		t.Fatal("no proposal")
	}
	m.proposer.propose(b.Partition, *w)
	time.Sleep(time.Minute)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *testReplica) isr() (committed []int32, pending bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.leader.isr.committed, b.leader.isr.pending()
}

func TestAnAcceptedProposalChangesTheISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeController{respond: func(_ int, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
			return accepting(req), nil
		}}
		b := propose(t, c)
		if isr, pending := b.isr(); pending || !slices.Equal(isr, []int32{1, 2}) {
			t.Fatalf("ISR %v, pending %v", isr, pending)
		}
		if len(c.requests) != 1 {
			t.Fatalf("asked %d times", len(c.requests))
		}
		got := c.requests[0].GetPartitions()[0].GetNewIsr()
		if got[0].GetBrokerEpoch() != 11 || got[1].GetBrokerEpoch() != 12 {
			t.Fatalf("members %v: want the broker epochs of the leader and of the fetch", got)
		}
	})
}

func TestAnUndecidedProposalIsRetriedAndStaysPending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeController{respond: func(n int, req *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
			switch n {
			case 1:
				return nil, errors.New("connection reset")
			case 2:
				return rejecting(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER), nil
			case 3:
				return &controllerv1.AlterPartitionsResponse{}, nil
			default:
				return accepting(req), nil
			}
		}}
		b := propose(t, c)
		if isr, pending := b.isr(); pending || len(isr) != 2 || len(c.requests) != 4 {
			t.Fatalf("ISR %v, pending %v, asked %d times", isr, pending, len(c.requests))
		}
	})
}

func TestAnIneligibleReplicaIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeController{respond: func(int, *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
			return rejecting(controllerv1.ErrorCode_ERROR_CODE_INELIGIBLE_REPLICA), nil
		}}
		b := propose(t, c)
		if isr, pending := b.isr(); pending || len(isr) != 1 || len(c.requests) != 1 {
			t.Fatalf("ISR %v, pending %v, asked %d times", isr, pending, len(c.requests))
		}
	})
}

func TestARefusalThatMeansOldMetadataWaitsForTheMetadata(t *testing.T) {
	for _, code := range []controllerv1.ErrorCode{
		controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, controllerv1.ErrorCode_ERROR_CODE_FENCED_LEADER_EPOCH,
		controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
		controllerv1.ErrorCode_ERROR_CODE_NEW_LEADER_ELECTED,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &fakeController{respond: func(int, *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
				return rejecting(code), nil
			}}
			b := propose(t, c)
			if _, pending := b.isr(); !pending || len(c.requests) != 1 {
				t.Fatalf("%s: pending %v, asked %d times", code, pending, len(c.requests))
			}
			b.updateRegistration(b.registration(1, 5, 1, 3))
			if isr, pending := b.isr(); pending || !slices.Equal(isr, []int32{1, 3}) {
				t.Fatalf("%s: newer metadata left ISR %v, pending %v", code, isr, pending)
			}
		})
	}
}

// After a rejection, the next fetch can propose again with the same epochs.
func TestAProposalRightAfterARejectionStaysQueued(t *testing.T) {
	o, b := newProposer(controllerLink{}, nil, nil, hclog.NewNullLogger()), newTestReplica(t)
	b.lead(5, 1)
	q := queuedProposal{b.Partition, isrProposal{leaderEpoch: 5}}
	newView := b.newView
	b.newView = func(s topicconfig.Settings) view { // called once the partition has discarded the proposal
		o.propose(q.p, q.proposal)
		return newView(s)
	}
	o.handle(q, rejecting(controllerv1.ErrorCode_ERROR_CODE_INELIGIBLE_REPLICA).GetPartitions()[0], 0)
	if len(o.queue) != 1 {
		t.Fatal("the new proposal was dropped")
	}
}

func TestALateProposalDoesNotReplaceANewerOne(t *testing.T) {
	o, p := newProposer(controllerLink{}, nil, nil, nil), newTestReplica(t).Partition
	o.propose(p, isrProposal{partitionEpoch: 6})
	o.propose(p, isrProposal{partitionEpoch: 5})
	if got := o.queue[p.id].proposal.partitionEpoch; got != 6 {
		t.Fatalf("the queued proposal has partition epoch %d, want 6", got)
	}
}
