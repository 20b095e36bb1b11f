package console

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
)

const (
	// termsMax is the number of controller terms that the page shows.
	termsMax = 20
	// staleMetadata is how long a broker may lag before the page marks it. It exceeds two heartbeat intervals.
	staleMetadata = 5 * time.Second
)

type quorumData struct {
	Verdict  verdict
	Progress part[doctor.Progress]
	// Offset is the newest metadata offset that a node has applied.
	Offset   int64
	Epoch    int64
	Nodes    []nodeRow
	Brokers  []sessionRow
	Pager    pager
	Terms    []termRow
	Lanes    []termLane
	From, To time.Time
	Why      []past.Event
	Commands []command
}

type nodeRow struct {
	inspect.Node
	// Responds is false if the other values of the node are unknown.
	Responds bool
	// Lag is the number of metadata offsets that the node has not applied yet.
	Lag int64
	// Word is the state, and Note the trouble of the node.
	Word, Note string
}

type sessionRow struct {
	ID       int32
	Standing explain.Standing
	// Session is nil if the controller has had no heartbeat.
	Session *doctor.Session
	Lag     int64
	Stale   bool
}

type termRow struct {
	past.Term
	Lasted time.Duration
	// X and Width place the term in its lane, as percentages.
	X, Width string
}

// termLane holds the terms of one node.
type termLane struct {
	Node  int32
	Terms []termRow
}

// quorumTwin adds to the output of `skiff quorum status`. Only the terms have a past.
type quorumTwin struct {
	*doctor.Progress
	Verdict verdict     `json:"verdict"`
	Terms   []past.Term `json:"terms"`
}

func (c *Console) quorumPage(r *request) (*view, error) {
	terms := r.moment.Terms(termsMax)
	data := quorumData{
		Progress: fetchProgress(r, c.cluster)(), Offset: r.Offset,
		Epoch: r.Image.ControllerEpoch(), Verdict: c.currentVerdict(r, live.TermVerdict(r.moment)),
		Commands: []command{
			{"Hand over to another voter", "skiff quorum transfer"}, {"Add a voter", "skiff quorum add ID@HOST:PORT"},
			{"Replace a voter that has lost its disk", "skiff quorum replace ID"},
			{"Save a snapshot of the metadata", "skiff snapshot save FILE"},
		},
	}
	data.Why = r.moment.Changes(past.Query{Lane: past.LaneQuorum, Limit: whyMax}).Events
	slices.Reverse(data.Why)
	data.setTerms(terms, r.Time)
	twin := quorumTwin{Terms: terms}
	if data.Progress.OK() {
		c.setProgress(r, &data)
		twin.Progress = &data.Progress.Value
	} else if r.wantsJSON() && !r.Past {
		return nil, data.Progress.Err
	}
	twin.Verdict = data.Verdict
	return &view{Title: "Quorum", Data: data, JSON: twin}, nil
}

// setProgress compares the nodes with each other, and not with the page's metadata, which may be newer than their
// status.
func (c *Console) setProgress(r *request, d *quorumData) {
	p := d.Progress.Value
	d.Verdict = verdictFrom(p.Verdict())
	newest := int64(0)
	for _, n := range p.Nodes {
		newest = max(newest, n.MetadataOffset)
	}
	for _, n := range p.Nodes {
		d.Nodes = append(d.Nodes, nodeRow{Node: n, Responds: n.Lineage != "", Lag: newest - n.MetadataOffset, Word: strings.ToLower(n.State), Note: p.TroubleOf(n)})
	}
	var rows []sessionRow
	for b := range r.Image.Brokers() {
		row := sessionRow{ID: b.ID, Standing: c.past.BrokerStanding(r.moment, b.ID), Session: p.Session(b.ID)}
		if row.Session != nil {
			row.Lag, row.Stale = max(newest-row.Session.MetadataOffset, 0), row.Session.StaleMs > staleMetadata.Milliseconds()
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b sessionRow) int {
		return falseFirst(a.Standing.Level == finding.LevelOK && !a.Stale, b.Standing.Level == finding.LevelOK && !b.Stale)
	})
	d.Brokers, d.Pager = paginate(r, rows, rowsMax)
}

// setTerms takes the terms, newest first.
func (d *quorumData) setTerms(terms []past.Term, now time.Time) {
	if len(terms) == 0 {
		return
	}
	d.From, d.To = terms[len(terms)-1].From.Time, now
	span, lanes := now.Sub(d.From), map[int32][]termRow{}
	for _, t := range terms {
		row := termRow{Term: t, Lasted: t.Until.Sub(t.From.Time)}
		if t.Until.IsZero() {
			row.Lasted = now.Sub(t.From.Time)
		}
		width := max(row.Lasted, span/200, 1) // a short term must stay visible
		row.X, row.Width = percent(min(t.From.Time.Sub(d.From), span-width), span), percent(width, span)
		d.Terms, lanes[t.Node] = append(d.Terms, row), append(lanes[t.Node], row)
	}
	for _, id := range slices.Sorted(maps.Keys(lanes)) {
		d.Lanes = append(d.Lanes, termLane{id, lanes[id]})
	}
}
