package lag

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// lateAfter is the wait of a record that makes a group stuck or slow. It is longer than the commit interval of Kafka
// Streams, 30 s. It is also the default session timeout, so a member that has crashed is gone by then.
const lateAfter = 45 * time.Second

// stuckMembersMax is the number of stuck members that get a symptom of their own.
const stuckMembersMax = 3

// Condition is the result of a diagnosis in a word or two.
type Condition string

// The conditions.
const (
	Healthy Condition = "healthy"
	// Behind means that more samples are needed to tell a stuck group from a slow or a healthy one.
	Behind         Condition = "behind"
	CatchingUp     Condition = "catching up"
	Slow           Condition = "slow"
	Stuck          Condition = "stuck"
	Rebalancing    Condition = "rebalancing"
	WithoutMembers Condition = "without members"
	// OutOfRange means that a committed offset is outside its partition's log.
	OutOfRange Condition = "out of range"
	// WithoutCommits means that partitions with records have no committed offset.
	WithoutCommits Condition = "without commits"
	// Unknown means that the group or the end of a partition could not be read.
	Unknown Condition = "unknown"
)

// Diagnosis says how a group is doing, why, and what to do.
type Diagnosis struct {
	Condition Condition `json:"condition"`
	// Problem reports whether the group needs attention.
	Problem bool `json:"problem"`
	// Provisional reports whether the samples span too little time for a final result.
	Provisional bool `json:"provisional"`
	// Because lists the causes, most important first, and Needs the next steps.
	Because []string `json:"because"`
	Needs   []string `json:"needs"`
	// Notes are facts that need no action.
	Notes []string `json:"notes"`
	// Step belongs to the first cause.
	advice.Step
}

// symptom is one cause with its next step, which may be empty.
type symptom struct {
	condition  Condition
	cause, fix string
	command    advice.Args
	harmless   bool
}

// add records a symptom. The first problem sets the condition. Without a problem, the first symptom does.
func (d *Diagnosis) add(f symptom) {
	at := len(d.Because)
	if at == 0 || !d.Problem && !f.harmless {
		at, d.Condition, d.Problem, d.Step = 0, f.condition, !f.harmless, advice.Step{Fix: f.fix, Command: f.command}
	}
	d.Because = slices.Insert(d.Because, at, f.cause)
	if f.fix != "" && !slices.Contains(d.Needs, f.fix) {
		d.Needs = append(d.Needs, f.fix)
	}
}

// Diagnose sets the lags in seconds and the diagnosis.
func (g *Group) Diagnose() {
	g.setSeconds()
	g.Diagnosis = Diagnosis{Condition: Healthy, Because: []string{}, Needs: []string{}, Notes: []string{}}
	g.checkLeaders()
	switch {
	case g.State == StateEmpty && !g.commitsWithoutMembers():
		g.checkEmpty()
	case g.State != StateEmpty && g.State != stateStable:
		g.checkRebalance()
	default:
		if g.checkStuck(); !g.Diagnosis.Problem {
			g.checkPace()
		}
	}
	g.checkRanges()
	g.checkUnknown()
	g.addNotes()
}

func (g *Group) setSeconds() {
	known := false // a maximum of 0 is true only if no partition has an unknown age
	for i := range g.Offsets {
		o := &g.Offsets[i]
		switch {
		case o.Next != nil && !o.Next.Time.IsZero():
			o.LagSeconds = new(round(max(g.Time.Sub(o.Next.Time).Seconds(), 0)))
		case o.Next != nil || o.Lag != nil && *o.Lag <= 0:
			o.LagSeconds = new(0.0)
		default:
			continue
		}
		if known = known || o.Next != nil; g.LagSeconds == nil || *o.LagSeconds > *g.LagSeconds {
			g.LagSeconds = o.LagSeconds
		}
	}
	if (g.Lag != nil && *g.Lag > 0 || g.Omitted != Omitted{}) && !known {
		g.LagSeconds = nil
	}
}

// where returns the partitions that match.
func (g *Group) where(match func(o *Offset) bool) (list []*Offset) {
	for i := range g.Offsets {
		if match(&g.Offsets[i]) {
			list = append(list, &g.Offsets[i])
		}
	}
	return list
}

func mark(list []*Offset, c Condition) {
	for _, o := range list {
		o.Condition = cmp.Or(o.Condition, c)
	}
}

func (g *Group) checkLeaders() {
	offline := g.where(func(o *Offset) bool { return o.Offline && o.consumed })
	if len(offline) == 0 || g.State == StateEmpty {
		return
	}
	mark(offline, Stuck)
	command := advice.Command("explain", offline[0].Name(), "")
	g.Diagnosis.add(symptom{
		condition: Stuck, cause: "there is no leader for " + partitionNames(offline),
		fix: "`" + command.String() + "` says what the partition needs", command: command,
	})
}

// commitsWithoutMembers reports whether clients that assign partitions themselves, such as Flink, use the group.
func (g *Group) commitsWithoutMembers() bool {
	return g.ProtocolType == "" && g.totals[len(g.totals)-1].committed > g.totals[0].committed
}

func (g *Group) checkEmpty() {
	waiting := g.where((*Offset).waits)
	if len(waiting) == 0 {
		cause := "no consumer has joined"
		if g.Omitted == (Omitted{}) {
			cause += ", and no record is waiting"
		}
		g.Diagnosis.add(symptom{condition: WithoutMembers, cause: cause, harmless: true})
		return
	}
	if !slices.ContainsFunc(waiting, func(o *Offset) bool { return !o.Mirrored }) {
		const cause = "no consumer has joined; the topics follow a mirror, so the consumers may still run on its source"
		g.Diagnosis.add(symptom{condition: WithoutMembers, cause: cause, harmless: true})
		return
	}
	g.Diagnosis.Provisional = g.ProtocolType == "" && g.Trend == nil
	g.Diagnosis.add(symptom{
		condition: WithoutMembers,
		cause:     "no consumer has joined, and the lag is " + human.Count(*g.Lag, "record") + g.Omitted.suffix(),
		fix: "start the group's consumers, unless they assign partitions themselves; if the group is no longer used, run `" +
			g.Command("group delete", "").String() + "`",
	})
}

// isStuck reports whether a record has waited too long without a commit. The record's timestamp counts only until the
// samples have shown progress, because a consumer that works through old records commits at its usual interval.
func (g *Group) isStuck(o *Offset) bool {
	still := o.StillAt(g.Time)
	return o.waits() && (still >= lateAfter || still >= Patience && !o.moved && o.age() >= lateAfter)
}

func (g *Group) checkStuck() {
	stuck := g.where(g.isStuck)
	mark(stuck, Stuck)
	var held, unowned []*Offset
	owned := map[string][]*Offset{}
	for _, o := range stuck {
		switch {
		case o.Member == nil && len(g.Members) > 0:
			unowned = append(unowned, o)
		case o.isHeld():
			held = append(held, o)
		case o.Member == nil:
			owned[""] = append(owned[""], o)
		default:
			owned[*o.Member] = append(owned[*o.Member], o)
		}
	}
	if len(held) > 0 {
		g.Diagnosis.add(heldSymptom(held))
	}
	if len(unowned) > 0 {
		g.Diagnosis.add(symptom{
			condition: Stuck, cause: "no member owns " + partitionNames(unowned),
			fix: "the group's leader assigns new partitions within metadata.max.age.ms, 5 minutes by default; restart a consumer to assign them now",
		})
	}
	if list := owned[""]; len(list) > 0 {
		g.Diagnosis.add(g.stuckSymptom("the application", list))
	}
	stuckMembers := slices.DeleteFunc(slices.Clone(g.Members), func(m Member) bool { return owned[m.ID] == nil })
	for i, m := range stuckMembers {
		if i == stuckMembersMax {
			g.Diagnosis.add(symptom{condition: Stuck, cause: "the same holds for " + human.Count(len(stuckMembers)-i, "more member")})
			break
		}
		g.Diagnosis.add(g.stuckSymptom(m.name(), owned[m.ID]))
	}
}

func heldSymptom(held []*Offset) symptom {
	return symptom{
		condition: Stuck, command: advice.Args{"skiff", "txn", "list", "--state", "Ongoing"},
		cause: fmt.Sprintf("an open transaction blocks read_committed consumers of %s; in %s it starts at offset %d",
			partitionNames(held), held[0].Name(), held[0].Stable),
		fix: "the producer must commit or abort, or reach its transaction.timeout.ms; `skiff txn list --state Ongoing` shows the open transactions, " +
			"and `skiff txn hanging " + held[0].Topic + "` those that no coordinator will end",
	}
}

// stuckSymptom describes the stuck partitions of one member.
// If its other partitions move, a record is the likely cause.
func (g *Group) stuckSymptom(who string, list []*Offset) symptom {
	o := slices.MaxFunc(list, func(a, b *Offset) int { return cmp.Compare(a.age(), b.age()) })
	since := slices.MaxFunc(list, func(a, b *Offset) int { return a.stillSince.Compare(b.stillSince) }).stillSince
	still := human.Duration(g.Time.Sub(since).Round(time.Second))
	f := symptom{
		condition: Stuck, command: advice.Command("topic consume",
			o.Topic, fmt.Sprintf("--partition %d --from %d -n 1", o.Partition, o.NextOffset())),
		cause: fmt.Sprintf("%s has committed nothing for at least %s, and records wait in %s",
			who, still, partitionNames(list)),
		fix: "read the consumer's log, and restart it if it hangs",
	}
	// Member points into g.Members, so the partitions of one member have the same pointer.
	if slices.ContainsFunc(g.Offsets, func(other Offset) bool { return other.Member == o.Member && other.committedAt.After(since) }) {
		f.cause = fmt.Sprintf("%s has not committed %s for at least %s, but has committed other partitions",
			who, partitionNames(list), still)
		f.fix = "check whether the consumer has paused the partition or retries a record"
	}
	f.fix += "; `" + f.command.String() + "` shows the next record"
	return f
}

// checkPace examines a group that is not stuck.
// It measures the lag in seconds of writes, because timestamps can be old.
func (g *Group) checkPace() {
	d, t, waiting := &g.Diagnosis, g.Trend, g.totals[len(g.totals)-1].waiting
	old := g.where(func(o *Offset) bool { return o.waits() && (o.LagSeconds == nil || o.age() >= Patience) })
	if len(old) == 0 {
		return
	}
	unproven := t == nil || slices.ContainsFunc(old, func(o *Offset) bool { return !o.moved })
	lasting := !slices.ContainsFunc(g.totals, func(t total) bool { return t.waiting == 0 })
	far := lasting && t != nil && float64(waiting) >= t.Written*lateAfter.Seconds()
	switch {
	case far && t.Direction == Shrinking:
		d.Provisional = unproven
		d.add(symptom{
			condition: CatchingUp, harmless: true,
			cause: fmt.Sprintf("%s; at that pace the lag is gone in %s",
				g.pace(), human.Seconds(float64(waiting)/max(t.Committed-t.Written, 0.001))),
		})
	case far && !unproven:
		g.addSlow()
	case unproven || lasting && t.Direction == Growing:
		command := g.Command("explain group", "")
		d.Provisional = true
		d.add(symptom{
			condition: Behind, command: command, harmless: !slices.ContainsFunc(old, func(o *Offset) bool { return o.age() >= lateAfter }),
			cause: "records are waiting in " + partitionNames(old),
			fix:   "`" + command.String() + "` watches the group, and says whether it is stuck or slow",
		})
	}
}

func (g *Group) pace() string {
	return fmt.Sprintf("the group commits %s records a second, and producers write %s",
		human.Rate(g.Trend.Committed), human.Rate(g.Trend.Written))
}

func (g *Group) addSlow() {
	f := symptom{condition: Slow, cause: g.pace(), command: g.Command("group describe",
		"--watch"), fix: "make the consumers faster, or add more"}
	if len(g.Members) == 0 {
		g.Diagnosis.add(f)
		return
	}
	lagOf := func(m Member) int64 { return Offset{Lag: m.Lag}.Behind() }
	worst := slices.MaxFunc(g.Members, func(a, b Member) int { return cmp.Compare(lagOf(a), lagOf(b)) })
	f.cause += fmt.Sprintf("; %s has %d%% of the lag", worst.name(), 100*lagOf(worst)/max(*g.Lag, 1))
	f.fix = "start more consumers, or make them faster; " + worst.name() +
		" has " + human.Count(worst.Assignment.Len(), "partition") + " to share"
	if worst.Assignment.Len() <= 1 {
		f.fix = "make the consumer faster, or spread the keys over more partitions; more consumers cannot share its only partition"
	}
	g.Diagnosis.add(f)
}

func (g *Group) checkRanges() {
	command := g.Command("group reset", "--to-earliest --dry-run")
	const fix = "a consumer continues where its auto.offset.reset says, and `latest` skips all waiting records; to choose the position, stop the consumers and run "
	if below := g.where(func(o *Offset) bool { return o.Behind() > 0 && *o.Committed < o.Start }); len(below) > 0 {
		mark(below, OutOfRange)
		o := below[0]
		g.Diagnosis.add(symptom{
			condition: OutOfRange, fix: "if the topic's retention is too short for this group, raise it first; " +
				fix + "`" + command.String() + "`", command: command,
			cause: fmt.Sprintf("records of %s were deleted before the group committed them; %s starts at offset %d, and the committed offset is %d",
				partitionNames(below), o.Name(), o.Start, *o.Committed),
		})
	}
	if above := g.where(func(o *Offset) bool { return o.Lag != nil && *o.Lag < 0 }); len(above) > 0 {
		mark(above, OutOfRange)
		o := above[0]
		g.Diagnosis.add(symptom{
			condition: OutOfRange, fix: fix + "`" + command.String() + "`", command: command,
			cause: fmt.Sprintf("the group has committed beyond the end of %s; %s ends at offset %d, and the committed offset is %d",
				partitionNames(above), o.Name(), *o.End, *o.Committed),
		})
	}
}

// checkUnknown examines the partitions that have no lag. Nothing shows that they are healthy.
func (g *Group) checkUnknown() {
	if list := g.where(func(o *Offset) bool { return o.consumed && o.End == nil && o.Condition == "" }); len(list) > 0 {
		mark(list, Unknown)
		step := advice.Next("see `skiff explain %s`", list[0].Name())
		g.Diagnosis.add(symptom{condition: Unknown, cause: "no leader has reported the offsets of " +
			partitionNames(list), fix: step.Fix, command: step.Command})
	}
	if list := g.where(func(o *Offset) bool { return o.consumed && o.Uncommitted > 0 }); len(list) > 0 {
		mark(list, WithoutCommits)
		g.Diagnosis.Provisional = g.Diagnosis.Provisional || len(g.Members) > 0 && g.Time.Sub(g.stateSince) < Patience
		check := "check that the consumers run and commit"
		if o := list[0]; o.Member != nil {
			check = fmt.Sprintf("check the log of member %s, which owns %s", *o.Member, o.Name())
		}
		g.Diagnosis.add(symptom{
			condition: WithoutCommits, command: g.Command("group describe", ""),
			cause: "the group has no committed offset in " + partitionNames(list) +
				", so it is unknown which of those records it has read",
			fix: check + ", and whether offsets.retention.minutes has removed older commits; " +
				"without a commit, auto.offset.reset decides whether a new consumer reads all these records or none",
		})
	}
}

func (g *Group) addNotes() {
	note := func(format string, match func(*Offset) bool) {
		if list := g.where(match); len(list) > 0 {
			g.Diagnosis.Notes = append(g.Diagnosis.Notes, fmt.Sprintf(format, partitionNames(list)))
		}
	}
	note("the lag includes %s, although no member subscribes to the topic", func(o *Offset) bool { return !o.consumed && o.Behind() > 0 })
	note("the lag of %s has no record to read, only transaction markers or aborted or deleted records",
		func(o *Offset) bool { return o.Next != nil && o.Next.Time.IsZero() })
	if hidden := slices.DeleteFunc(slices.Sorted(maps.Keys(g.Subscribed())), g.reads); len(hidden) > 0 {
		g.Diagnosis.Notes = append(g.Diagnosis.Notes,
			"members subscribe to "+human.List(hidden)+", but no such topic exists, or this user may not describe it")
	}
}

// Predicate returns for example "is stuck".
func (c Condition) Predicate() string {
	switch c { //nolint:exhaustive // the others are adjectives
	case WithoutMembers:
		return "has no members"
	case WithoutCommits:
		return "has partitions without a commit"
	case Unknown:
		return "has an unknown lag"
	case OutOfRange:
		return "has an offset out of range"
	}
	return "is " + string(c)
}

// LagText returns for example "1,200 records and 3m20s, growing by 12/s".
func (g Group) LagText() string {
	if g.Lag == nil {
		return "unknown" + g.Omitted.suffix()
	}
	text := human.Count(*g.Lag, "record")
	if g.LagSeconds != nil && *g.Lag > 0 {
		text += " and " + human.Seconds(*g.LagSeconds)
	}
	if g.Trend != nil {
		text += ", " + g.Trend.String()
	}
	return text + g.Omitted.suffix()
}

// Finding returns the diagnosis in the form of doctor.
// A group that needs attention is a note, because the cluster works.
func (g Group) Finding() *finding.Finding {
	d := g.Diagnosis
	cause := "its lag is " + g.LagText()
	if len(d.Because) > 0 {
		cause = d.Because[0]
	}
	if d.Condition == WithoutCommits { // that is often only the effect, for example of a rebalance
		cause = strings.Join(d.Because, "; ")
	}
	f := finding.Note(finding.Group, d.Step, "group %s %s: %s", advice.ShellQuote(g.Group), d.Condition.Predicate(), cause)
	if f.Group = g.Group; !d.Problem {
		f.Level, f.Step = finding.LevelOK, advice.Step{}
	}
	for _, o := range g.where(func(o *Offset) bool { return o.Condition != "" || o.waits() }) {
		f.Partitions = append(f.Partitions, o.Name())
	}
	return f
}

// Explanation returns the diagnosis in the form of `skiff explain`.
func (g Group) Explanation() explain.Explanation {
	d := g.Diagnosis
	e := explain.Explanation{
		Subject: "group " + g.Group, State: fmt.Sprintf("%s; the lag is %s", d.Condition, g.LagText()), Healthy: !d.Problem,
		Because: append(slices.Clone(d.Because), d.Notes...), Needs: d.Needs, Story: []string{},
	}
	for _, event := range g.Story {
		e.Story = append(e.Story, event.Time.UTC().Format(time.RFC3339)+": "+event.Text)
	}
	return e
}
