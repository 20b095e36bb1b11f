// Package finding defines the result of a diagnosis. Doctor sorts findings, explain adds the history to those of one
// subject, and a page of the console shows the first.
package finding

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

// Kind classifies a finding. Scripts can rely on the values; docs/operate/operations.md lists them.
type Kind string

// The kinds of findings.
const (
	TwoQuorums   Kind = "two_quorums"
	RolledBack   Kind = "rolled_back"
	Certificate  Kind = "certificate"
	Refused      Kind = "refused"
	WrongCluster Kind = "wrong_cluster"
	NoMajority   Kind = "no_majority"
	Version      Kind = "version"
	Disk         Kind = "disk"
	LostDisk     Kind = "lost_disk"
	Address      Kind = "address"
	NodeDown     Kind = "node_down"
	NotReady     Kind = "not_ready"
	Link         Kind = "link"
	Replication  Kind = "replication"
	Reassignment Kind = "reassignment"
	Coordinator  Kind = "coordinator"
	Transaction  Kind = "transaction"
	Refusal      Kind = "refusal"
	GivenUp      Kind = "given_up"
	Mirror       Kind = "mirror"
	Clock        Kind = "clock"
	Maintenance  Kind = "maintenance"
	Group        Kind = "group"
	Unchecked    Kind = "unchecked"
)

// causesFirst orders the kinds so that a cause comes before its effects, and each advice can be followed when it comes
// first. For example, an expired certificate explains a missing majority, and a lost disk can be replaced only while
// there is a majority (docs/internals/design/tools.md#diagnosis).
var causesFirst = []Kind{
	TwoQuorums, RolledBack, Certificate, Refused, WrongCluster, NoMajority,
	Version, Disk, LostDisk, Address, NodeDown, NotReady, Link,
	Replication, Reassignment, Coordinator, Transaction, Refusal, GivenUp, Mirror, Clock, Maintenance, Group, Unchecked,
}

// Rank is lower for a cause than for its effects.
func (k Kind) Rank() int { return slices.Index(causesFirst, k) }

// Level says how bad something is.
type Level string

// The levels. A note needs no immediate action. A warning and a failure are problems, which an operator must repair.
const (
	LevelOK      Level = "ok"
	LevelNote    Level = "note"
	LevelWarning Level = "warning"
	LevelFailure Level = "failure"
)

// Subject is what a finding is about. It may be empty.
type Subject struct {
	// Everything is set if no broker or partition is known to work, for example without an active controller.
	Everything bool `json:"everything,omitempty"`
	// For a link, Brokers are the follower, the leader and any further followers.
	Brokers []int32 `json:"brokers,omitempty"`
	// Topic stands for all its partitions. Partitions has names such as orders-0.
	Topic      string   `json:"topic,omitempty"`
	Partitions []string `json:"partitions,omitempty"`
	Group      string   `json:"group,omitempty"`
}

// Finding is one thing that was observed, with the next step.
type Finding struct {
	Kind  Kind  `json:"kind"`
	Level Level `json:"level"`
	Subject
	Cause string `json:"cause"`
	advice.Step
	// Blocks is set for the fault of a broker or a link, which can keep replicas from working.
	Blocks bool `json:"-"`
	// Latent is set if the quorum works in full despite the problem, so that a rolling restart may go on.
	Latent bool `json:"-"`
	// DiskGone is set if a voter's directory is known to be lost.
	DiskGone bool `json:"-"`
}

// New returns a problem.
func New(kind Kind, next advice.Step, format string, args ...any) *Finding {
	return &Finding{Kind: kind, Level: LevelWarning, Cause: fmt.Sprintf(format, args...), Step: next}
}

// Note returns a note. Its step may be empty.
func Note(kind Kind, next advice.Step, format string, args ...any) *Finding {
	return &Finding{Kind: kind, Level: LevelNote, Cause: fmt.Sprintf(format, args...), Step: next}
}

// IsProblem reports whether f is more than a note.
func (f *Finding) IsProblem() bool { return f.Level == LevelWarning || f.Level == LevelFailure }

// NeedsAttention reports whether f forbids saying that all is well: it is a problem, or clients may be affected.
func (f *Finding) NeedsAttention() bool {
	return f.IsProblem() ||
		f.Level == LevelNote && slices.Contains([]Kind{NodeDown, Refusal, Transaction, Mirror, Group, Unchecked}, f.Kind)
}

// String returns the cause and the next step.
func (f *Finding) String() string { return strings.TrimSuffix(f.Cause+"; "+f.Fix, "; ") }

// Of sets the brokers of f, which may be nil.
func (f *Finding) Of(brokers ...int32) *Finding {
	if f != nil {
		f.Brokers = brokers
	}
	return f
}

// LatentIf sets Latent of f, which may be nil.
func (f *Finding) LatentIf(latent bool) *Finding {
	if f != nil {
		f.Latent = latent
	}
	return f
}
