package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// waitingPartition describes one partition that has available replicas, but waits for a broker that may have more
// records. It returns nil if no partition does.
//
// The cause includes the command that gives up, because the report prints the next step only for its first problem.
func waitingPartition(ctx context.Context, c *client.Client, img *fsm.Image) *Finding {
	facts := explain.Facts{Image: img}
	for id := range img.Leaderless() {
		topic, _ := img.Topic(id.Topic)
		p, _ := topic.Partition(id.Partition)
		name := fmt.Sprintf("%s-%d", topic.Name(), id.Partition)
		if p.AwaitingInventory || explain.PendingElection(facts, name, id.Partition, p).GiveUp == "" {
			continue
		}
		var err error
		facts.Live, err = c.Diagnose(ctx, &controllerv1.DiagnoseRequest{Topic: topic.Name()})
		el := explain.PendingElection(facts, name, id.Partition, p)
		if len(el.Brokers) == 0 {
			return nil // the election is about to happen
		}
		if err != nil {
			el.Logs = []string{fmt.Sprintf("the other logs are unknown: %v", err)}
		}
		var awaited []string
		for _, broker := range el.Brokers {
			awaited = append(awaited, fmt.Sprint("broker ", broker))
		}
		who := strings.Join(awaited, " and ")
		if el.Complete {
			return finding.New(finding.NotReady, next("wait, or bring %s back", who), "partition %s has no leader and waits for %s; %s", name, who, el.Wait)
		}
		return finding.New(finding.NotReady, next("bring %s back; `skiff explain %s` has the details", who, name),
			"partition %s has no leader and waits for %s, which may have records that the other replicas lack; %s",
			name, who, strings.Join(append(el.Logs, "to give up, "+el.GiveUp), "; "))
	}
	return nil
}
