package fsm

import (
	"fmt"
	"io"
	"math"
	"slices"
)

// RepairRule is a way to fix a snapshot that violates an invariant. Without repair, one bad object would make the only
// backup useless. Every rule discards some information, so the operator must ask for it by name.
type RepairRule string

// The rules, in the order in which they are applied.
const (
	// RepairForgetBrokers removes registrations with an invalid broker epoch. The brokers register again.
	RepairForgetBrokers RepairRule = "forget-brokers"
	// RepairDropTopics removes topics that have no partitions, or a partition without replicas. Brokers move their logs
	// to stray/.
	RepairDropTopics RepairRule = "drop-topics"
	// RepairReplicas removes duplicate and invalid replicas. It also clears the partition's reassignment and
	// directories.
	RepairReplicas RepairRule = "mend-replicas"
	// RepairEpochs sets negative leader and partition epochs to 0.
	RepairEpochs RepairRule = "reset-epochs"
	// RepairForgetISR clears a partition's leader, ISR and ELR. The partition then awaits inventories, as after any
	// restore.
	RepairForgetISR RepairRule = "forget-isr"
	// RepairDropConfigs removes the configs of unknown topics and invalid resources, and keys beyond the limit.
	RepairDropConfigs RepairRule = "drop-configs"
	// RepairDropElections removes recovery elections that do not match their partition.
	RepairDropElections RepairRule = "drop-elections"
)

// repairTexts describes the rules to operators.
var repairTexts = []struct {
	rule RepairRule
	text string
}{
	{RepairForgetBrokers, "remove registrations with an invalid broker epoch; the brokers register again"},
	{RepairDropTopics, "drop topics that have no partition, or a partition without a replica; brokers move their data to stray/"},
	{RepairReplicas, "remove duplicate and invalid replicas; also clear the reassignments and directories of those partitions"},
	{RepairEpochs, "set negative leader and partition epochs to 0"},
	{RepairForgetISR, "clear leader, ISR and ELR of invalid partitions; the replica with the newest log becomes leader"},
	{RepairDropConfigs, "remove configs of resources that do not exist, and keys beyond the limit"},
	{RepairDropElections, "remove recovery elections that do not match their partition"},
}

// Text describes the rule's effect. It returns "" for an unknown rule.
func (r RepairRule) Text() string {
	for _, t := range repairTexts {
		if t.rule == r {
			return t.text
		}
	}
	return ""
}

// maxRepairExamples limits the length of RepairStep.Violations.
const maxRepairExamples = 20

// RepairStep is a rule that a snapshot needs.
type RepairStep struct {
	Rule RepairRule
	// Count is the number of objects that the rule changes.
	Count int
	// Violations are examples of the problems that the rule fixes.
	Violations []*Violation
}

// RepairPlan lists the rules that would make an image valid.
type RepairPlan struct {
	// Steps is in the order of application. It is empty for a valid image.
	Steps []RepairStep
	// Left is a violation that remains after all steps, or nil.
	Left error
}

// ReadSnapshotUnchecked is like ReadSnapshot, but does not check invariants. Use the image only for PlanRepair and
// Repair.
func ReadSnapshotUnchecked(r io.Reader) (*Image, error) {
	img, err := loadSnapshot(r)
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return img, nil
}

// PlanRepair finds the rules that an image needs. It changes nothing.
//
// It repairs a copy with all rules and records which ones had an effect. Listing the violations of the original would
// not be enough, because one rule can make another necessary.
func PlanRepair(img *Image) *RepairPlan {
	if Check(img) == nil {
		return &RepairPlan{}
	}
	m := &repairer{wanted: func(RepairRule) bool { return true }, steps: make(map[RepairRule]*RepairStep)}
	plan := &RepairPlan{Left: Check(m.repair(img))}
	for _, t := range repairTexts {
		if s := m.steps[t.rule]; s != nil {
			plan.Steps = append(plan.Steps, *s)
		}
	}
	return plan
}

// Repair returns a copy of the image with the given rules applied. It returns an error if a rule is unknown or the
// result is still invalid.
func Repair(img *Image, rules ...RepairRule) (*Image, error) {
	for _, r := range rules {
		if r.Text() == "" {
			return nil, fmt.Errorf("repair: there is no rule %q", string(r))
		}
	}
	if Check(img) == nil {
		return img, nil
	}
	m := &repairer{wanted: func(r RepairRule) bool { return slices.Contains(rules, r) }, steps: make(map[RepairRule]*RepairStep)}
	repaired := m.repair(img)
	if err := Check(repaired); err != nil {
		return nil, fmt.Errorf("repair: the rules %v do not suffice: %w", rules, err)
	}
	return repaired, nil
}

// repairer applies the selected rules and counts their changes.
type repairer struct {
	wanted func(RepairRule) bool
	steps  map[RepairRule]*RepairStep
}

// apply reports whether the rule is selected. If so, it records v as fixed by the rule.
func (m *repairer) apply(rule RepairRule, v *Violation) bool {
	if !m.wanted(rule) {
		return false
	}
	s := m.steps[rule]
	if s == nil {
		s = &RepairStep{Rule: rule}
		m.steps[rule] = s
	}
	s.Count++
	if len(s.Violations) < maxRepairExamples {
		s.Violations = append(s.Violations, v)
	}
	return true
}

// repair returns a copy of the image with the rules applied.
//
// Each step checks against the results of the earlier ones. A removed broker counts as fenced, which can invalidate an
// ISR. A dropped topic leaves configs and recovery elections without an owner. The digest is then recomputed, so it
// differs from the snapshot's.
func (m *repairer) repair(img *Image) *Image {
	repaired := *img
	m.brokers(&repaired)
	a := newImageBuilder()
	for t := range img.Topics() {
		m.topic(a, &repaired, t)
	}
	built := a.image(img.guard, sum{})
	repaired.topics, repaired.names, repaired.index = built.topics, built.names, built.index
	for t := range img.Topics() { // as in RemoveTopic, a dropped topic leaves its mirror
		if _, kept := repaired.Topic(t.id); !kept && img.IsMirrored(t.name) {
			repaired.topicMirrors = repaired.topicMirrors.Delete(t.name)
		}
	}
	m.configs(&repaired)
	m.recoveries(&repaired)
	repaired.objects = repaired.sumObjects()
	repaired.seal()
	return &repaired
}

func (m *repairer) brokers(img *Image) {
	for it := img.brokers.Iterator(); !it.Done(); {
		id, b, _ := it.Next()
		if v := checkBrokerEpoch(img, b); v != nil && m.apply(RepairForgetBrokers, v) {
			img.brokers = img.brokers.Delete(id)
		}
	}
}

// topic adds a repaired copy of t to the builder, unless a rule drops the topic.
func (m *repairer) topic(a *imageBuilder, img *Image, t *Topic) {
	if t.count == 0 && m.apply(RepairDropTopics, violation(0, "topic "+t.name, "has no partition")) {
		return
	}
	partitions := make([]Partition, 0, t.count)
	for i, p := range t.Partitions() {
		object := partitionName{t.name, i}
		m.partition(img, &p, object)
		if len(p.Replicas) == 0 && m.apply(RepairDropTopics, violation(8, object.String(), "has no replica")) {
			return
		}
		partitions = append(partitions, p)
	}
	a.beginTopic(t.id, t.name)
	for i := range partitions {
		a.addPartition(&partitions[i])
	}
}

// partition repairs p in place. The ISR comes last, because removing replicas or brokers can make it invalid.
func (m *repairer) partition(img *Image, p *Partition, object partitionName) {
	if v := p.checkEpochs(object); v != nil && m.apply(RepairEpochs, v) {
		p.LeaderEpoch, p.PartitionEpoch = max(p.LeaderEpoch, 0), max(p.PartitionEpoch, 0)
		p.UncleanEpoch = min(max(p.UncleanEpoch, 0), p.LeaderEpoch)
	}
	if v := p.checkReplicaList(object); v != nil && len(p.Replicas) > 0 && m.apply(RepairReplicas, v) {
		p.repairReplicas()
	}
	v := p.check(object)
	if v == nil {
		v = checkFencing(unfencedIn(img), p, object)
	}
	if v == nil || len(p.Replicas) == 0 || !m.apply(RepairForgetISR, v) {
		return
	}
	p.Leader, p.ISR, p.ELR, p.LastKnownELR, p.Recovering, p.AwaitingInventory = NoLeader, nil, nil, nil, false, true
	if p.PartitionEpoch < math.MaxInt32 {
		p.PartitionEpoch++
	}
}

func (p *Partition) repairReplicas() {
	var replicas []int32
	for _, id := range p.Replicas {
		if id >= 0 && !slices.Contains(replicas, id) && len(replicas) < MaxReplicas {
			replicas = append(replicas, id)
		}
	}
	p.Replicas, p.Adding, p.Removing, p.Directories = replicas, nil, nil, nil
}

func (m *repairer) configs(img *Image) {
	for it := img.configs.Iterator(); !it.Done(); {
		r, entries, _ := it.Next()
		v := checkResource(img, r, entries)
		if v == nil || !m.apply(RepairDropConfigs, v) {
			continue
		}
		if kept := entries[:min(len(entries), maxConfigKeys)]; len(kept) > 0 && checkResource(img, r, kept) == nil {
			img.configs = img.configs.Set(r, slices.Clip(kept))
			continue
		}
		img.configs = img.configs.Delete(r)
	}
}

func (m *repairer) recoveries(img *Image) {
	for id, e := range img.RecoveryElections() {
		if v := checkRecovery(img, id, e); v != nil && m.apply(RepairDropElections, v) {
			img.recoveries = img.recoveries.Delete(id)
		}
	}
}
