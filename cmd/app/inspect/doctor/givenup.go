package doctor

import (
	"fmt"
	"path"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// givenUpProblem describes the first records that a broker reports as given up, or returns nil. h may be nil.
func givenUpProblem(broker int32, h *quorumv1.BrokerHealth) *Finding {
	if len(h.GetGivenUp()) == 0 {
		return nil
	}
	r := h.GetGivenUp()[0]
	dir := path.Dir(path.Dir(r.GetPath()))
	what := fmt.Sprintf("they may have been acknowledged, and broker %d has kept them", broker)
	fix := next("print them with `skiff log dump %s`, and produce them again if you need them", r.GetPath())
	who := fmt.Sprintf("the election of %s-%d in leader epoch %d", r.GetTopic(), r.GetPartitionId(), r.GetLeaderEpoch())
	if r.GetLeaderEpoch() < 0 { // stray.CutByRecovery
		who = fmt.Sprintf("the recovery of %s-%d", r.GetTopic(), r.GetPartitionId())
		what = fmt.Sprintf("a disk fault or a power failure has damaged its only replica, and broker %d has kept the valid batches behind the damage", broker)
	} else if r.GetLastOffset() < r.GetFirstOffset() {
		what = "a damaged journal or a missing replica may have had more acknowledged records than the new leader"
		fix = next(
			"note the offset; a replica that returns saves such records, and otherwise produce them again from their source")
	} else if !r.GetKept() {
		what = fmt.Sprintf("they were committed, but broker %d had lost them when it became the leader", broker)
		fix = advice.Step{Fix: "note the offsets, and produce the records again from their source; flush.messages=1 protects a topic from power failures; " +
			"if the log was damaged, each replica keeps the valid batches behind the damage in stray/*.-1.tail, which `skiff log dump` prints"}
	}
	if more := h.GetGivenUpCount() - 1; more > 0 {
		what += fmt.Sprintf(" (and %d more ranges)", more)
		fix = next("%s; `skiff broker purge --data-dir %s --given-up` lists all ranges", fix, dir)
	}
	return finding.New(finding.GivenUp, next("on the machine of broker %d, %s; then end this report with %s", broker, fix,
		"`skiff broker purge --data-dir "+advice.ShellQuote(dir)+" --given-up --yes`"),
		"%s gave up %s, as found at %s: %s", who,
		OffsetRange(r.GetFirstOffset(), r.GetLastOffset()), time.UnixMilli(r.GetTimeMs()).UTC().Format(time.RFC3339), what)
}

// OffsetRange describes the offsets of a stray.Tail.
func OffsetRange(first, last int64) string {
	if last < first {
		return fmt.Sprintf("any records from offset %d on", first)
	}
	return fmt.Sprintf("offsets %d to %d", first, last)
}

// uncleanNote names the partitions whose leader won an unclean election. After a power failure of all replicas, no
// broker may know that records were lost.
func (s *brokerSurvey) uncleanNote() *Finding {
	var elected partitionTally
	for topic := range s.image.Topics() {
		for n, p := range topic.Partitions() {
			if p.UncleanEpoch > 0 && p.UncleanEpoch == p.LeaderEpoch &&
				len(p.Replicas) > 1 && !topicconfig.Of(s.image, nil, topic.Name()).Durable {
				elected = elected.with(topic.Name(), n)
			}
		}
	}
	if elected.count == 0 {
		return nil
	}
	return finding.Note(finding.GivenUp, next("see `skiff history %s`", elected.example),
		"%d partitions got their current leader in an unclean election, for example after a power failure, and may have lost their newest records then", elected.count)
}
