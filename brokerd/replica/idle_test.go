package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// idle fetches for three times the lag limit, and checks that no fetch reads the partition.
func (s sessionTest) idle() {
	s.t.Helper()
	for range 3 * DefaultLagMax / DefaultFetchWaitMax {
		before := s.p.leader.followers[2].fetched
		if s.fetch(); !s.p.leader.followers[2].fetched.Equal(before) {
			s.t.Fatal("a fetch visited an idle partition")
		}
	}
}

func TestTheFetchesOfASessionCountForItsIdlePartitions(t *testing.T) {
	for name, c := range map[string]struct {
		before func(sessionTest)
		lags   bool
	}{
		"it fetches":            {func(sessionTest) {}, false},
		"it left the session":   {func(s sessionTest) { s.session.Forget(s.p.id) }, false},
		"it stopped fetching":   {func(sessionTest) { time.Sleep(DefaultLagMax) }, true},
		"it fetches for others": {func(s sessionTest) { s.session.Forget(s.p.id); s.idle() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			runSessionTest(t, func(t *testing.T, s sessionTest) {
				s.idle()
				c.before(s)
				s.append(s.p.id)
				if _, lags := s.p.shrink(); lags != c.lags {
					t.Errorf("the leader proposed a smaller ISR: %t, want %t", lags, c.lags)
				}
			})
		})
	}
}

func TestAFollowerThatFetchesButLacksRecordsLags(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		for range DefaultLagMax/time.Second + 1 {
			s.append(s.p.id)
			s.fetch()
			time.Sleep(time.Second)
		}
		if s.p.shrink(); !s.p.leader.isr.pending() {
			t.Error("the leader did not propose a smaller ISR")
		}
	})
}

func TestAnIdleFollowerStillGetsConsumers(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.idle()
		got := s.Fetch(t.Context(), FetchRequest{
			ReplicaID: ConsumerReplicaID, Near: func(int32) bool { return true },
			Partitions: []FetchPartition{{ID: s.p.id, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}},
		})
		if got[0].Redirect == nil {
			t.Errorf("got %+v, want a redirect", got[0])
		}
	})
}

func TestAPartitionStaysActiveUntilTheBrokerEpochOfItsFollowerIsRecorded(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.session.Update([]FetchPartition{s.session.entries[s.p.id].position})
		s.session.Fetch(t.Context(), FetchRequest{ReplicaID: 2, ReplicaEpoch: s.img.NextOffset()})
		if len(s.session.active) != 1 {
			t.Error("the leader would never record the new broker epoch")
		}
	})
}

func TestTheHighWatermarkStopsWaitingForAFollowerOutsideTheISRWithoutAFetch(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		s.reassign(s.p.id, []int32{1, 2, 3}, 1)
		s.fetchAs2(s.p.id, 0, 0, 0)
		s.p.proposalRejected(s.p.leader.pendingProposal())
		if s.append(s.p.id); s.high() != 0 {
			t.Fatal("the high watermark did not wait for a follower that was caught up")
		}
		if time.Sleep(2 * DefaultLagMax); s.high() != 3 {
			t.Errorf("the high watermark is %d, want 3", s.high())
		}
	})
}

func (s sessionTest) high() int64 {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	return s.p.highWatermark()
}

func TestAFetcherLearnsOfEachChangeThatNoFetchHasCaused(t *testing.T) {
	config := func(key, value string) func(sessionTest) {
		return func(s sessionTest) {
			s.write(&metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
				ResourceType: fsm.TopicResource("").Type, ResourceName: s.p.topic, Key: key, Value: &value,
			}}})
		}
	}
	for name, c := range map[string]struct {
		change func(sessionTest)
		want   string
	}{
		"nothing": {func(sessionTest) {}, "0 positions, 0 forgotten, 0 leaving"},
		"retention": {func(s sessionTest) {
			_ = s.p.retain(time.Now().AddDate(1, 0, 0), true) // the result shows an error
		}, "1 positions, 0 forgotten, 0 leaving"},
		"damage": {func(s sessionTest) {
			s.p.mu.Lock()
			defer s.p.mu.Unlock()
			_ = s.p.readFailed(0, partlog.ErrCorruptBatch) // it returns its argument
		}, "1 positions, 0 forgotten, 0 leaving"},
		"failure": {func(s sessionTest) { _ = s.p.rejectRole(errors.New("failed")) }, "0 positions, 1 forgotten, 0 leaving"},
		"durable": {config("flush.messages", "1"), "0 positions, 1 forgotten, 1 leaving"},
	} {
		t.Run(name, func(t *testing.T) {
			runSessionTest(t, func(t *testing.T, s sessionTest) {
				s.append(s.p.id)
				s.fetch(3)
				s.fetchers.cfg.brokerEpoch = func() int64 { return noEpoch } // the fetcher builds no round by itself
				s.reassign(s.p.id, []int32{1, 2}, 2, 1)
				f := s.fetchers.bySource[source{leader: 2}]
				f.nextRound(time.Now())
				f.session.id = 1
				c.change(s)
				r := f.nextRound(time.Now())
				if got := fmt.Sprintf("%d positions, %d forgotten, %d leaving",
					len(r.items), len(r.forgotten), len(r.leaving)); got != c.want {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		})
	}
}
