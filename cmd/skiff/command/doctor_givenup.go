package command

import (
	"fmt"
	"path"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// givenUpProblem describes the first records that a broker reports as given up, or returns nil. h may be nil.
func givenUpProblem(broker int32, h *quorumv1.BrokerHealth) *problem {
	if len(h.GetGivenUp()) == 0 {
		return nil
	}
	r := h.GetGivenUp()[0]
	purge := "skiff broker purge --data-dir " + path.Dir(path.Dir(r.GetPath())) + " --given-up"
	what := fmt.Sprintf("they may have been acknowledged, and broker %d has kept them", broker)
	fix := fmt.Sprintf("print them with `skiff log dump %s`, and produce them again if you need them", r.GetPath())
	if !r.GetKept() {
		what = fmt.Sprintf("they were committed, but broker %d had lost them when it became the leader", broker)
		fix = "note the offsets, and produce the records again from their source; flush.messages=1 protects a topic from power failures"
	}
	if more := h.GetGivenUpCount() - 1; more > 0 {
		what += fmt.Sprintf(" (and %d more ranges)", more)
		fix += fmt.Sprintf("; `%s` lists all ranges", purge)
	}
	return newProblem(problemGivenUp, fmt.Sprintf("on the machine of broker %d, %s; then end this report with `%s --yes`", broker, fix, purge),
		"the election of %s-%d in leader epoch %d gave up offsets %d to %d, as found at %s: %s", r.GetTopic(), r.GetPartitionId(), r.GetLeaderEpoch(),
		r.GetFirstOffset(), r.GetLastOffset(), time.UnixMilli(r.GetTimeMs()).UTC().Format(time.RFC3339), what)
}
