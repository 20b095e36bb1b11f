package console

import (
	"fmt"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
)

// leaderEpochsMax is the number of leader epochs that a page shows.
const leaderEpochsMax = 10

// partitionData is also the JSON twin: a partition of `skiff topic describe`, with the output of `skiff explain`.
type partitionData struct {
	Topic string `json:"topic"`
	inspect.Partition
	MinISR       int                 `json:"min_insync_replicas"`
	Verdict      verdict             `json:"verdict"`
	Explanation  explain.Explanation `json:"explanation"`
	LeaderEpochs []live.LeaderEpoch  `json:"leader_epochs"`
	Warnings     []string            `json:"warnings"`

	Name        string       `json:"-"`
	Rows        []replicaRow `json:"-"`
	Measurement measurement  `json:"-"`
	Why         []past.Event `json:"-"`
	Commands    []command    `json:"-"`
}

type replicaRow struct {
	inspect.ReplicaLog
	Rack     string
	Role     live.Role
	Standing explain.Standing
}

func (c *Console) partitionPage(r *request) (*view, error) {
	t, err := topicIn(r)
	if err != nil {
		return nil, err
	}
	n, err := r.number("partition")
	if err != nil {
		return nil, err
	}
	state, ok := t.Topic.Partition(n)
	if !ok {
		return nil, notFound(fmt.Sprintf("its partitions are 0 to %d", t.Partitions-1),
			"topic %s has no partition %d%s", t.Name, n, thenOrNow(r))
	}
	measured := measureTopic(r, c.cluster, t.Topic, n)
	c.awaitAdvice(r)
	explained, err := c.past.Explain(r.moment, doctor.Question{Topic: t.Name, Partition: &n})
	if err != nil {
		return nil, err
	}
	shown := inspect.TopicOf(r.Image, t.Topic, n)
	shown.CopyMeasures(measured.Value.Value.Topic)
	data := partitionData{
		Topic: t.Name, Partition: shown.Partitions[0],
		MinISR: state.RequiredISR(t.MinISR), Name: fmt.Sprintf("%s-%d", t.Name, n),
		Verdict: c.currentVerdict(r, c.past.PartitionVerdict(r.moment, t, n)), Explanation: explained[0],
		Measurement: measurementOf("Offsets, lag and sizes", measured),
	}
	data.LeaderEpochs = memo(r, data.Name, func() []live.LeaderEpoch { return live.LeaderEpochs(r.moment, t.Topic, n, leaderEpochsMax) })
	data.Why = memo(r, data.Name, func() []past.Event { return r.moment.Why(past.Partition(t.Name, n), whyMax) })
	data.Warnings = data.Measurement.notes()
	for _, log := range data.Logs {
		row := replicaRow{ReplicaLog: log, Role: live.RoleOf(state,
			log.Broker), Standing: c.past.Facts(r.moment, log.Broker).OfReplica(state, log.Broker)}
		if b, ok := r.Image.Broker(log.Broker); ok {
			row.Rack = b.Rack
		}
		data.Rows = append(data.Rows, row)
	}
	data.Commands = []command{{"Explain it in a terminal", "skiff explain " + shell(data.Name)}}
	if len(state.Adding)+len(state.Removing) > 0 {
		data.Commands = append(data.Commands, command{"Cancel the move", "skiff reassign cancel " + shell(data.Name)})
	} else if data.Explanation.MayElectPreferred {
		data.Commands = append(data.Commands,
			command{"Let the preferred replica lead", "skiff elect --preferred " + shell(data.Name)})
	}
	data.Commands = append(data.Commands, command{"Plan to move replicas", "skiff reassign plan --topic " + shell(t.Name)})
	return &view{Title: data.Name, Data: data}, nil
}
