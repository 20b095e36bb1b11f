package consumer

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// Config holds the broker's settings for KIP-848 groups. Zero values select the defaults.
type Config struct {
	// Disabled refuses the protocol (group.coordinator.rebalance.protocols).
	Disabled bool
	// MembersMax bounds the members of a group (group.consumer.max.size). Default 10,000; unlimited in Kafka.
	MembersMax int
	// Assignors lists the assignors that members may choose (group.consumer.assignors). The first is the default.
	// Default uniform and range.
	Assignors []string
	// NoUpgrade and NoDowngrade forbid the conversion of a group that has members (group.consumer.migration.policy).
	NoUpgrade, NoDowngrade bool
	// Timeouts returns the timeouts of a group, which can have its own configs. Default 45 s, 5 s and 1 s.
	Timeouts func(img *fsm.Image, group string) Timeouts
	// Count receives changes of the counts, for metrics. Default: they are dropped.
	Count func(change Counts)
}

// Timeouts holds the timeouts of one group.
type Timeouts struct {
	// Session is how long a member stays without a heartbeat. Heartbeat is the interval that members receive.
	Session, Heartbeat time.Duration
	// Assignment is the least time between two target assignments (KIP-1263).
	Assignment time.Duration
}

// Counts holds numbers for metrics.
type Counts struct {
	Groups, Members int64
	// Assignments counts the target assignments that were computed, and Expired the members that a timeout removed.
	Assignments, Expired int64
}

// WithDefaults returns c with zero values replaced by the defaults.
func (c Config) WithDefaults() Config {
	if c.MembersMax == 0 {
		c.MembersMax = 10_000
	}
	if len(c.Assignors) == 0 {
		c.Assignors = []string{"uniform", "range"}
	}
	if c.Timeouts == nil {
		c.Timeouts = func(*fsm.Image, string) Timeouts {
			return Timeouts{Session: 45 * time.Second, Heartbeat: 5 * time.Second, Assignment: time.Second}
		}
	}
	if c.Count == nil {
		c.Count = func(Counts) {}
	}
	return c
}

// Owner is the group and the client host that a [Budget] charges.
type Owner struct{ Group, Host string }

// Budget accounts for the memory of group members. All partitions of a broker share one.
type Budget interface {
	// Allows reports whether the owner may use this many more bytes.
	Allows(o Owner, bytes int) bool
	// Add records a change in the owner's usage. bytes is negative for a release.
	Add(o Owner, bytes int)
}

// Env is everything outside a group that one event depends on.
type Env struct {
	*Config
	Now   time.Time
	Image *fsm.Image
	// TopicsChanged is the next metadata offset of the last image in which topics were created or deleted, or ACLs
	// changed.
	TopicsChanged int64
	Budget        Budget
	// ClassicMembersMax bounds a group that is converted back (group.max.size).
	ClassicMembersMax int
	// NewMemberID returns a unique member id with this prefix.
	NewMemberID func(prefix string) string
}
