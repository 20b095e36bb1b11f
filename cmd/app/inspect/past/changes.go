package past

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Limits of a [Query] (I20).
const (
	defaultEvents  = 50
	eventsMax      = 200
	defaultChanges = 5
	changesMax     = 1000
	wordsMax       = 8
)

// Event is one decision of the controller, and one step of the time line.
type Event struct {
	// Offset is that of its last record, so the moment at Offset includes the event.
	Offset  int64     `json:"metadata_offset"`
	Time    time.Time `json:"time"`
	Lane    Lane      `json:"lane"`
	Failure bool      `json:"failure"`
	// Cause is the reason of the decision. Effect sums up all its changes, and is empty if they are not public.
	Cause  string `json:"cause"`
	Effect string `json:"effect"`
	// Detail has the event as `skiff history` gets it, with the changes that the query selects.
	Detail *quorumv1.HistoryEvent `json:"-"`
}

// Subject selects the changes of one thing. The zero value selects all.
type Subject struct {
	// kind and name are as in a HistoryChange, and config is the subject of a change of its configs.
	kind, name, config string
	// partition is -1 for a whole topic.
	partition int32
	// needed is a flag that all of its steps have, or 0.
	needed stepFlags
}

// Broker selects the changes of a broker's registration and configs.
func Broker(id int32) Subject {
	name := fmt.Sprint(id)
	return Subject{kind: "broker", name: name, config: fsm.BrokerResource(name).String(), needed: ofBroker}
}

// Topic selects the changes of a topic, its configs and its partitions.
func Topic(name string) Subject { return Partition(name, -1) }

// Partition is like Topic, but omits the other partitions.
func Partition(topic string, n int32) Subject {
	return Subject{kind: "topic", name: topic, config: fsm.TopicResource(topic).String(), partition: n}
}

// Query selects events. The zero value selects the newest.
type Query struct {
	// Text has words that must all occur in a name, a change, the reason, the principal or the request, in any case.
	// "broker 2" and the name of a partition mean that Subject.
	Text    string
	Subject Subject
	// Lane is empty for all lanes.
	Lane     Lane
	Failures bool
	// Before excludes the events from this offset on, unless it is 0.
	Before int64
	// UntilGap excludes the events before the last gap.
	// They cannot be named as causes, because the gap may hide a later one.
	UntilGap bool
	// Limit is the number of events: 50 by default, and at most 200.
	Limit int
	// ChangesMax limits the changes in each Event.Detail. The default is 5.
	ChangesMax int
}

// Page is a part of the events that match a query, newest first.
type Page struct {
	Events []Event `json:"events"`
	// Older is Query.Before of the next page, or 0 if there is no such page.
	Older int64 `json:"older"`
}

// Changes returns the events up to the moment that match q.
func (m *Moment) Changes(q Query) Page {
	f := newFilter(q, m.Image)
	limit, until := min(cmp.Or(max(q.Limit, 0), defaultEvents), eventsMax), m.Offset
	if q.Before > 0 {
		until = min(until, q.Before-1)
	}
	page := Page{Events: []Event{}}
	for s := range m.timeline.backward(until, f.Subject.needed, q.UntilGap) {
		if !f.mayMatch(s) {
			continue
		}
		e, ok := f.eventOf(s)
		if ok && len(page.Events) == limit {
			page.Older = page.Events[limit-1].Offset
			break
		}
		if ok {
			page.Events = append(page.Events, e)
		}
	}
	return page
}

// Why returns the newest events of a subject between the last gap and the moment, oldest first. limit is as in [Query].
func (m *Moment) Why(s Subject, limit int) []Event {
	events := m.Changes(Query{Subject: s, UntilGap: true, Limit: limit}).Events
	slices.Reverse(events)
	return events
}

// filter is a Query that is ready for use by one goroutine.
type filter struct {
	Query
	// words are in lower case.
	words []string
	// lower is a buffer for the text of one step.
	lower []byte
}

func newFilter(q Query, img *fsm.Image) *filter {
	q.ChangesMax = min(cmp.Or(max(q.ChangesMax, 0), defaultChanges), changesMax)
	f, words := &filter{Query: q}, strings.Fields(q.Text)
	if s, ok := subjectIn(words, img); ok && q.Subject == (Subject{}) {
		f.Subject = s
		return f
	}
	for _, w := range words[:min(len(words), wordsMax)] {
		f.words = append(f.words, string(appendLower(nil, w)))
	}
	return f
}

// subjectIn recognises "broker 2", and "orders-3" unless a topic has that name.
func subjectIn(words []string, img *fsm.Image) (Subject, bool) {
	if len(words) == 2 && strings.EqualFold(words[0], "broker") {
		id, err := strconv.ParseUint(words[1], 10, 31)
		return Broker(int32(id)), err == nil
	}
	if len(words) != 1 || !strings.Contains(words[0], "-") {
		return Subject{}, false
	}
	name, at := words[0], strings.LastIndexByte(words[0], '-')
	n, err := strconv.ParseUint(name[at+1:], 10, 31)
	_, isTopic := img.TopicByName(name)
	_, hasTopic := img.TopicByName(name[:at])
	return Partition(name[:at], int32(n)), err == nil && hasTopic && !isTopic
}

// appendLower appends text with its ASCII letters in lower case.
// Unlike bytes.ToLower, it keeps encoded messages intact.
func appendLower[T string | []byte](to []byte, text T) []byte {
	start := len(to)
	to = append(to, text...)
	for i, c := range to[start:] {
		if c-'A' <= 'Z'-'A' {
			to[start+i] = c + ('a' - 'A')
		}
	}
	return to
}

// mayMatch excludes most steps without decoding them.
func (f *filter) mayMatch(s *step) bool {
	if f.Failures && !s.is(failure) || f.Lane != "" && !s.inLane(f.Lane) {
		return false
	}
	switch f.Subject.kind {
	case "broker":
		if !s.is(ofBroker) {
			return false
		}
	case "topic":
		if !f.hasPartition(s) && (!s.is(ofTopic) || !bytes.Contains(s.detail, []byte(f.Subject.name))) {
			return false
		}
	}
	if len(f.words) == 0 {
		return true
	}
	f.lower = appendLower(f.lower[:0], s.detail)
	return f.hasWords(s)
}

func (f *filter) hasPartition(s *step) bool {
	if n := f.Subject.partition; n >= 0 && s.numbers&numberBit(n) == 0 {
		return false
	}
	for i := range s.partitions {
		if f.selects(&s.partitions[i]) {
			return true
		}
	}
	return false
}

// selects reports whether the subject includes a partition. As in `skiff history`, only a subject lists the partitions
// of a created or deleted topic.
func (f *filter) selects(c *partitionChange) bool {
	if f.Subject.kind == "" {
		return !c.withTopic
	}
	return f.Subject.kind == "topic" &&
		(f.Subject.partition == c.number || f.Subject.partition < 0) && f.Subject.name == c.topic
}

// hasWords reports whether each word is in f.lower or in the name of a changed topic.
func (f *filter) hasWords(s *step) bool {
	for i := range s.partitions {
		if topic := s.partitions[i].topic; i == 0 || topic != s.partitions[i-1].topic {
			f.lower = appendLower(append(f.lower, " partition "...), topic)
		}
	}
	return !slices.ContainsFunc(f.words, func(w string) bool { return !bytes.Contains(f.lower, []byte(w)) })
}

// eventOf decodes a step that has passed mayMatch, and reports whether it matches.
func (f *filter) eventOf(s *step) (Event, bool) {
	d := s.event()
	if len(f.words) > 0 { // mayMatch has also searched the tags and lengths of the encoding
		texts := []string{d.GetReason().GetCode(), d.GetReason().GetText(), d.GetCause().GetPrincipal(), d.GetCause().GetClientAddress(), d.GetCause().GetRequestKind()}
		for _, c := range d.GetChanges() {
			texts = append(texts, c.GetKind(), c.GetSubject(), c.GetText())
		}
		if f.lower = appendLower(f.lower[:0], strings.Join(texts, " ")); !f.hasWords(s) {
			return Event{}, false
		}
	}
	e := Event{Offset: s.last, Time: timeOf(s.timeMs), Lane: Lanes[s.lane], Failure: s.is(failure), Cause: explain.Reason(d), Effect: s.effect(d), Detail: d}
	if subject := f.Subject; subject.kind != "" {
		d.Changes = slices.DeleteFunc(d.Changes, func(c *quorumv1.HistoryChange) bool {
			return (c.GetKind() != subject.kind || c.GetSubject() != subject.name) &&
				(c.GetKind() != "config" || c.GetSubject() != subject.config)
		})
	}
	total := len(d.GetChanges())
	d.Changes = d.GetChanges()[:min(total, f.ChangesMax)]
	for _, c := range f.partitionsOf(s) {
		if total++; total <= f.ChangesMax {
			d.Changes = append(d.Changes, c.describe())
		}
	}
	d.ChangesLeftOut = int32(total - len(d.GetChanges()))
	return e, total > 0 || f.Subject.kind == ""
}

// partitionsOf returns the selected partitions. Those with a word in their topic's name come first.
func (f *filter) partitionsOf(s *step) []*partitionChange {
	var named, others []*partitionChange
	topic, hasWord := "", false
	for i := range s.partitions {
		c := &s.partitions[i]
		if !f.selects(c) {
			continue
		}
		if c.topic != topic {
			topic = c.topic
			hasWord = slices.ContainsFunc(f.words, func(w string) bool { return strings.Contains(strings.ToLower(topic), w) })
		}
		if hasWord {
			named = append(named, c)
		} else {
			others = append(others, c)
		}
	}
	return append(named, others...)
}

// effect sums up all changes of the step. d is its event.
func (s *step) effect(d *quorumv1.HistoryEvent) string {
	const listedMax = 2
	var parts []string
	for _, c := range d.GetChanges()[:min(len(d.GetChanges()), listedMax)] {
		parts = append(parts, c.GetText())
	}
	if more := len(d.GetChanges()) - listedMax; more > 0 {
		parts = append(parts, fmt.Sprintf("%d more", more))
	}
	if s.changedPartitions == 1 {
		parts = append(parts, s.partitions[slices.IndexFunc(s.partitions, func(c partitionChange) bool { return !c.withTopic })].describe().GetText())
	} else if s.changedPartitions > 1 {
		parts = append(parts, s.partitionEffect)
	}
	return strings.Join(parts, "; ")
}
