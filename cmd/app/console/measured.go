package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/inspect/sample"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

// This file has what the pages of brokers and topics share about values that are not in the metadata.

const (
	// rowsMax is the length of one page of brokers, topics or partitions.
	rowsMax = 50
	// whyMax is the number of decisions that a page shows. The page of changes has the others.
	whyMax = 6
	// sparkPoints is the number of samples in a sparkline: five minutes.
	sparkPoints = 30
)

// measureAge returns how long a measurement of that many items, such as replicas, is reused. An item costs its broker a
// few microseconds, so an open page costs well under 1 % of a core at any size.
func measureAge(items int) time.Duration {
	return 2*time.Second + time.Duration(items)*time.Millisecond
}

// pace remembers the items of the last load, where the metadata does not show their number.
// It is safe for concurrent use.
type pace struct{ items atomic.Int64 }

func (p *pace) maxAge() time.Duration { return measureAge(int(p.items.Load())) }

func (p *pace) set(items int) { p.items.Store(int64(items)) }

func replicasIn(img *fsm.Image) (n int) {
	for b := range img.Brokers() {
		n += img.NumReplicasOf(b.ID)
	}
	return n
}

// measurement says how complete the measured values of a page are. It is the dot of the template "measurement".
type measurement struct {
	// What names the values, for example "Offsets and sizes".
	What     string
	Err      error
	Warnings []string
	At       time.Time
}

func measurementOf[T any](what string, p part[inspect.Result[T]]) measurement {
	return measurement{What: what, Err: p.Err, Warnings: p.Value.Warnings, At: p.At}
}

// Old reports whether a reader should know the age of the values.
func (m measurement) Old() bool { return m.Err == nil && time.Since(m.At) > sample.Interval }

// notes returns the warnings and the error, for a JSON twin.
func (m measurement) notes() []string {
	if m.Err != nil {
		return []string{strings.ToLower(m.What) + ": " + m.Err.Error()}
	}
	return append([]string{}, m.Warnings...)
}

// awaitAdvice gives doctor a moment, so that a new page already has its findings.
func (c *Console) awaitAdvice(r *request) {
	if !r.Past {
		c.diagnosis(r)
	}
}

func verdictFrom(v past.Verdict) verdict {
	return verdict{toneOf(v.Level), v.Headline, v.Detail, v.Command, v.Finding}
}

func verdictOf(f *finding.Finding) verdict { return verdictFrom(past.VerdictOf(f)) }

// currentVerdict does not call anything healthy while the console cannot follow the metadata.
func (c *Console) currentVerdict(r *request, v past.Verdict) verdict {
	status := c.past.Status()
	if !r.Past && status.Cause != "" && (v.Level == finding.LevelOK || v.Level == finding.LevelNote) {
		return verdict{toneWarn, "This page may be outdated.", human.Sentences(status.Cause), advice.Args{"skiff", "doctor"}, nil}
	}
	return verdictFrom(v)
}

// currentImage returns the newest metadata, or nil.
func (c *Console) currentImage(ctx context.Context) *fsm.Image {
	m, err := c.past.At(ctx, "")
	if err != nil {
		return nil // every page shows why
	}
	return m.Image
}

// traffic is the dot of the template "traffic". It is empty in the past.
type traffic struct {
	live.Traffic
	Chart chart `json:"-"`
}

// Idle reports whether there are samples, and all are zero.
func (t traffic) Idle() bool {
	all := slices.Concat(t.RecordsIn, t.BytesOut, t.ReplicationBytesOut)
	return len(all) > 0 && !slices.ContainsFunc(all, func(p sample.Point) bool { return p.Value > 0 })
}

// rate is a series of rates as a table shows it.
type rate sample.Series

// Now returns the newest value, or nil if the last readings have failed.
func (s rate) Now() *float64 {
	if len(s) == 0 || time.Since(time.UnixMilli(s[len(s)-1].TimeMs)) > 3*sample.Interval {
		return nil
	}
	return &s[len(s)-1].Value
}

// Text formats the newest value.
func (s rate) Text() string {
	if now := s.Now(); now != nil {
		return human.Rate(*now)
	}
	return ""
}

// Spark returns the points of a polyline in a box of 60 by 16, or "" if there is nothing to draw.
func (s rate) Spark() string {
	s = s[max(0, len(s)-sparkPoints):]
	top := 0.0
	for _, p := range s {
		top = max(top, p.Value)
	}
	if top == 0 || len(s) < 2 || s.Now() == nil {
		return ""
	}
	points := make([]string, len(s))
	for i, p := range s {
		points[i] = fmt.Sprintf("%.1f,%.1f", 60*float64(i)/float64(len(s)-1), 15-14*p.Value/top)
	}
	return strings.Join(points, " ")
}

// draw adds a line to a chart. The first line sets the times; the others must be from the same readings.
func (c *chart) draw(label string, points sample.Series) {
	values := map[int64]float64{}
	for i, p := range points {
		if values[p.TimeMs/1000] = p.Value; len(c.Series) > 0 {
			continue
		}
		if i > 0 && !points.Follows(i) {
			c.Times = append(c.Times, p.TimeMs/1000-1) // a time without a value interrupts the line
		}
		c.Times = append(c.Times, p.TimeMs/1000)
	}
	line := series{Label: label}
	for _, t := range c.Times {
		value, ok := values[t]
		if !ok {
			value = math.NaN()
		}
		line.Values = append(line.Values, value)
	}
	c.Series = append(c.Series, line)
}

// runningMove is a row of the overview's running moves.
type runningMove struct {
	past.Move
	// Copied is for example "41% of 2.0 GiB". It and Reason are empty if they are unknown.
	Copied string `json:"copied"`
	Reason string `json:"reason"`
}

// runningMoves returns the first running moves. Only the present has their progress.
func (c *Console) runningMoves(r *request) []runningMove {
	rows, moves := []runningMove{}, r.moment.Summary().Moves(overviewMoves)
	if len(moves) == 0 {
		return rows
	}
	copied := measureMoves(r, c.cluster, moves)
	for _, m := range moves {
		row := runningMove{Move: m, Copied: copied[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}]}
		for _, e := range r.moment.Changes(past.Query{Subject: past.Partition(m.Topic, m.Partition), UntilGap: true}).Events {
			if slices.ContainsFunc(e.Detail.GetChanges(), inspect.StartsMove) {
				row.Reason = e.Cause
				break
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// measureMoves omits the sizes that it cannot read.
// The verdict of the page already names a broker that does not respond.
func measureMoves(r *request, cluster *inspect.Cluster, shown []past.Move) map[inspect.PartitionID]string {
	facts := explain.Facts{Image: r.Image}
	return fetch(r, "moves", measureAge(len(shown)), func(ctx context.Context) (map[inspect.PartitionID]string, error) {
		moves := slices.DeleteFunc(inspect.MovesOf(facts), func(m inspect.Move) bool {
			return !slices.ContainsFunc(shown, func(s past.Move) bool { return s.Topic == m.Topic && s.Partition == m.Partition })
		})
		cluster.MeasureMoves(ctx, facts, moves)
		copied := map[inspect.PartitionID]string{}
		for _, m := range moves {
			if share, total := m.Progress(); total != "" {
				copied[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}] = fmt.Sprintf("%s of %s", share, total)
			}
		}
		return copied, nil
	})().Value
}
