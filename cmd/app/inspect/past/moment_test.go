package past

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func offsetsOf(events []Event) (list []int64) {
	for _, e := range events {
		list = append(list, e.Offset)
	}
	return list
}

func TestQueriesSelectEvents(t *testing.T) {
	w := newWorld(t, Limits{BlockRecords: 4})
	orders, archive := w.create("orders", 12), w.create("Orders-old", 1)
	one, eleven := w.add("broker", "isr_altered",
		w.isr("orders", 1, 1, 2)), w.add("broker", "isr_altered", w.isr("orders", 11, 1, 2))
	back, config := w.add("broker", "isr_altered", w.isr("orders", 1, 1, 2, 3),
		w.isr("orders", 11, 1, 2, 3)), w.minISR("orders", "2")
	for _, c := range []struct {
		query Query
		want  []int64
	}{
		{Query{Text: "orders-1"}, []int64{config, back, one, orders}},
		{Query{Text: "ORDERS-OLD"}, []int64{archive}},
		{Query{Text: "user:alice somerequest"}, []int64{archive, orders}},
		{Query{Text: "alice min.insync"}, nil},
		{Query{Text: "orders isr_altered"}, []int64{back, eleven, one}},
		{Query{Text: `"`}, nil}, // a tag of the encoding
		{Query{Text: "Broker 2"}, []int64{5, 4}},
		{Query{Subject: Topic("orders")}, []int64{config, back, eleven, one, orders}},
		{Query{Subject: Topic("order")}, nil},
		{Query{Subject: Topic("orders"), Text: "bob"}, []int64{config}},
		{Query{Failures: true}, []int64{eleven, one}},
		{Query{Lane: LaneOperators}, []int64{config, archive, orders}},
		{Query{Lane: LanePartitions, Before: back}, []int64{eleven, one}},
		{Query{Lane: LaneQuorum}, []int64{1}},
	} {
		if got := offsetsOf(w.now().Changes(c.query).Events); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v, want %v", c.query, got, c.want)
		}
	}
	if got := offsetsOf(w.at(back).Why(Partition("orders", 11), 2)); !slices.Equal(got, []int64{eleven, back}) {
		t.Errorf("the causes of orders-11 are %v", got)
	}
	e := w.at(back).Changes(Query{Limit: 1, ChangesMax: 1}).Events[0]
	if d := e.Detail; e.Effect != "2 partitions changed: broker 3 joined the ISR" ||
		d.GetChangesLeftOut() != 1 || d.GetChanges()[0].GetText() != "orders-1: ISR [1 2] -> [1 2 3]" {
		t.Errorf("the event is %+v", e)
	}
}

func TestPagesAndStepsVisitEveryChangeOnce(t *testing.T) {
	w := newWorld(t, Limits{BlockRecords: 7})
	want := []int64{1, 2, 3, 4, 5, 6, 7, w.create("orders", 3)}
	for i := range 2 * eventsMax {
		if want = append(want, w.minISR("orders", fmt.Sprint(1+i%2))); i%50 == 0 {
			w.claim(101, 1) // a repeated claim is not a change
		}
	}
	var paged, forward, backward []int64
	for q := (Query{Limit: 1 << 30, Before: 1 << 30}); q.Before > 0; {
		page := w.now().Changes(q)
		if len(page.Events) > eventsMax {
			t.Fatalf("a page has %d events", len(page.Events))
		}
		paged, q.Before = append(paged, offsetsOf(page.Events)...), page.Older
	}
	for m := w.at(0); m.Next >= 0; m = w.at(m.Next) {
		forward = append(forward, m.Next)
	}
	for m := w.now(); m.Previous >= 0; m = w.at(m.Previous) {
		backward = append(backward, m.Offset)
	}
	slices.Reverse(paged)
	slices.Reverse(backward)
	if !slices.Equal(paged, want) || !slices.Equal(forward, want) || !slices.Equal(backward, want) {
		t.Errorf("want %v\npaged %v\nforward %v\nbackward %v", want, paged, forward, backward)
	}
}

func TestMarksShowTheFailureOfABucket(t *testing.T) {
	w := newWorld(t, Limits{})
	w.create("orders", 2)
	died := w.fence(3, true, w.isr("orders", 0, 1, 2), w.isr("orders", 1, 1, 2))
	w.register(3)
	var got []string
	for _, m := range w.at(1).Marks(Window{Buckets: 2}).Marks {
		got = append(got, fmt.Sprint(m.Lane, " ", m.Bucket, m.Events, m.Changes, m.Failure, m.Offset))
	}
	want := []string{"quorum 0 1 1 false 1", "brokers 0 4 4 false 5", fmt.Sprint("brokers 1 4 4 true ",
		died), fmt.Sprint("partitions 1 1 2 true ", died), "operators 1 1 1 false 10"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	marks := w.now().Marks(Window{From: time.Unix(10, 0), Buckets: 1 << 30})
	if len(marks.Marks) != 1 || marks.Buckets != bucketsMax {
		t.Errorf("the last second has %+v", marks)
	}
}

func TestTermsSpanGaps(t *testing.T) {
	w := newWorld(t, Limits{})
	late := NewBuilder(Limits{})
	late.Begin(w.Image())
	second := w.claim(102, 2)
	w.claim(102, 2)
	late.Begin(w.Image())
	w.create("orders", 1)
	w.minISR("orders", "2")
	late.Begin(w.Image())
	w.claim(103, 4)
	format := func(terms []Term) (text string) {
		for _, term := range terms {
			text += fmt.Sprintf("%d:%d from %d until %d; ",
				term.ControllerEpoch, term.Node, term.From.Time.Unix(), max(term.Until.Unix(), 0))
		}
		return text
	}
	for want, terms := range map[string][]Term{
		"4:103 from 12 until 0; 2:102 from 8 until 12; 1:101 from 1 until 8; ": w.now().Terms(9),
		"2:102 from 8 until 0; ":                       w.at(second).Terms(1),
		"2:102 from 9 until 0; 1:101 from 7 until 9; ": late.Timeline().Now().Terms(9),
	} {
		if got := format(terms); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVerdictNamesTheCauseAndTheEffect(t *testing.T) {
	w := newWorld(t, Limits{})
	check := func(want ...string) {
		t.Helper()
		m := w.now()
		v := m.Verdict()
		got := strings.Join([]string{string(v.Level), v.Headline, v.Detail, v.Command.String()}, "|")
		if got != strings.Join(want, "|") {
			t.Errorf("the verdict is %q", got)
		}
		if fresh := summarize(m.Image, nil); !reflect.DeepEqual(m.Summary(), fresh) {
			t.Errorf("the summary is %+v, and without an earlier one %+v", m.Summary(), fresh)
		}
	}
	check("ok", "Everything works.", "There are no topics yet.", "")
	w.create("a", 1)
	w.create("b", 2)
	check("ok", "Everything works.", "3 partitions on 3 brokers are fully replicated.", "")
	lagging := w.add("broker", "isr_altered", w.isr("b", 1, 1, 2))
	check("warning", "Some replicas are out of sync.",
		"1 partition has 2 of 3 replicas in sync. It accepts writes.", "skiff explain b-1")
	w.fence(3, true, w.isr("a", 0, 1, 2), w.isr("b", 0, 1, 2))
	check("warning", "Broker 3 is down.",
		"3 partitions have 2 of 3 replicas in sync. All of them accept writes.", "skiff explain broker 3")
	w.register(3)
	w.minISR("a", "3")
	check("failure", "Broker 3 is starting.",
		"1 partition is below min.insync.replicas and refuses writes with acks=all. 2 partitions have 2 of 3 replicas in sync. These accept writes.", "skiff explain broker 3")
	w.fence(3, false)
	w.add("controller", "x", w.change("a", 0, &metadatav1.PartitionChange{Leader: new(int32(-1))}), w.isr("b", 0, 1),
		w.change("b", 1, &metadatav1.PartitionChange{AddingReplicas: &metadatav1.BrokerIDs{Ids: []int32{3}}}))
	check("failure", "Some partitions are offline.",
		"1 partition has no leader. 1 partition has 1 of 3 replicas in sync. It accepts writes. 1 partition is moving.",
		"skiff explain a-0")
	s := w.now().Summary()
	b, _ := s.Broker(3)
	if b != (BrokerSummary{ID: 3, Replicas: 3, OutOfSync: 2}) || len(s.Moves(5)) != 1 || len(s.Moves(0)) != 0 {
		t.Errorf("broker 3 is %+v, and the moves are %v", b, s.Moves(5))
	}
	if got, want := w.at(lagging).Verdict().Command.String(), fmt.Sprint("skiff explain b-1 --as-of ",
		lagging); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBrokersAreJoinedByState(t *testing.T) {
	got := BrokersAre(map[int32]string{1: "down", 3: "starting", 2: "down", 4: "down"})
	if got != "brokers 1, 2 and 4 are down, and broker 3 is starting" {
		t.Errorf("got %q", got)
	}
}
