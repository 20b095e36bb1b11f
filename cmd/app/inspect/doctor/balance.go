package doctor

import (
	"context"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// examineBalance adds what is stuck as problems, and the rest as notes. An uneven cluster is healthy.
func examineBalance(ctx context.Context, c *inspect.Cluster, r *Report) {
	b, err := c.Balance(ctx)
	if err != nil {
		r.add(finding.Note(finding.Unchecked, advice.Step{}, "%v", err))
	}
	for _, problem := range b.Problems {
		r.add(finding.New(finding.Reassignment,
			next("add or start brokers, or free disk space; `skiff balance status` has the details"),
			"the balancer is stuck: %s", problem))
	}
	for _, d := range b.Departures {
		r.add(finding.Note(finding.Maintenance, next("`skiff balance status` shows the moves"), "%s", d).Of(d.Broker))
	}
	if b.Mode == topicconfig.BalanceSuggest && b.Waiting == "" && len(b.Departures) == 0 && len(b.Plan.Moves) > 0 {
		r.add(finding.Note(finding.Reassignment,
			next("`skiff balance status` lists them, and `skiff balance apply` starts them"),
			"the balancer suggests %s, first because %s", b.Plan, b.Plan.Moves[0].Reason))
	}
}
