package partlog_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// leaderOf sends the requests of producer 1 to a log. Each method checks the error.
type leaderOf struct {
	*txnLog
	leaderEpoch int32
}

func (x *leaderOf) want(got, want error) {
	x.t.Helper()
	if !errors.Is(got, want) {
		x.t.Fatalf("got error %v, want %v", got, want)
	}
}

func tv1(epoch int16, sequence int32) partlog.TxnWrite {
	return partlog.TxnWrite{ProducerID: 1, ProducerEpoch: epoch, BaseSequence: sequence}
}

func tv2(epoch int16, sequence int32) partlog.TxnWrite {
	return partlog.TxnWrite{ProducerID: 1, ProducerEpoch: epoch, BaseSequence: sequence, TV2: true}
}

func (x *leaderOf) begin(w partlog.TxnWrite) partlog.Verification {
	x.t.Helper()
	v, err := x.l.BeginVerification(w)
	x.must(err)
	return v
}

func (x *leaderOf) append(w partlog.TxnWrite, v partlog.Verification, want error) partlog.AppendInfo {
	x.t.Helper()
	o := partlog.AppendOptions{Verification: v}
	if w.BaseSequence == recordbatch.NoSequence {
		o.Origin = partlog.OriginCoordinator
	}
	end := x.l.EndOffset()
	info, err := x.l.Append(txnBatch(x.t, w, [2]string{"k", "v"}), x.leaderEpoch, o)
	x.want(err, want)
	if wrote := x.l.EndOffset() > end; wrote != (err == nil && !info.Duplicate) {
		x.t.Fatalf("wrote a batch: %t; the result is %+v, %v", wrote, info, err)
	}
	return info
}

// produce verifies with coordinator epoch 5 and appends.
func (x *leaderOf) produce(w partlog.TxnWrite, want error) partlog.AppendInfo {
	x.t.Helper()
	return x.append(w, x.begin(w).Confirmed(5), want)
}

func (x *leaderOf) mark(epoch int16, coordinatorEpoch int32, from partlog.MarkerSource, want error) partlog.AppendInfo {
	x.t.Helper()
	info, err := x.l.AppendMarker(recordbatch.Marker{
		ProducerID: 1, ProducerEpoch: epoch, CoordinatorEpoch: coordinatorEpoch,
	}, x.leaderEpoch, from)
	x.want(err, want)
	return info
}

// idempotent appends a batch outside any transaction.
func (x *leaderOf) idempotent(id int64, epoch int16, sequence int32) error {
	_, err := x.l.Append(batchOf(x.t, 1, 1, 0, &recordbatch.Producer{ID: id, Epoch: epoch, BaseSequence: sequence}),
		0, partlog.AppendOptions{})
	return err
}

func (x *leaderOf) elect() {
	x.leaderEpoch++
	x.must(x.l.AssignEpoch(x.leaderEpoch, x.l.EndOffset()))
}

// wantOpen checks the first offset of the open transaction, which is -1 if none is open.
func (x *leaderOf) wantOpen(first int64) {
	x.t.Helper()
	if got := x.producer(1).TxnFirstOffset; got != first {
		x.t.Fatalf("the open transaction begins at %d, want %d", got, first)
	}
}

func (x *leaderOf) wantTrue(ok bool, info any) {
	x.t.Helper()
	if !ok {
		x.t.Fatalf("unexpected result %+v", info)
	}
}

func prepared(offset int64) partlog.MarkerSource { return partlog.MarkerSource{PrepareOffset: offset} }

func preparedTV2(offset int64) partlog.MarkerSource {
	return partlog.MarkerSource{PrepareOffset: offset, TV2: true}
}

var operator = partlog.MarkerSource{Operator: true}

func runAsLeader(t *testing.T, cases map[string]func(*leaderOf)) {
	for name, run := range cases {
		t.Run(name, func(t *testing.T) { run(&leaderOf{txnLog: newTxnLog(t)}) })
	}
}

func TestOnlyAVerifiedBatchOpensATransaction(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"the entry alone proves nothing": func(x *leaderOf) {
			v := x.begin(tv1(0, 0))
			x.wantTrue(v.Needed(), v)
			x.append(tv1(0, 0), v, partlog.ErrUnverified)
			x.append(tv1(0, 0), partlog.Verification{}.Confirmed(5), partlog.ErrUnverified)
			x.append(tv1(1, 0), v.Confirmed(5), partlog.ErrUnverified)
			x.append(tv1(0, 0), v.Confirmed(5), nil)
			x.wantOpen(0)
		},
		"offsets have no sequence": func(x *leaderOf) {
			x.append(tv2(0, recordbatch.NoSequence), partlog.Verification{}, partlog.ErrUnverified)
			x.produce(tv2(0, recordbatch.NoSequence), nil)
			x.wantTrue(!x.produce(tv2(0, recordbatch.NoSequence), nil).Duplicate, "a duplicate")
			x.wantOpen(0)
		},
		"later batches need no verification until the marker": func(x *leaderOf) {
			x.produce(tv1(0, 0), nil)
			v := x.begin(tv1(0, 1))
			x.wantTrue(!v.Needed(), v)
			x.append(tv1(0, 1), v, nil)
			x.mark(0, 5, prepared(1), nil)
			x.append(tv1(0, 2), v, partlog.ErrUnverified)
		},
	})
}

func TestAVerificationEndsWithItsEntry(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"a marker ends a verification, even if a new one has begun": func(x *leaderOf) {
			late := x.begin(tv1(0, 0)).Confirmed(5)
			x.mark(0, 5, prepared(1), nil)
			x.begin(tv1(0, 0))
			x.append(tv1(0, 0), late, partlog.ErrUnverified)
		},
		"a TV2 marker of the same epoch ends the previous transaction": func(x *leaderOf) {
			x.produce(tv2(0, 0), nil)
			next := x.begin(tv2(1, 0)).Confirmed(5)
			x.mark(1, 5, preparedTV2(1), nil)
			x.wantTrue(!x.append(tv2(1, 0), next, nil).LostMarker, "a lost marker")
			x.wantOpen(2)
		},
		"a new leader epoch ends a verification": func(x *leaderOf) {
			v := x.begin(tv1(0, 0)).Confirmed(5)
			x.elect()
			x.append(tv1(0, 0), v, partlog.ErrUnverified)
		},
		"a verification expires": func(x *leaderOf) {
			v := x.begin(tv1(0, 0)).Confirmed(5)
			x.now = x.now.Add(time.Hour)
			x.retain()
			x.append(tv1(0, 0), v, partlog.ErrUnverified)
		},
		"verifications are limited": func(x *leaderOf) {
			x.opts.MaxProducers = 4
			x.kill()
			v := x.begin(tv1(0, 0)).Confirmed(5)
			for id := range int64(4) {
				x.begin(partlog.TxnWrite{ProducerID: 10 + id})
			}
			x.append(tv1(0, 0), v, partlog.ErrUnverified)
			x.produce(tv1(0, 0), nil)
		},
	})
}

func TestAVerificationBelongsToItsEpochs(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"a fenced producer does not disturb its successor": func(x *leaderOf) {
			v := x.begin(tv1(1, 7)).Confirmed(5)
			x.append(tv1(0, 0), x.begin(tv1(0, 0)), partlog.ErrUnverified)
			x.append(tv1(1, 7), v, nil)
		},
		"a forged epoch blocks no earlier or later verification": func(x *leaderOf) {
			offsets, forged := tv1(0, recordbatch.NoSequence), tv1(math.MaxInt16, recordbatch.NoSequence)
			earlier := x.begin(offsets).Confirmed(5)
			x.begin(forged)
			x.append(offsets, earlier, nil)
			x.mark(0, 5, prepared(1), nil)
			x.begin(forged)
			x.produce(offsets, nil)
		},
		"a higher epoch does not save a verification from its marker": func(x *leaderOf) {
			late := x.begin(tv2(0, 0)).Confirmed(5)
			x.begin(tv2(1, 0))
			x.mark(1, 5, preparedTV2(1), nil)
			x.append(tv2(0, 0), late, partlog.ErrInvalidProducerEpoch)
			late = x.begin(tv1(1, 0)).Confirmed(5)
			x.begin(tv1(2, 0))
			x.mark(1, 5, prepared(2), nil)
			x.append(tv1(1, 0), late, partlog.ErrUnverified)
		},
		"a deposed coordinator verifies nothing": func(x *leaderOf) {
			x.mark(0, 6, prepared(1), nil)
			x.produce(tv1(0, 0), partlog.ErrStaleVerification)
			x.append(tv1(0, 0), x.begin(tv1(0, 0)).Confirmed(6), nil)
		},
	})
}

func TestTheLeaderChecksATransactionalProducer(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"a marker fences the lower epoch": func(x *leaderOf) {
			v := x.begin(tv2(0, 0)).Confirmed(5)
			x.mark(1, 5, preparedTV2(1), nil)
			x.append(tv2(0, 0), v, partlog.ErrInvalidProducerEpoch)
			_, err := x.l.BeginVerification(tv2(0, 0))
			x.want(err, partlog.ErrInvalidProducerEpoch)
		},
		"a duplicate opens nothing, and does not block the next batch": func(x *leaderOf) {
			x.produce(tv1(0, 0), nil)
			x.mark(0, 5, prepared(1), nil)
			info := x.produce(tv1(0, 0), nil)
			x.wantTrue(info.Duplicate && info.BaseOffset == 0, info)
			x.wantOpen(-1)
			x.produce(tv1(0, 2), partlog.ErrOutOfOrderSequence)
			x.produce(tv1(0, 1), nil)
		},
		"no plain batch inside a transaction": func(x *leaderOf) {
			x.produce(tv1(0, 0), nil)
			x.want(x.idempotent(1, 0, 1), partlog.ErrInvalidTxnState)
			x.want(x.idempotent(1, 1, 0), partlog.ErrInvalidTxnState)
			x.mark(0, 5, prepared(1), nil)
			x.want(x.idempotent(1, 0, 1), nil)
		},
		"the next marker also ends a transaction that lost its own": func(x *leaderOf) {
			x.produce(tv1(0, 0), nil)
			x.append(tv1(1, 0), partlog.Verification{}, partlog.ErrUnverified)
			x.wantTrue(x.produce(tv1(1, 0), nil).LostMarker && !x.produce(tv1(1, 1), nil).LostMarker, "not reported once")
			x.wantOpen(0)
			x.mark(1, 5, prepared(1), nil)
			x.wantCommitted("")
		},
		"an unknown TV2 producer starts at 0": func(x *leaderOf) {
			x.produce(tv2(3, 7), partlog.ErrOutOfOrderSequence)
			x.produce(tv2(3, 0), nil)
		},
		"an unknown TV1 producer does not overtake a refused batch": func(x *leaderOf) {
			x.begin(tv1(3, 7))
			x.produce(tv1(3, 8), partlog.ErrOutOfOrderSequence)
			x.produce(tv1(3, 7), nil)
			x.produce(tv1(3, 8), nil)
		},
		"only AppendMarker writes a control batch": func(x *leaderOf) {
			_, err := x.l.Append(recordbatch.Marker{ProducerID: 1}.Batch(0),
				0, partlog.AppendOptions{Origin: partlog.OriginCoordinator})
			x.want(err, partlog.ErrCorruptBatch)
		},
	})
}

func TestAnOpenTransactionKeepsItsProducer(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"an open transaction is never evicted": func(x *leaderOf) {
			x.opts.MaxProducers = 2
			x.kill()
			x.write(1, "a")
			x.now = x.now.Add(time.Minute)
			x.want(errors.Join(x.idempotent(8, 0, 0), x.idempotent(9, 0, 0)), nil)
			x.write(2, "b")
			x.want(x.tryWrite(3, "c"), partlog.ErrTooManyTransactions)
			x.end(4, abort)
			x.wantOpen(0)
			x.end(2, abort)
			x.write(3, "c")
			x.must(x.l.Close())
			x.opts.MaxProducers = 1
			x.kill()
			count, _ := x.l.OpenTransactions()
			x.wantTrue(count == 2, count)
		},
		"an open transaction never expires, and a marker counts as activity": func(x *leaderOf) {
			x.write(1, "a")
			x.now = x.now.Add(48 * time.Hour)
			x.retain()
			x.wantOpen(0)
			x.end(1, commit)
			x.retain()
			x.wantTrue(x.producer(1).ID == 1, "expired")
			x.now = x.now.Add(48 * time.Hour)
			x.wantTrue(x.producer(1).ID == -1, "not expired")
		},
	})
}

// I28: a late or repeated marker never ends a later transaction.
func TestAMarkerEndsOnlyItsOwnTransaction(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"a late TV1 marker is a repeat": func(x *leaderOf) {
			x.produce(tv1(0, 0), nil)
			x.mark(0, 5, prepared(10), nil)
			x.produce(tv1(0, 1), nil)
			for _, offset := range []int64{10, 9} {
				info := x.mark(0, 5, prepared(offset), nil)
				x.wantTrue(info.Duplicate && info.LastOffset == 1 && x.l.EndOffset() == 3, info)
			}
			x.wantOpen(2)
			x.mark(0, 5, prepared(11), nil)
			x.wantOpen(-1)
		},
		"a new leader epoch writes a marker again": func(x *leaderOf) {
			x.mark(0, 5, prepared(10), nil)
			x.elect()
			x.wantTrue(!x.mark(0, 5, prepared(10), nil).Duplicate, "a repeat")
		},
		"a new coordinator writes a marker again, and fences the old one": func(x *leaderOf) {
			x.mark(0, 5, prepared(10), nil)
			x.wantTrue(!x.mark(0, 6, prepared(10), nil).Duplicate, "a repeat")
			x.mark(0, 5, prepared(11), partlog.ErrCoordinatorFenced)
			x.kill()
			x.mark(0, 5, prepared(11), partlog.ErrCoordinatorFenced)
			x.must(x.l.Close())
			x.kill()
			x.mark(0, 5, prepared(11), partlog.ErrCoordinatorFenced)
		},
		"a lower producer epoch": func(x *leaderOf) {
			x.mark(-1, 5, prepared(10), partlog.ErrInvalidProducerEpoch)
			x.produce(tv1(1, 0), nil)
			x.mark(0, 5, prepared(10), partlog.ErrInvalidProducerEpoch)
		},
		"a TV2 marker with the epoch of the open transaction": func(x *leaderOf) {
			x.mark(1, 5, preparedTV2(10), nil)
			x.mark(1, 6, preparedTV2(10), nil)
			x.append(tv2(1, 0), x.begin(tv2(1, 0)).Confirmed(6), nil)
			x.elect()
			x.mark(1, 6, preparedTV2(10), partlog.ErrInvalidProducerEpoch)
			x.wantOpen(2)
		},
	})
}

func TestAnOperatorEndsAnOpenTransaction(t *testing.T) {
	runAsLeader(t, map[string]func(*leaderOf){
		"an operator needs the open transaction and its epoch": func(x *leaderOf) {
			x.mark(1, 5, operator, partlog.ErrInvalidTxnState)
			x.produce(tv1(1, 0), nil)
			x.mark(0, 5, operator, partlog.ErrInvalidProducerEpoch)
			x.mark(2, 5, operator, partlog.ErrInvalidProducerEpoch)
			x.mark(1, 5, operator, nil)
			x.mark(1, 5, operator, partlog.ErrInvalidTxnState)
		},
		"an operator neither fences the coordinator nor hides its repeats": func(x *leaderOf) {
			x.mark(0, 5, prepared(10), nil)
			x.produce(tv1(0, 0), nil)
			x.mark(0, 99, operator, nil)
			x.wantTrue(x.producer(1).CoordinatorEpoch == 5, x.producer(1))
			x.produce(tv1(0, 1), nil)
			x.wantTrue(x.mark(0, 5, prepared(10), nil).Duplicate, "no repeat")
			x.wantOpen(3)
		},
	})
}
