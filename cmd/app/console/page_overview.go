package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

// The lengths of the lists of the overview. Each has a page with the rest.
const (
	overviewChanges = 6
	overviewMoves   = 8
	overviewBrokers = 24
)

type overview struct {
	Offset  int64   `json:"metadata_offset"`
	Time    string  `json:"time"`
	Verdict verdict `json:"verdict"`
	// Doctor is the report of `skiff doctor`. It is nil in the past, and until the first examination has ended.
	Doctor *doctor.Report `json:"doctor"`
	// Findings are the problems of Doctor that Verdict does not show in full.
	Findings   []*finding.Finding `json:"-"`
	Partitions past.Counts        `json:"partitions"`
	Quorum     quorumOutline      `json:"quorum"`
	Brokers    brokersOutline     `json:"brokers"`
	Topics     []topicSquares     `json:"topics"`
	Pager      pager              `json:"topics_page"`
	// Bars is set if there are too many partitions for squares.
	Bars    bool          `json:"-"`
	Moves   []runningMove `json:"moves"`
	Why     *partitionWhy `json:"why,omitempty"`
	Changes []past.Event  `json:"changes"`
}

func (c *Console) overviewPage(r *request) (*view, error) {
	if !c.cluster.HasQuorum() {
		return c.brokersOnlyPage(r), nil
	}
	if r.moment == nil {
		return nil, r.noMoment
	}
	c.awaitAdvice(r)
	m, summary := r.moment, r.moment.Summary()
	o := &overview{
		Offset: m.Offset, Time: human.Time(m.Time), Verdict: verdictFrom(c.past.ClusterVerdict(m)),
		Partitions: summary.Counts, Bars: summary.Partitions > c.squaresMax, Moves: c.runningMoves(r),
		Changes: m.Changes(past.Query{Limit: overviewChanges, ChangesMax: 1}).Events,
	}
	var diagnosis *live.Diagnosis
	if !r.Past {
		diagnosis = c.past.Doctor()
		status := c.past.Status()
		o.addDiagnosis(diagnosis, status)
		if diagnosis != nil && diagnosis.Stale && diagnosis.Quorum.ActiveID != status.Node {
			diagnosis = nil // it describes the quorum before an election or an outage
		}
	}
	o.Quorum, o.Brokers = quorumOutlineOf(r.Image, diagnosis), c.brokersOutlineOf(r.moment)
	topics := memo(r, "overview", func() []past.TopicSummary { return inOverviewOrder(summary.Topics) })
	o.Why = c.whyOf(r, topics)
	topics, o.Pager = paginate(r, topics, overviewTopics)
	o.Topics = make([]topicSquares, len(topics))
	for i, t := range topics {
		o.Topics[i] = squaresOf(r, t, o.Bars, o.Why)
	}
	return &view{Title: "Overview", Data: o}, nil
}

// diagnosis returns the last report of doctor, or nil. A new page waits a moment for a current one. A refresh does not,
// because the new report causes another refresh.
func (c *Console) diagnosis(r *request) *live.Diagnosis {
	ctx, cancel := r.patience()
	defer cancel()
	for {
		changed, d := c.past.Changed(), c.past.Doctor()
		if d != nil && !d.Stale || r.isRefresh() {
			return d
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return d
		}
	}
}

// addDiagnosis adds the findings that the verdict does not show. d may be nil.
func (o *overview) addDiagnosis(d *live.Diagnosis, status live.ViewStatus) {
	if f := o.Verdict.Finding; status.Cause != "" && (f == nil || !f.IsProblem()) { // the metadata is outdated
		o.Verdict = verdict{toneBad, "The state of the cluster is unknown.", human.Sentences(status.Cause), advice.Args{"skiff", "doctor"}, nil}
	}
	if d != nil && !d.Stale {
		o.Doctor, o.Findings = d.Report, slices.DeleteFunc(slices.Clone(d.Problems), func(f *finding.Finding) bool { return f == o.Verdict.Finding })
	}
}

// nodeLine is a quorum node or a broker in a list.
type nodeLine struct {
	ID    int32  `json:"id"`
	State string `json:"state"`
	// Mark is a class of .state in console.css.
	Mark string `json:"-"`
}

type quorumOutline struct {
	// Active is the id of the active controller, or -1.
	Active int32      `json:"active_id"`
	Nodes  []nodeLine `json:"nodes"`
	// Tolerance is known only for the present.
	Tolerance *inspect.VoterSet `json:"tolerance"`
}

func quorumOutlineOf(img *fsm.Image, d *live.Diagnosis) quorumOutline {
	q := quorumOutline{Active: -1}
	if claim, ok := img.Claim(); ok {
		q.Active = claim.NodeID
	}
	if d != nil {
		q.Active, q.Tolerance = d.Quorum.ActiveID, d.Quorum.Tolerance
		for _, n := range d.Quorum.Nodes {
			q.Nodes = append(q.Nodes, quorumLine(n))
		}
		if !slices.ContainsFunc(q.Nodes, func(n nodeLine) bool { return n.ID < 0 }) { // else no node has sent the ids
			return q
		}
	}
	known := q.Nodes
	q.Nodes = nil
	for n := range img.Controllers() {
		line := nodeLine{n.ID, "registered", "ok"}
		switch i := slices.IndexFunc(known, func(k nodeLine) bool { return k.ID == n.ID }); {
		case i >= 0:
			line = known[i]
		case d != nil:
			line.State, line.Mark = "does not answer", "bad"
		case n.ID == q.Active:
			line.State, line.Mark = "active controller", "lead"
		}
		q.Nodes = append(q.Nodes, line)
	}
	return q
}

func quorumLine(n inspect.Node) nodeLine {
	switch {
	case n.Active:
		return nodeLine{n.ID, "active controller", "lead"}
	case n.Ready:
		return nodeLine{n.ID, strings.Replace(cmp.Or(n.Role, "follower"), "voter", "follower", 1), "ok"}
	case n.State == "unreachable" || n.State == "dead":
		return nodeLine{n.ID, "does not answer", "bad"}
	}
	return nodeLine{n.ID, "not ready", "warn"}
}

type brokersOutline struct {
	Active int `json:"active"`
	Total  int `json:"total"`
	// Racks have at most overviewBrokers brokers, and those that are not active are left out last.
	Racks   []rackOutline `json:"racks"`
	LeftOut int           `json:"left_out"`
}

type rackOutline struct {
	Rack    string       `json:"rack"`
	Brokers []brokerLine `json:"brokers"`
}

type brokerLine struct {
	nodeLine
	Leads    int `json:"leads"`
	Replicas int `json:"replicas"`
	rack     string
}

func (c *Console) brokersOutlineOf(m *past.Moment) brokersOutline {
	img, summary := m.Image, m.Summary()
	o := brokersOutline{Total: img.NumBrokers(), Racks: []rackOutline{}}
	var troubled, others []brokerLine
	for b := range img.Brokers() {
		counts, _ := summary.Broker(b.ID)
		line := brokerLine{brokerState(c.past.BrokerStanding(m, b.ID), counts), counts.Leads, counts.Replicas, b.Rack}
		if b.Active() {
			o.Active++
		}
		if line.Mark == "ok" {
			others = append(others, line)
		} else {
			troubled = append(troubled, line)
		}
	}
	shown := append(troubled, others...)[:min(o.Total, overviewBrokers)]
	o.LeftOut = o.Total - len(shown)
	slices.SortFunc(shown, func(a, b brokerLine) int { return cmp.Or(cmp.Compare(a.rack, b.rack), cmp.Compare(a.ID, b.ID)) })
	for i, line := range shown {
		if i == 0 || line.rack != shown[i-1].rack {
			o.Racks = append(o.Racks, rackOutline{Rack: line.rack})
		}
		rack := &o.Racks[len(o.Racks)-1]
		rack.Brokers = append(rack.Brokers, line)
	}
	return o
}

func brokerState(s explain.Standing, b past.BrokerSummary) nodeLine {
	switch {
	case s.IsProblem():
		return nodeLine{b.ID, s.Word, string(toneOf(s.Level))}
	case s.Word != inspect.BrokerActive:
		return nodeLine{b.ID, s.Word, "off"}
	case b.OutOfSync > 0:
		return nodeLine{b.ID, num(b.OutOfSync) + " out of sync", "warn"}
	}
	return nodeLine{b.ID, s.Word, "ok"}
}

// brokersOnlyPage is the overview of a console that has no address of the quorum.
func (c *Console) brokersOnlyPage(r *request) *view {
	var data struct {
		Topics part[[]string] `json:"topics"`
		Pager  pager          `json:"topics_page"`
	}
	data.Topics = topicNames(r, c.cluster)()
	data.Topics.Value, data.Pager = paginate(r, data.Topics.Value, overviewTopics)
	return &view{Title: "Overview", Data: data, template: "overview_brokers"}
}

// topicNames returns the sorted names of the topics from the brokers.
func topicNames(r *request, cluster *inspect.Cluster) func() part[[]string] {
	return fetch(r, "topic names", 30*time.Second, cluster.TopicNames)
}
