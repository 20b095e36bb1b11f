package state

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

func (p producer) String() string { return fmt.Sprintf("%d/%d", p.id, p.epoch) }

func codeName(code int16) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message
}

func (w *world) partitionName(id fsm.PartitionID) string {
	return fmt.Sprintf("%s-%d", w.names[id.Topic], id.Partition)
}

func (w *world) renderRecord(r machine.Record) string {
	id, keyErr := decodeKey(r.Key)
	st, err := decodeValue(r.Value)
	if err = errors.Join(keyErr, err); err != nil {
		w.t.Fatal(err)
	}
	if r.Value == nil {
		return id + " tombstone"
	}
	text := fmt.Sprintf("%s %s %s", id, st.phase, st.current())
	if st.retry() != noProducer {
		text += fmt.Sprint(" retry=", st.retry())
	}
	if st.epoch > lastEpoch {
		text += fmt.Sprint(" next=", st.nextID)
	}
	if st.timeoutMs != 60_000 {
		text += fmt.Sprint(" timeout=", st.timeoutMs)
	}
	for _, p := range st.partitions {
		text += " " + w.partitionName(p.id)
	}
	return text
}

func (w *world) renderMarkers(job *MarkersJob) string {
	text := fmt.Sprintf("markers: %s %s %s coordinator=%d prepare=%d",
		map[bool]string{true: "commit", false: "abort"}[job.Commit],
		producer{job.ProducerID, job.ProducerEpoch},
		map[bool]string{true: "TV2", false: "TV1"}[job.TV2], job.CoordinatorEpoch, job.PrepareOffset)
	for _, id := range job.Partitions {
		text += " " + w.partitionName(id)
	}
	if job.TimedOut {
		text += " (timed out)"
	}
	return text
}

func (w *world) renderResponse(r machine.Reply) string {
	var parts []string
	switch resp := r.Response.(type) {
	case nil:
		return "connection closed"
	case *kmsg.InitProducerIDResponse:
		return withProducer(resp.ErrorCode, producer{resp.ProducerID, resp.ProducerEpoch})
	case *kmsg.EndTxnResponse:
		if resp.Version < 5 {
			return codeName(resp.ErrorCode)
		}
		return withProducer(resp.ErrorCode, producer{resp.ProducerID, resp.ProducerEpoch})
	case *kmsg.AddOffsetsToTxnResponse:
		return codeName(resp.ErrorCode)
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range resp.Topics {
			parts = append(parts,
				fmt.Sprintf("%s-%d %s", t.Topic, t.Partitions[0].Partition, codeName(t.Partitions[0].ErrorCode)))
		}
	case *VerifyResponse:
		for _, id := range r.To.Request.(*VerifyRequest).Partitions {
			if refusal := resp.Of(id); refusal != nil {
				parts = append(parts, w.partitionName(id)+" "+refusal.Message)
			} else {
				parts = append(parts, fmt.Sprintf("%s ok coordinator=%d", w.partitionName(id), resp.CoordinatorEpoch))
			}
		}
	case *kmsg.DescribeTransactionsResponse:
		return renderDescription(resp.TransactionStates[0])
	case *kmsg.ListTransactionsResponse:
		parts = append(parts, codeName(resp.ErrorCode))
		for _, t := range resp.TransactionStates {
			parts = append(parts, fmt.Sprint(t.TransactionalID, " ", t.ProducerID, " ", t.TransactionState))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "no partitions")
}

func withProducer(code int16, p producer) string {
	if p == noProducer {
		return codeName(code)
	}
	return fmt.Sprint(codeName(code), " ", p)
}

func renderDescription(t kmsg.DescribeTransactionsResponseTransactionState) string {
	if t.ErrorCode != 0 {
		return codeName(t.ErrorCode)
	}
	text := fmt.Sprintf("%s %s timeout=%d", t.State, producer{t.ProducerID, t.ProducerEpoch}, t.TimeoutMillis)
	if t.StartTimestamp >= 0 {
		text += fmt.Sprint(" start=", time.UnixMilli(t.StartTimestamp).Sub(testStart))
	}
	for _, topic := range t.Topics {
		text += fmt.Sprint(" ", topic.Topic, topic.Partitions)
	}
	return text
}
