// Package refusal lists what a broker has recently refused or failed to do, by reason.
//
// Every warning and error of the broker's log feeds the list, and so does every error code in a response. A new limit
// or background task is therefore visible in `skiff doctor` without further code.
// rules.go has the exceptions and the advice.
package refusal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// ongoingFor is how long a reason counts as ongoing after an event. Clients retry more often than that.
	ongoingFor = 15 * time.Second
	// settleTime replaces it once Event.Holds is false, because a broker at a limit often drops below it for a moment.
	settleTime = 3 * time.Second
	// noteAge and problemAge are how long a reason is reported after an event. The latter spans two runs of retention.
	noteAge, problemAge = 2 * time.Minute, 6 * time.Minute
	// A routine reason is reported when it has lasted for routineSpan, without a pause of routinePause.
	routineSpan, routinePause = 12 * time.Second, 6 * time.Second
	// exampleInterval limits how often a flood of events formats an example.
	exampleInterval = 100 * time.Millisecond
	// reasonsMax protects the list and the metric from a log message that is not a constant (I20).
	reasonsMax = 512
	// valueBytesMax and exampleBytesMax bound one field and all fields of an example.
	valueBytesMax, exampleBytesMax = 256, 640
)

// Event is one refusal or failure.
type Event struct {
	// Reason is a constant: a log message, or the name of a Kafka error code. Kind divides it, and may be empty. A client
	// must not choose either.
	Reason, Kind string
	// Fields are pairs of a name and a value, as in a log line. The field "fix" is the next step.
	Fields []any
	// Severe makes a reason without a rule a problem, instead of a note.
	Severe bool
	// Holds reports whether the cause still exists. It may be nil, and must not block.
	Holds func() bool
}

// List has one entry for each reason, so a flood of one cannot displace another. It is safe for concurrent use.
type List struct {
	began chan struct{}

	mu      sync.Mutex
	entries map[key]entry // guarded by mu
}

type key struct{ reason, kind string }

// overflow counts the reasons above reasonsMax. It always has an entry, so that the metric exists.
var overflow = key{reason: "other reasons"}

func (k key) String() string { return strings.TrimSuffix(k.reason+": "+k.kind, ": ") }

type entry struct {
	rule
	// total counts all events, and count those since first.
	total, count         int64
	first, last, sampled time.Time
	example              example
	holds                func() bool
}

// Began receives a value when a reason occurs after a pause, so that the broker can report it at once.
func (l *List) Began() <-chan struct{} { return l.began }

// Add records an event.
func (l *List) Add(event Event) {
	r, now := ruleOf(event), time.Now()
	if r.level == omitted {
		return
	}
	k, sample, began := l.count(key{event.Reason, event.Kind}, r, now)
	if !sample {
		return
	}
	latest := format(event.Fields) // without the lock, because it calls methods of the values
	l.mu.Lock()
	e := l.entries[k]
	e.example, e.holds = latest, event.Holds
	l.entries[k] = e
	l.mu.Unlock()
	if began && r.level != routine {
		select {
		case l.began <- struct{}{}:
		default:
		}
	}
}

// count counts an event.
// It returns the key of its entry, whether it is the next example, and whether it follows a pause.
func (l *List) count(k key, r rule, now time.Time) (_ key, sample, began bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.entries[k]; !known && len(l.entries) >= reasonsMax {
		k, r = overflow, rule{level: problem}
	}
	e := l.entries[k]
	pause := now.Sub(e.last)
	if pause > noteAge || r.level == routine && pause > routinePause {
		e = entry{rule: r, total: e.total, first: now}
	}
	e.total, e.count, e.last = e.total+1, e.count+1, now
	if sample = now.Sub(e.sampled) >= exampleInterval; sample {
		e.sampled = now
	}
	l.entries[k] = e
	return k, sample, pause >= settleTime
}

func (l *List) snapshot() map[key]entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.entries)
}

// Report returns the recent reasons. Those that a client can cause at will come last, so that a shortened list keeps
// the others.
//
// states are the problems that exist now, whether or not a client has met them. Each call counts them in Totals.
func (l *List) Report(states ...Event) (list []*quorumv1.Refusal) {
	now := time.Now()
	for _, s := range states {
		l.count(key{s.Reason, s.Kind}, rule{level: state}, now)
		x := format(s.Fields)
		list = append(list,
			&quorumv1.Refusal{Reason: key{s.Reason, s.Kind}.String(), Severe: true, Ongoing: true, Example: x.text, Fix: x.fix})
	}
	for k, e := range l.snapshot() {
		if listed, ongoing := e.at(now); listed {
			list = append(list, &quorumv1.Refusal{
				Reason: k.String(), Severe: e.level == problem, Ongoing: ongoing,
				BlocksConnections: e.blocksConnections, Count: e.count,
				FirstAgeMs: now.Sub(e.first).Milliseconds(), LastAgeMs: now.Sub(e.last).Milliseconds(),
				Example: e.example.text, Fix: cmp.Or(e.example.fix, e.fix), Command: strings.Fields(e.command),
				Topic: e.example.topic, Partition: e.example.partition, Group: e.example.group,
			})
		}
	}
	rank := func(r *quorumv1.Refusal) int {
		return slices.Index([]bool{r.GetSevere() && r.GetOngoing(), r.GetOngoing() && r.GetBlocksConnections(), r.GetSevere(), true}, true)
	}
	slices.SortFunc(list, func(a, b *quorumv1.Refusal) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.GetLastAgeMs(), b.GetLastAgeMs()),
			cmp.Compare(a.GetReason(), b.GetReason()))
	})
	return list
}

// at returns whether a report lists the entry, and whether its reason is ongoing.
func (e entry) at(now time.Time) (listed, ongoing bool) {
	age := now.Sub(e.last)
	if e.level == state || age > problemAge || age > noteAge && e.level != problem {
		return false, false
	}
	holds := e.holds != nil && e.holds()
	ongoing = holds || age < settleTime || e.holds == nil && age < ongoingFor
	if e.level == routine {
		return ongoing && e.last.Sub(e.first) >= routineSpan || holds && now.Sub(e.first) >= time.Second, ongoing
	}
	return true, ongoing
}

// Totals calls f with the number of events of each reason since the start. The level is routine, note or problem.
func (l *List) Totals(f func(reason, level string, total int64)) {
	for k, e := range l.snapshot() {
		f(k.String(), levelNames[e.level], e.total)
	}
}

// example has the fields of an event as one printable line, and some of them separately.
type example struct{ text, fix, topic, partition, group string }

// format omits the details of a panic, because they can contain anything.
func format(fields []any) (x example) {
	var parts []string
	subjects := map[string]*string{"topic": &x.topic, "partition": &x.partition, "group": &x.group}
	for ; len(fields) >= 2; fields = fields[2:] {
		name, value := fmt.Sprint(fields[0]), fmt.Sprint(fields[1])
		if name == "fix" {
			x.fix = cut(value, exampleBytesMax)
		}
		if value == "" || slices.Contains([]string{"fix", "stack", "panic"}, name) {
			continue
		}
		value = strings.ReplaceAll(cut(value, valueBytesMax), "`", "'") // a client's text must not look like a command to run
		quoted := strconv.Quote(value)
		plain := len(quoted) == len(value)+2
		if subject := subjects[name]; subject != nil && plain {
			*subject = value
		}
		if !plain || strings.Contains(value, " ") {
			value = quoted
		}
		parts = append(parts, name+"="+value)
	}
	if _, err := strconv.Atoi(x.partition); err == nil && x.topic != "" {
		x.partition = x.topic + "-" + x.partition
	} else if err == nil {
		x.partition = ""
	}
	x.text = cut(strings.Join(parts, " "), exampleBytesMax)
	return x
}

func cut(s string, n int) string {
	if len(s) > n {
		s = s[:n/2] + "..." + s[len(s)-n/2:] // an error ends with its cause
	}
	return strings.ToValidUTF8(s, "?")
}

// Logger adds its warnings and errors to a List, whatever the log level. So do the loggers that derive from it.
type Logger struct {
	hclog.Logger
	List *List
}

// Watch wraps a logger with a new List, unless it already has one.
func Watch(logger hclog.Logger) Logger {
	if watched, ok := logger.(Logger); ok {
		return watched
	}
	return Logger{logger, &List{began: make(chan struct{}, 1), entries: map[key]entry{overflow: {rule: rule{level: problem}}}}}
}

// Observe implements loglimit.Observer.
func (l Logger) Observe(level hclog.Level, kind, message string, args []any) hclog.Logger {
	if level >= hclog.Warn {
		l.List.Add(Event{Reason: message, Kind: kind, Fields: slices.Concat(l.ImpliedArgs(), args), Severe: level == hclog.Error})
	}
	return l.Logger
}

// Log implements hclog.Logger.
func (l Logger) Log(level hclog.Level, message string, args ...any) {
	l.Observe(level, "", message, args).Log(level, message, args...)
}

// Warn implements hclog.Logger.
func (l Logger) Warn(message string, args ...any) { l.Log(hclog.Warn, message, args...) }

// Error implements hclog.Logger.
func (l Logger) Error(message string, args ...any) { l.Log(hclog.Error, message, args...) }

// With implements hclog.Logger.
func (l Logger) With(args ...any) hclog.Logger { return Logger{l.Logger.With(args...), l.List} }

// Named implements hclog.Logger.
func (l Logger) Named(name string) hclog.Logger { return Logger{l.Logger.Named(name), l.List} }
