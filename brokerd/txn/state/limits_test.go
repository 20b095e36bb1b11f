package state

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// complete lets all writes and jobs succeed, and returns the number of writes and the responses.
func complete(s *Transactions, now time.Time, e machine.Effects) (writes int, replies []machine.Reply) {
	writes, replies = len(e.Writes), e.Replies
	follow := func(next machine.Effects) {
		n, more := complete(s, now, next)
		writes, replies = writes+n, append(replies, more...)
	}
	for _, w := range e.Writes {
		follow(s.CompleteWrite(now, w, machine.Outcome{InLog: true}))
	}
	for _, j := range e.Jobs {
		follow(s.CompleteJob(now, j))
	}
	return writes, replies
}

// loaded returns a machine with idle ids, each of producer 1 with epoch 0.
func loaded(tb testing.TB, b Budget, img *fsm.Image, ids ...string) *Transactions {
	s := New(testConfig(b, 1, newSenders()))
	for _, id := range ids {
		if err := s.Load(machine.Stored{Record: idleRecord(id, producer{1, 0}, testStart)}); err != nil {
			tb.Fatal(err)
		}
	}
	s.Loaded(testStart, img)
	return s
}

func numberedIDs(n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("flink-job-exactly-once-sink-%020d", i)
	}
	return ids
}

func heapBytes() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// A million ids of 48 characters in 50 partitions must fit into 200 MB, and the budget must count all of it. Each id
// has had a transaction. Under -short the test has 5 of the partitions.
func TestIdleIDIsSmall(t *testing.T) {
	machines, ids, img := make([]*Transactions, 50), numberedIDs(20_000), testImage(t)
	if testing.Short() {
		machines = machines[:5]
	}
	topic, _ := img.TopicByName("a")
	p, _ := partitionOf(topic, 0)
	var budget testBudget
	before := heapBytes()
	for i := range machines {
		s := loaded(t, &budget, img, ids...)
		for _, id := range ids[:2000] {
			complete(s, testStart, s.Handle(testStart, &machine.Call{Request: verifyRequest(id, producer{1, 0}, true, p)}))
			complete(s, testStart, s.Handle(testStart, &machine.Call{Request: endRequest(id, producer{1, 0}, true, true)}))
		}
		complete(s, testStart, s.Tick(testStart.Add(completeDelay)))
		machines[i] = s
	}
	n := len(machines) * len(ids)
	used := (heapBytes() - before) / n
	t.Logf("each of %d ids has %d bytes, and is charged %d", n, used, budget.used[IDs]/n)
	if used > 200 || used > budget.used[IDs]/n || budget.used[Work] != 0 {
		t.Errorf("an id has %d bytes; the budget has %v bytes for %d ids", used, budget.used, n)
	}
	runtime.KeepAlive(machines)
	runtime.KeepAlive(ids)
}

func TestIDsExpireAFewAtATime(t *testing.T) {
	s := loaded(t, &testBudget{}, testImage(t), numberedIDs(2*expiringMax+1)...)
	now := s.Next()
	for _, want := range []int{expiringMax, expiringMax, 1} {
		e := s.Tick(now)
		if len(e.Writes) != want || !s.Next().IsZero() {
			t.Fatalf("%d tombstones are in flight, want %d; the next tick is at %s", len(e.Writes), want, s.Next())
		}
		complete(s, now, e)
	}
	if ids, _ := s.Size(); ids != 0 {
		t.Errorf("%d ids are left", ids)
	}
}

func TestWaitingCallsAreLimited(t *testing.T) {
	s := loaded(t, &testBudget{}, testImage(t), "t")
	for i := range 1 + waitersMax + 1 {
		replies := s.Handle(testStart, &machine.Call{Request: initRequest("t", noProducer)}).Replies
		if refused := len(replies) > 0; refused != (i > waitersMax) {
			t.Fatalf("call %d has the responses %v", i, replies)
		}
	}
}

func TestLongIDIsRefused(t *testing.T) {
	s := loaded(t, &testBudget{}, testImage(t))
	for length, want := range map[int]int16{idLengthMax: 0, idLengthMax + 1: kerr.InvalidRequest.Code} {
		_, replies := complete(s, testStart,
			s.Handle(testStart, &machine.Call{Request: initRequest(strings.Repeat("x", length), noProducer)}))
		if code := replies[0].Response.(*kmsg.InitProducerIDResponse).ErrorCode; code != want {
			t.Errorf("an id of %d bytes gets %s", length, codeName(code))
		}
	}
}

// A transaction that has reached the limit can still end, because its Prepare record fits too.
func TestRecordIsLimited(t *testing.T) {
	img := testImage(t)
	var partitions []partition
	for i := range 3800 {
		name := fmt.Sprintf("%0249d", i)
		img = withTopic(t, img, name, 1)
		topic, _ := img.TopicByName(name)
		p, _ := partitionOf(topic, 0)
		partitions = append(partitions, p)
	}
	s, p := loaded(t, &testBudget{}, img, "t"), producer{1, 0}
	add := func(list []partition) *kerr.Error {
		_, replies := complete(s, testStart,
			s.Handle(testStart, &machine.Call{Request: verifyRequest("t", p, true, list...)}))
		return replies[0].Response.(*VerifyResponse).Refusal
	}
	first, second := add(partitions[:3670]), add(partitions[3670:])
	if first != nil || second != kerr.TransactionAbortable {
		t.Errorf("the additions get %v and %v", first, second)
	}
	r := s.Handle(testStart, &machine.Call{Request: endRequest("t", p, false, true)}).Writes[0].Records[0]
	if size := len(r.Key) + len(r.Value); size > recordBytesMax || size < recordBytesMax*9/10 {
		t.Errorf("the Prepare record has %d bytes, want nearly %d", size, recordBytesMax)
	}
}

// BenchmarkTransaction measures a TV2 transaction with one partition.
func BenchmarkTransaction(b *testing.B) {
	img := testImage(b)
	topic, _ := img.TopicByName("a")
	partition, _ := partitionOf(topic, 0)
	s, p, writes := loaded(b, &testBudget{}, img, "t"), producer{1, 0}, 0
	b.ReportAllocs()
	for b.Loop() {
		first, _ := complete(s, testStart,
			s.Handle(testStart, &machine.Call{Request: verifyRequest("t", p, true, partition)}))
		second, replies := complete(s, testStart, s.Handle(testStart, &machine.Call{Request: endRequest("t", p, true, true)}))
		resp := replies[0].Response.(*kmsg.EndTxnResponse)
		p, writes = producer{resp.ProducerID, resp.ProducerEpoch}, writes+first+second
	}
	b.ReportMetric(float64(writes)/float64(b.N), "writes/op")
}

// Every addition of a client is a write. One that always waits behind the previous must not keep a transaction open.
func TestRepeatedAdditionsDoNotDelayTheTimeout(t *testing.T) {
	img := testImage(t)
	topic, _ := img.TopicByName("a")
	p, _ := partitionOf(topic, 0)
	s, now := loaded(t, &testBudget{}, img, "t"), testStart
	add := func() machine.Effects {
		return s.Handle(now, &machine.Call{Request: addRequest("t", producer{1, 0}, p)})
	}
	for write := add().Writes[0]; s.entries["t"].phase != prepareAbort; {
		if now = now.Add(100 * time.Millisecond); now.Sub(testStart) > time.Hour {
			t.Fatalf("after an hour, a transaction with a timeout of a minute is %v", s.entries["t"].phase)
		}
		s.Tick(now)
		add()
		if e := s.CompleteWrite(now, write, machine.Outcome{InLog: true}); len(e.Writes) > 0 {
			write = e.Writes[0]
		}
	}
	if open := now.Sub(testStart); open < time.Minute || open > time.Minute+time.Second {
		t.Fatalf("the transaction was aborted after %s", open)
	}
}
