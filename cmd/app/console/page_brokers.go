package console

import (
	"context"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
)

type brokersData struct {
	Verdict verdict
	// Active counts the brokers that are. The totals are those of the brokers that have reported.
	Active, OutOfISR, Replicas int
	In, Out                    *float64
	SizeBytes                  *int64
	Rows                       []brokerRow
	Pager                      pager
	Balance                    inspect.Balance
	BalanceError               error
	Measurement                measurement
}

// plannedMovesMax bounds the balancer's moves on the page. `skiff balance status` lists more.
const plannedMovesMax = 20

// brokerRow is a broker with its traffic.
type brokerRow struct {
	inspect.Broker
	Standing explain.Standing
	In, Out  rate
}

func (b brokerRow) isHealthy() bool { return b.Standing.Level == finding.LevelOK && b.OutOfISR == 0 }

func (c *Console) brokersPage(r *request) (*view, error) {
	img := r.Image
	registered := func() (list []inspect.BrokerDetails) {
		for b := range img.Brokers() {
			list = append(list, inspect.RegistrationOf(img, b))
		}
		return list
	}
	measured := fetch(r, "brokers", measureAge(replicasIn(img)), func(ctx context.Context) (inspect.Result[[]inspect.BrokerDetails], error) {
		list := registered()
		return inspect.Result[[]inspect.BrokerDetails]{Value: list, Warnings: c.cluster.MeasureBrokers(ctx, img, list)}, nil
	})()
	c.awaitAdvice(r)
	var rows []brokerRow
	twin := []inspect.Broker{}
	for _, d := range registered() {
		if i := slices.IndexFunc(measured.Value.Value, func(m inspect.BrokerDetails) bool { return m.ID == d.ID }); i >= 0 {
			d.CopyMeasures(measured.Value.Value[i].Broker)
		}
		row := c.brokerRowOf(r, d.Broker)
		rows, twin = append(rows, row), append(twin, row.Broker)
	}
	slices.SortStableFunc(rows, func(a, b brokerRow) int { return falseFirst(a.isHealthy(), b.isHealthy()) })
	data := brokersData{Verdict: c.currentVerdict(r,
		c.past.ClusterVerdict(r.moment)), Measurement: measurementOf("Sizes, disks and traffic", measured)}
	for _, row := range rows {
		data.add(row)
	}
	if !r.Past {
		b := fetch(r, "balance", measureAge(0), c.cluster.Balance)()
		data.Balance, data.BalanceError = b.Value, b.Err
		data.Balance.Plan.Moves = b.Value.Plan.Moves[:min(len(b.Value.Plan.Moves), plannedMovesMax)]
	}
	data.Rows, data.Pager = paginate(r, rows, rowsMax)
	return &view{Title: "Brokers", Data: data, JSON: twin}, nil
}

func (c *Console) brokerRowOf(r *request, b inspect.Broker) brokerRow {
	summary, _ := r.moment.Summary().Broker(b.ID)
	row := brokerRow{Broker: b, Standing: c.past.BrokerStanding(r.moment, b.ID)}
	if row.OutOfISR = summary.OutOfSync; !r.Past && b.State != inspect.BrokerFenced {
		t := c.traffic.Broker(b.ID)
		row.In, row.Out = rate(t.BytesIn), rate(t.BytesOut)
	}
	return row
}

func (d *brokersData) add(b brokerRow) {
	if b.State == inspect.BrokerActive {
		d.Active++
	}
	d.OutOfISR, d.Replicas = d.OutOfISR+b.OutOfISR, d.Replicas+b.Replicas
	d.In, d.Out, d.SizeBytes = inspect.Plus(d.In, b.In.Now()), inspect.Plus(d.Out,
		b.Out.Now()), inspect.Plus(d.SizeBytes, b.SizeBytes)
}
