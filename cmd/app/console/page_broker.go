package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

type brokerData struct {
	brokerRow
	Details     inspect.BrokerDetails
	Verdict     verdict
	Measurement measurement
	Traffic     traffic
	// Session is nil if Progress failed, or if the controller has had no heartbeat.
	Progress part[doctor.Progress]
	Session  *doctor.Session
	// Show is "", "led" or "followed", and Partitions is a page of these replicas.
	Show       string
	Followed   int
	Partitions []inspect.BrokerReplica
	Pager      pager
	Configs    configList
	Why        []past.Event
	Commands   []command
}

// brokerTwin adds to the output of `skiff broker describe`.
type brokerTwin struct {
	inspect.BrokerDetails
	Verdict  verdict               `json:"verdict"`
	Session  *doctor.Session       `json:"session"`
	Traffic  traffic               `json:"traffic"`
	Configs  []inspect.ConfigValue `json:"effective_configs"`
	Warnings []string              `json:"warnings"`
}

func (c *Console) brokerPage(r *request) (*view, error) {
	id, err := r.number("broker")
	if err != nil {
		return nil, err
	}
	b, ok := r.Image.Broker(id)
	if !ok {
		return nil, notFound(fmt.Sprintf("`skiff explain broker %d` says why", id), "no broker %d is registered%s",
			id, thenOrNow(r))
	}
	var down error
	if b.Fenced {
		down = exit.Failed("", "broker %d is fenced, so it cannot report the values of its file", id)
	}
	progress, configs := fetchProgress(r, c.cluster), fetchConfigs(r, fsm.BrokerResource(fmt.Sprint(id)), down)
	measured := measureBroker(r, c.cluster, b)
	c.awaitAdvice(r)
	d := memo(r, fmt.Sprint("broker ", id), func() inspect.BrokerDetails { return inspect.BrokerOf(r.Image, b) })
	d.CopyMeasures(measured.Value.Value.Broker)
	data := brokerData{
		brokerRow: c.brokerRowOf(r, d.Broker), Details: d,
		Verdict: c.currentVerdict(r, c.past.BrokerVerdict(r.moment, id)), Progress: progress(),
		Measurement: measurementOf("Sizes and disks", measured), Followed: d.Replicas - d.Led, Configs: configs(),
		Why: r.moment.Why(past.Broker(id), whyMax), Commands: brokerCommands(d.Broker), Show: r.FormValue("show"),
	}
	if data.Session = data.Progress.Value.Session(id); !r.Past {
		data.Traffic = traffic{c.traffic.Broker(id), chart{ID: "traffic", Title: "Bytes per second", Unit: "bytes/s"}}
		data.Traffic.Chart.draw("from producers", data.Traffic.BytesIn)
		data.Traffic.Chart.draw("to consumers", data.Traffic.BytesOut)
		data.Traffic.Chart.draw("to followers", data.Traffic.ReplicationBytesOut)
	}
	if data.Show != "led" && data.Show != "followed" {
		data.Show = ""
	}
	shown := memo(r, fmt.Sprint("broker ", id, data.Show), func() []inspect.BrokerReplica { return replicasToShow(d, data.Show) })
	shown, data.Pager = paginate(r, shown, replicaRowsMax)
	data.Partitions = measured.Value.Value.WithSizes(shown)
	v := &view{Title: fmt.Sprint("Broker ", id), Data: data}
	if r.wantsJSON() {
		d.Partitions = measured.Value.Value.WithSizes(d.Partitions)
		v.JSON = brokerTwin{d, data.Verdict, data.Session, data.Traffic, data.Configs.values, data.Measurement.notes()}
	}
	return v, nil
}

// replicaRowsMax is short, so that the configuration below the replicas is easy to find.
const replicaRowsMax = 20

func measureBroker(r *request, cluster *inspect.Cluster, b *fsm.Broker) part[inspect.Result[inspect.BrokerDetails]] {
	img := r.Image
	return fetch(r, fmt.Sprint(b.ID), measureAge(img.NumReplicasOf(b.ID)), func(ctx context.Context) (inspect.Result[inspect.BrokerDetails], error) {
		list := []inspect.BrokerDetails{inspect.BrokerOf(img, b)}
		warnings := cluster.MeasureBrokers(ctx, img, list)
		return inspect.Result[inspect.BrokerDetails]{Value: list[0], Warnings: warnings}, nil
	})()
}

func fetchProgress(r *request, cluster *inspect.Cluster) func() part[doctor.Progress] {
	return fetch(r, "progress", 2*time.Second, func(ctx context.Context) (doctor.Progress, error) {
		return doctor.ReadProgress(ctx, cluster)
	})
}

// replicasToShow puts the replicas that are out of sync first, and those of internal topics last.
func replicasToShow(d inspect.BrokerDetails, show string) []inspect.BrokerReplica {
	list := slices.DeleteFunc(slices.Clone(d.Partitions), func(p inspect.BrokerReplica) bool {
		return show != "" && (p.Leader == d.ID) != (show == "led")
	})
	slices.SortStableFunc(list, func(a, b inspect.BrokerReplica) int {
		return cmp.Or(falseFirst(a.InISR && !a.Offline, b.InISR && !b.Offline),
			falseFirst(isInternal(a.Topic), isInternal(b.Topic)))
	})
	return list
}

func brokerCommands(b inspect.Broker) []command {
	line := func(verb string) string { return fmt.Sprintf("skiff broker %s %d", verb, b.ID) }
	list := []command{{"Move its leaderships away", line("drain")}}
	if b.Hold != "" {
		list = []command{{"Let it work again", line("resume")}}
	}
	return append(list,
		command{"Wait until it is in sync, after a restart", line("wait")},
		command{"Plan to move its replicas away", fmt.Sprint("skiff reassign plan --exclude-broker ", b.ID)},
		command{"Set a config", fmt.Sprintf("skiff config set broker %d KEY=VALUE", b.ID)},
		command{"See the keys that need a restart, on its machine", "skiff config print brokerd --config FILE"})
}
