// Package plan computes the steps that make a cluster match a manifest. It is pure.
//
// A plan depends only on the manifest and the present state, and each step is one request. So a run that stops after
// any step needs no cleanup: the next plan has the remaining steps.
package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// Action is the kind of a step.
type Action string

// The actions.
const (
	Move        Action = "move"
	Configure   Action = "configure"
	Grow        Action = "grow"
	Create      Action = "create"
	SetQuota    Action = "set-quota"
	AddDeny     Action = "add-deny"
	Undelete    Action = "undelete"
	AddAllow    Action = "add-allow"
	RemoveAllow Action = "remove-allow"
	RemoveDeny  Action = "remove-deny"
	SetPassword Action = "set-password"
	Delete      Action = "delete"
)

// order is the order of the steps.
//
//   - Replicas come before a higher min.insync.replicas, and before new partitions, which copy the replication factor.
//   - The cluster's retention and a topic's denies are back before its records are.
//   - A topic is undeleted before its producers get their ACLs, with which they might auto-create it.
//   - No state between two ACL steps allows more than the old or the new ACLs do.
//   - Deletions come last, so that any failure prevents them.
var order = []Action{
	Move, Configure, Grow, Create, SetQuota, AddDeny, Undelete, AddAllow, RemoveAllow, RemoveDeny, SetPassword, Delete,
}

// Plan is the difference between a manifest and a cluster.
type Plan struct {
	Steps []*Step `json:"steps"`
	// Skipped are the differences that remain.
	Skipped []Skipped `json:"skipped"`
	// Unlisted names the objects that stay although no file lists them, such as "topic orders".
	Unlisted []string `json:"unlisted"`
	// Mirrored names the listed topics that follow a mirror. They stay as they are until their promotion.
	Mirrored []string `json:"mirrored,omitempty"`
	// Prunable counts the objects that --prune would remove.
	Prunable int `json:"prunable"`
}

// StepID identifies a step in its plan.
type StepID struct {
	Action Action `json:"action"`
	// Name is the object in words.
	Name string `json:"object"`
}

// Step changes one object.
type Step struct {
	StepID
	// At is empty for an object that is pruned.
	At      manifest.Position `json:"at,omitempty"`
	Changes []*Change         `json:"changes"`
	// Object is a key of [manifest.Manifest.At], or an [fsm.ScramID].
	Object fmt.Stringer `json:"-"`
	// Items are the step's part of the request to the controller, such as a CreatableTopic.
	// A credential lacks its password.
	Items []proto.Message `json:"-"`
	// SameRequest is set for the steps that must take effect at once; see [builder.groupConfigs].
	SameRequest bool `json:"-"`
}

// Confirms reports whether a confirmation of s also holds for a step of a later plan. Salts and new replicas may
// differ, but not the id of a topic to delete.
func (s *Step) Confirms(later *Step) bool {
	if s.StepID != later.StepID || s.Action == Delete && !proto.Equal(s.Items[0], later.Items[0]) {
		return false
	}
	return slices.EqualFunc(s.Changes, later.Changes, func(a, b *Change) bool {
		return a.Key == b.Key && equal(a.Old, b.Old) && equal(a.New, b.New) && a.Risk == b.Risk && a.Loss.allows(b.Loss)
	})
}

// Change is one value of an object. Old is nil for a new value, New for a removed one, and both for a
// default that has changed since a topic was deleted.
type Change struct {
	Key string  `json:"key"`
	Old *string `json:"old"`
	New *string `json:"new"`
	// Risk says why the change needs a confirmation, or is empty.
	Risk string `json:"risk,omitempty"`
	// Loss is set if the change can remove records.
	Loss *Loss `json:"loss,omitempty"`
	// Warning says why a config has no effect.
	Warning string `json:"warning,omitempty"`
	// Author is left for the caller to set: who caused the difference, and when.
	Author *Author `json:"author,omitempty"`
}

// Loss describes the records that a change can remove.
type Loss struct {
	// Topics have these records. If Incomplete is set, there may be more such topics.
	Topics     []string `json:"-"`
	Incomplete bool     `json:"-"`
	// RecordsMax is left for the caller to set. It is an upper bound, or nil if that is unknown.
	RecordsMax *int64 `json:"records_max"`
}

// allows reports whether a later count is at most twice as large, because producers go on writing. A known count must
// not become unknown.
func (l *Loss) allows(later *Loss) bool {
	if l == nil || later == nil || l.RecordsMax == nil {
		return true
	}
	return later.RecordsMax != nil && *later.RecordsMax <= *l.RecordsMax*2
}

// Author is an event of the history.
type Author struct {
	Principal      string `json:"principal"`
	Address        string `json:"client_address"`
	Time           string `json:"time"`
	MetadataOffset int64  `json:"metadata_offset"`
}

// Skipped is a step that is impossible.
type Skipped struct {
	*Step
	Refusal
}

// Refusal says why a step is impossible, and what the operator can do next.
type Refusal struct {
	Reason string `json:"reason"`
	Next   string `json:"next"`
}

// Options configure [Build].
type Options struct {
	// Prune removes the unlisted ACLs, quotas and configs in the manifest's scopes.
	Prune bool
	// Spare has ACLs that Prune keeps. It also keeps all those of SparedPrincipals.
	Spare            map[fsm.ACL]bool
	SparedPrincipals []string
	// SetPasswords also sets the passwords of existing users.
	SetPasswords bool
	// Lenient turns a difference that cannot be removed from an error into [Plan.Skipped].
	Lenient bool
	// Refused has the steps to skip.
	Refused map[StepID]Refusal
	// Caller is nil if no ACL limits the caller.
	Caller *Caller
	// Past has the configs of the cluster and the brokers at the moment of an undo.
	Past map[fsm.ConfigResource]map[string]string
	// Defaults is called only if a change of configs could be a risk. It lacks the brokers that do not respond.
	Defaults func() map[int32]Defaults
}

// builder holds the state of one call of Build.
type builder struct {
	Options
	want *manifest.Manifest
	have *manifest.State
	plan *Plan
	// after has the configs after the plan, and load the replicas of each broker.
	after map[fsm.ConfigResource]map[string]string
	load  map[int32]int
	err   error
}

// Build returns the plan. It fails if the manifest asks for something impossible, such as fewer partitions.
func Build(want *manifest.Manifest, have *manifest.State, o Options) (*Plan, error) {
	b := &builder{
		Options: o, want: want, have: have, after: maps.Clone(have.Configs), load: replicasByBroker(have),
		plan: &Plan{Steps: []*Step{}, Skipped: []Skipped{}, Unlisted: []string{}},
	}
	b.serverAndGroupConfigs()
	b.topics()
	b.users()
	b.acls()
	b.quotas()
	b.assessConfigs()
	b.groupConfigs()
	slices.SortStableFunc(b.plan.Steps, func(x, y *Step) int {
		return cmp.Or(cmp.Compare(slices.Index(order, x.Action), slices.Index(order, y.Action)),
			cmp.Compare(oneIf(!x.SameRequest), oneIf(!y.SameRequest)))
	})
	return b.plan, b.err
}

func (b *builder) step(action Action, object fmt.Stringer, changes ...*Change) *Step {
	return &Step{StepID: StepID{action, object.String()}, At: b.want.At[object], Object: object, Changes: changes}
}

// add appends a step, and reports false if the controller has refused it before.
func (b *builder) add(s *Step, items ...proto.Message) bool {
	if r, refused := b.Refused[s.StepID]; refused {
		b.skip(s, r.Next, "%s", r.Reason)
		return false
	}
	s.Items = items
	b.plan.Steps = append(b.plan.Steps, s)
	return true
}

func (b *builder) skip(s *Step, next, format string, args ...any) {
	b.plan.Skipped = append(b.plan.Skipped, Skipped{s, Refusal{fmt.Sprintf(format, args...), next}})
}

// impossible fails the plan, or skips the step if the plan is lenient.
func (b *builder) impossible(s *Step, next, format string, args ...any) {
	if b.Lenient {
		b.skip(s, next, format, args...)
	} else if b.err == nil {
		b.err = exit.Usage(next, "%s: %s: %s; nothing was changed", s.At, s.Name, fmt.Sprintf(format, args...))
	}
}

// prunes reports whether the plan removes an unlisted object.
func (b *builder) prunes(object fmt.Stringer) bool {
	covered := b.want.Covers(object)
	if covered && !b.Prune {
		b.plan.Prunable++
	}
	return covered && b.Prune
}

// Risks returns the changes that need a confirmation, with their steps.
func (p *Plan) Risks() (steps []*Step, changes []*Change) {
	for _, s := range p.Steps {
		for _, c := range s.Changes {
			if c.Risk != "" {
				steps, changes = append(steps, s), append(changes, c)
			}
		}
	}
	return steps, changes
}

// differences compares the values of one object.
func differences(old, now map[string]string) (changes []*Change) {
	for _, key := range union(old, now, cmp.Compare) {
		if c := (&Change{Key: key, Old: valueOf(old, key), New: valueOf(now, key)}); !equal(c.Old, c.New) {
			changes = append(changes, c)
		}
	}
	return changes
}

func valueOf(values map[string]string, key string) *string {
	if value, ok := values[key]; ok {
		return &value
	}
	return nil
}

func equal(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

// union returns the keys of two maps, sorted.
func union[K comparable, V any](a, b map[K]V, compare func(K, K) int) []K {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.SortFunc(keys, compare)
	return slices.Compact(keys)
}
