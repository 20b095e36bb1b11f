package live

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// A diagnosis connects to each broker, so its interval grows with their number. That keeps its cost for the cluster
	// below 1 % of a core.
	diagnosisInterval, diagnosisPerBroker = 5 * time.Second, 500 * time.Millisecond
	// diagnosisPause is the least time between two diagnoses, however often the cluster changes.
	diagnosisPause = time.Second
)

// Diagnosis is a result of [doctor.Examine] with the facts behind it. Callers share these, and must not modify them.
type Diagnosis struct {
	*doctor.Report
	Quorum doctor.Quorum `json:"quorum"`
	// Time is when it was finished, and Offset is the metadata that it is based on.
	Time   time.Time `json:"time"`
	Offset int64     `json:"metadata_offset"`
	// Stale is set if the cluster has visibly changed since, or if no page has asked for a while. A new one is
	// on its way.
	Stale bool `json:"stale"`

	// situation is what the View showed at the start.
	situation situation
}

// situation is the part of a View that makes a diagnosis stale when it changes.
type situation struct {
	state ViewState
	node  int32
	// inactive has the brokers that are not active, and harm the kinds of unhealthy partitions.
	inactive  string
	harm      [3]bool
	confirmed bool
}

// situation also returns the newest image, which may be nil.
func (v *View) situation() (situation, *fsm.Image) {
	v.mu.Lock()
	t, s := v.timeline, situation{state: v.status.State, node: v.status.Node}
	v.mu.Unlock()
	if t == nil {
		return s, nil
	}
	for b := range t.Image().Brokers() {
		if !b.Active() {
			s.inactive += fmt.Sprintln(b.ID, b.Epoch, b.Fenced, b.HeldFenced())
		}
	}
	n := t.Now().Summary()
	s.harm, s.confirmed = [3]bool{n.Leaderless > 0, n.BelowMinISR > 0, n.UnderReplicated > 0}, t.Image().Confirmed()
	return s, t.Image()
}

// Doctor returns the latest diagnosis, or nil before the first. It does not block: if that diagnosis is due, it starts
// the next one. So the cluster is examined only while a caller keeps asking.
func (v *View) Doctor() *Diagnosis {
	now, img := v.situation()
	v.mu.Lock()
	last := v.diagnosis
	v.mu.Unlock()
	if last == nil {
		wake(v.examine)
		return nil
	}
	interval := diagnosisInterval
	if img != nil {
		interval = max(interval, time.Duration(img.NumBrokers())*diagnosisPerBroker)
	}
	d, age := *last, time.Since(last.Time)
	if d.Stale = d.situation != now || age > 2*interval+v.cluster.Config().Timeout; d.Stale || age >= interval {
		wake(v.examine)
	}
	return &d
}

// diagnose examines the cluster when Doctor asks for it.
func (v *View) diagnose(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.examine:
		}
		before, img := v.situation()
		limited, cancel := context.WithTimeout(ctx, v.cluster.Config().Timeout)
		report, quorum, err := doctor.ExamineAt(limited, v.cluster, img, v.groupNotes)
		cancel()
		if err != nil || ctx.Err() != nil {
			return // it fails only without the addresses of a quorum, and Run has checked those
		}
		d := &Diagnosis{Report: report, Quorum: quorum, Time: time.Now(), situation: before}
		if img != nil {
			d.Offset = img.AppliedOffset()
		}
		select {
		case <-v.examine: // this diagnosis has answered that request
		default:
		}
		v.update(func() bool {
			last := v.diagnosis
			v.diagnosis = d
			return last == nil || last.situation != before ||
				d.Time.Sub(last.Time) > 2*diagnosisInterval || !reflect.DeepEqual(last.Report, d.Report)
		})
		sleep.For(ctx, diagnosisPause)
	}
}

// Explain is like [doctor.Explain], but works from memory and ignores q.Moment. For a live moment it adds the findings
// of the latest diagnosis.
func (v *View) Explain(m *past.Moment, q doctor.Question) ([]explain.Explanation, error) {
	var brokers []int32
	for b := range m.Image.Brokers() {
		brokers = append(brokers, b.ID)
	}
	facts := v.Facts(m, brokers...)
	if q.Broker != nil {
		facts.Fencings = eventsOf(m, past.Broker(*q.Broker), 1)
		return []explain.Explanation{explain.Broker(facts, *q.Broker)}, nil
	}
	if q.Partition == nil {
		q.Topic, q.Partition = inspect.PartitionOf(q.Topic, inspect.TopicIn(m.Image))
	}
	topic, exists := m.Image.TopicByName(q.Topic)
	if !exists {
		story := explain.Topic(eventsOf(m, past.Topic(q.Topic), 1), q.Topic)
		return []explain.Explanation{{Subject: q.Topic, State: "does not exist", Because: []string{}, Needs: []string{}, Story: story}}, nil
	}
	subject := past.Topic(q.Topic)
	if q.Partition != nil {
		subject = past.Partition(q.Topic, *q.Partition)
	}
	facts.Events = eventsOf(m, subject, int(topic.NumPartitions())+2) // with the topic itself and its configs
	return doctor.ExplainPartitions(facts, topic, q.Partition)
}

// eventsOf returns the newest events of a subject, oldest first.
func eventsOf(m *past.Moment, s past.Subject, changesMax int) (list []*quorumv1.HistoryEvent) {
	for _, e := range slices.Backward(m.Changes(past.Query{Subject: s, UntilGap: true, Limit: doctor.StoryEvents, ChangesMax: changesMax}).Events) {
		list = append(list, e.Detail)
	}
	return list
}

// SetGroupNotes gives the next diagnosis a result of [doctor.GroupNotes]. A View does not sample groups itself.
func (v *View) SetGroupNotes(notes []*finding.Finding) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.groups = notes
}

func (v *View) groupNotes() []*finding.Finding {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.groups
}
