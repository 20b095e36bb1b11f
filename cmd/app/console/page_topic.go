package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/fsm"
)

type topicData struct {
	topicRow
	Verdict verdict
	// Offsets is the number of offsets in all partitions, or nil.
	Offsets     *int64
	Measurement measurement
	Traffic     traffic
	Readers     readers
	// Columns are the brokers that have a replica of one of the Rows.
	Columns  []brokerColumn
	Rows     []partitionRow
	Pager    pager
	Configs  configList
	Why      []past.Event
	Commands []command
}

type brokerColumn struct {
	ID       int32
	Rack     string
	Standing explain.Standing
}

type partitionRow struct {
	inspect.Partition
	Health past.Health
	// Roles is parallel to topicData.Columns. A broker without a replica has "".
	Roles []live.Role
}

// topicTwin adds to an element of the output of `skiff topic describe`.
type topicTwin struct {
	inspect.Topic
	Verdict  verdict               `json:"verdict"`
	Traffic  traffic               `json:"traffic"`
	Configs  []inspect.ConfigValue `json:"effective_configs"`
	Warnings []string              `json:"warnings"`
}

func topicIn(r *request) (past.TopicSummary, error) {
	name := r.name("topic")
	t, ok := r.moment.Summary().Topic(name)
	if !ok {
		return t, notFound("`skiff history "+shell(name)+"` shows whether it has existed", "there is no topic %q%s",
			name, thenOrNow(r))
	}
	return t, nil
}

func (c *Console) topicPage(r *request) (*view, error) {
	t, err := topicIn(r)
	if err != nil {
		return nil, err
	}
	configs := fetchConfigs(r, fsm.TopicResource(t.Name), nil)
	measured := measureTopic(r, c.cluster, t.Topic)
	c.awaitAdvice(r)
	examples := memo(r, "examples of "+t.Name, func() []fsm.Partition { return live.WorstPartitions(t) })
	data := topicData{
		topicRow: topicRowOf(r.Image, t, measured.Value.Value.sizes),
		Verdict:  c.currentVerdict(r, c.past.TopicVerdict(r.moment, t, examples)),
		Offsets:  measured.Value.Value.offsets, Measurement: measurementOf("Offsets and sizes", measured),
		Configs: configs(), Why: r.moment.Why(past.Topic(t.Name), whyMax), Commands: topicCommands(t),
	}
	if !r.Past {
		data.Traffic = traffic{c.traffic.Topic(t.Topic.ID()), chart{ID: "traffic", Title: "Records per second", Unit: "/s"}}
		data.Traffic.Chart.draw("written", data.Traffic.RecordsIn)
		data.In = rate(data.Traffic.RecordsIn)
	}
	if r.wantsJSON() {
		whole := inspect.TopicOf(r.Image, t.Topic)
		whole.CopyMeasures(measured.Value.Value.Topic)
		return &view{JSON: topicTwin{whole, data.Verdict, data.Traffic, data.Configs.values, data.Measurement.notes()}}, nil
	}
	var numbers []int32
	numbers, data.Pager = paginate(r, memo(r, "partitions of "+t.Name, func() []int32 { return problemsFirst(t) }), rowsMax)
	shown := inspect.TopicOf(r.Image, t.Topic, numbers...)
	shown.CopyMeasures(measured.Value.Value.Topic)
	data.Readers = readersOf(c.allGroups(r)(), t.Name)
	c.setMatrix(r, &data, shown)
	return &view{Title: t.Name, Data: data}, nil
}

// measuredTopic has the totals of a topic, so that a refresh need not add them up.
type measuredTopic struct {
	inspect.Topic
	sizes   inspect.ListedTopic
	offsets *int64
}

// measureTopic reads the given partitions, or all.
func measureTopic(r *request, cluster *inspect.Cluster, t *fsm.Topic, numbers ...int32) part[inspect.Result[measuredTopic]] {
	first, _ := t.Partition(0)
	img, age := r.Image, measureAge(cmp.Or(len(numbers), int(t.NumPartitions()))*len(first.Replicas))
	return fetch(r, fmt.Sprint(t.ID(), numbers), age, func(ctx context.Context) (inspect.Result[measuredTopic], error) {
		topics := []inspect.Topic{inspect.TopicOf(img, t, numbers...)}
		warnings, err := cluster.MeasureTopics(ctx, img, topics)
		return inspect.Result[measuredTopic]{Value: measuredTopic{topics[0], topics[0].Listed(), topics[0].Offsets()}, Warnings: warnings}, err
	})()
}

// problemsFirst returns the partition numbers.
// It keeps their order if they fit on one page, where a problem stands out.
func problemsFirst(t past.TopicSummary) []int32 {
	var byHealth [past.Leaderless + 1][]int32
	for n, p := range t.Topic.Partitions() {
		rank := past.Leaderless
		if t.Partitions > rowsMax {
			rank -= past.HealthOf(p, t.MinISR)
		}
		byHealth[rank] = append(byHealth[rank], n)
	}
	return slices.Concat(byHealth[:]...)
}

func (c *Console) setMatrix(r *request, d *topicData, shown inspect.Topic) {
	var ids []int32
	for _, p := range shown.Partitions {
		ids = append(ids, p.Replicas...)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		column := brokerColumn{ID: id, Standing: c.past.BrokerStanding(r.moment, id)}
		if b, ok := r.Image.Broker(id); ok {
			column.Rack = b.Rack
		}
		d.Columns = append(d.Columns, column)
	}
	for _, p := range shown.Partitions {
		state, _ := d.Topic.Partition(p.Partition)
		row := partitionRow{Partition: p, Health: past.HealthOf(state, d.MinISR)}
		for _, column := range d.Columns {
			row.Roles = append(row.Roles, live.RoleOf(state, column.ID))
		}
		d.Rows = append(d.Rows, row)
	}
}

func topicCommands(t past.TopicSummary) []command {
	name := shell(t.Name)
	replicas := command{"Plan another replication factor", "skiff reassign plan --topic " + name + " --replication-factor N"}
	if isInternal(t.Name) {
		return []command{replicas}
	}
	return []command{
		{"Set a config", "skiff config set topic " + name + " KEY=VALUE"},
		{"Add partitions", fmt.Sprintf("skiff topic alter %s --partitions %d --dry-run", name, 2*t.Partitions)},
		replicas,
		{"Delete the topic", "skiff topic delete " + name + " --dry-run"},
	}
}
