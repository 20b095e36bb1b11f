// Package lag diagnoses consumer groups from samples of their members and offsets. It does no I/O and reads no clock.
//
// The caller fills in a [Group], calls [Group.Follow] with the previous sample, looks up [Offset.Next] where it can,
// and calls [Group.Diagnose]. After that the sample is a constant.
package lag

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// The types of groups and of their members, as Kafka names them.
const (
	TypeClassic  = "classic"
	TypeConsumer = "consumer" // KIP-848
)

// The states that a diagnosis tells apart, as Kafka names them.
const (
	StateEmpty      = "Empty"
	stateStable     = "Stable"
	statePreparing  = "PreparingRebalance"
	stateCompleting = "CompletingRebalance"
	stateAssigning  = "Assigning"
)

// Group is a sample of a consumer group.
type Group struct {
	Group string    `json:"group"`
	Time  time.Time `json:"time"`
	Type  string    `json:"type"`
	State string    `json:"state"`
	// ProtocolType is "consumer" or "connect", or "" if clients only commit offsets.
	ProtocolType string `json:"protocol_type"`
	// Protocol is the assignor.
	Protocol string `json:"protocol"`
	// Epoch is the group epoch, and AssignmentEpoch the one that the targets were computed for.
	// Both are nil in a classic group.
	Epoch           *int32 `json:"epoch"`
	AssignmentEpoch *int32 `json:"assignment_epoch"`
	Coordinator     int32  `json:"coordinator"`
	// Lag is the sum over the partitions, and LagSeconds the maximum. Each is nil if no partition has a value.
	Lag        *int64   `json:"lag"`
	LagSeconds *float64 `json:"lag_seconds"`
	Omitted    Omitted  `json:"lag_omits"`
	// Trend is nil until the samples span [Patience].
	Trend     *Trend    `json:"trend"`
	Diagnosis Diagnosis `json:"diagnosis"`
	Members   []Member  `json:"members"`
	// Offsets are sorted by topic and partition.
	Offsets []Offset `json:"offsets"`
	// Story has the last changes between samples, oldest first.
	Story []Event `json:"story,omitempty"`
	// Err is set if the group could not be read. Nothing may be derived from such a sample.
	Err error `json:"-"`

	// stateSince is the time of the first sample in this state.
	stateSince time.Time
	// totals has the samples of the trend, oldest first. The last one is this sample.
	totals []total
}

// Member is a group member. It may have no partitions assigned.
type Member struct {
	ID       string  `json:"id"`
	Instance *string `json:"instance_id"`
	ClientID string  `json:"client_id"`
	Host     string  `json:"host"`
	// Type is the protocol that the member uses. It differs from the group's type during an upgrade of the application.
	Type string `json:"type"`
	// Topics and TopicRegex are the subscription.
	Topics     []string   `json:"topics,omitempty"`
	TopicRegex string     `json:"topic_regex,omitempty"`
	Assignment Assignment `json:"assignment"`
	// Epoch is the member epoch, and Target the assignment that the member is moving to. Both are nil in a classic group.
	Epoch  *int32     `json:"epoch"`
	Target Assignment `json:"target_assignment"`
	// Lag is the sum over its partitions, or nil if none of them has a value.
	Lag     *int64  `json:"lag"`
	Omitted Omitted `json:"lag_omits"`
}

// Label returns the instance id of a static member, or else the member id. It shortens a final UUID to 8 digits.
func (m Member) Label() string {
	if m.Instance != nil {
		return *m.Instance
	}
	at := len(m.ID) - len("-xxxx-xxxx-xxxx-xxxxxxxxxxxx")
	if at >= 8 && m.ID[at] == '-' && strings.Count(m.ID[at:], "-") == 4 {
		return m.ID[:at]
	}
	return m.ID
}

// IsMoving reports whether the member has a target that differs from its assignment.
func (m Member) IsMoving() bool {
	return m.Target != nil && !maps.EqualFunc(m.Target, m.Assignment, slices.Equal)
}

func (m Member) name() string { return "member " + m.Label() + " on " + m.Host }

// Subscribed returns the topics that members subscribe to or own. A classic group reports them only while it is stable.
func (g Group) Subscribed() map[string]bool {
	topics := map[string]bool{}
	for _, m := range g.Members {
		for _, topic := range m.Topics {
			topics[topic] = true
		}
		for topic := range m.Assignment {
			topics[topic] = true
		}
	}
	return topics
}

// Assignment holds sorted partition numbers by topic.
type Assignment map[string][]int32

// String returns for example "a:0,1 b:2".
func (a Assignment) String() string {
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(a)) {
		topics = append(topics, topic+":"+strings.ReplaceAll(strings.Trim(fmt.Sprint(a[topic]), "[]"), " ", ","))
	}
	return strings.Join(topics, " ")
}

// Add adds partitions of a topic.
func (a Assignment) Add(topic string, numbers []int32) {
	if len(numbers) > 0 {
		a[topic] = slices.Sorted(slices.Values(append(a[topic], numbers...)))
	}
}

// Len returns the number of partitions.
func (a Assignment) Len() (n int) {
	for _, numbers := range a {
		n += len(numbers)
	}
	return n
}

// without returns the names of the partitions that other lacks.
func (a Assignment) without(other Assignment) (names []string) {
	for _, topic := range slices.Sorted(maps.Keys(a)) {
		for _, n := range a[topic] {
			if _, found := slices.BinarySearch(other[topic], n); !found {
				names = append(names, fmt.Sprintf("%s-%d", topic, n))
			}
		}
	}
	return names
}

// Offset is a group's position in one partition.
type Offset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Committed is nil before the first commit. End is the high watermark, or nil if the leader has not reported it.
	Committed *int64 `json:"committed"`
	End       *int64 `json:"end"`
	// Lag is End minus Committed, as in kafka-consumer-groups.sh. It is nil if either is nil.
	Lag *int64 `json:"lag"`
	// Uncommitted is the number of records in a partition without a commit.
	Uncommitted int64 `json:"records_without_commit,omitempty"`
	// LagSeconds is the age of the oldest record that the group has not committed, or 0 if there is no such record.
	LagSeconds *float64 `json:"lag_seconds"`
	// Member is nil if the partition is unassigned.
	Member *string `json:"member"`
	// Condition is empty unless this partition has a problem.
	Condition Condition `json:"condition,omitempty"`

	// Offline reports whether the partition has no leader.
	Offline bool `json:"-"`
	// Mirrored reports whether the topic follows a mirror.
	Mirrored bool `json:"-"`
	// Start is the log start offset, and Stable the last stable offset. They are valid only if Lag is positive.
	Start, Stable int64 `json:"-"`
	// Next is the first record that a consumer gets at the committed offset, or nil if it was not looked up.
	Next *Record `json:"-"`

	// stillSince is the time of the first sample with lag at this committed offset.
	stillSince time.Time
	// committedAt is the time of the last sample with a new committed offset.
	committedAt time.Time
	// moved reports whether any sample has shown a commit, or no lag.
	moved bool
	// consumed reports whether the group is expected to read the partition.
	consumed bool
}

// Record is the position and timestamp of a record. Time is zero if only transaction markers and aborted records
// follow the committed offset.
type Record struct {
	Offset int64
	Time   time.Time
}

// Name returns a name such as orders-0.
func (o Offset) Name() string { return fmt.Sprintf("%s-%d", o.Topic, o.Partition) }

// Behind returns the lag, or 0 if it is unknown or negative.
func (o Offset) Behind() int64 {
	if o.Lag == nil {
		return 0
	}
	return max(*o.Lag, 0)
}

// NextOffset returns the offset from which the group reads. It is valid only if Lag is positive.
func (o Offset) NextOffset() int64 { return max(*o.Committed, o.Start) }

// StillAt returns how long the samples up to now have shown lag without a commit.
func (o Offset) StillAt(now time.Time) time.Duration {
	if o.stillSince.IsZero() {
		return 0
	}
	return now.Sub(o.stillSince)
}

// waits reports whether the group has a record to read. A lag of 1 may be a transaction marker, which many clients
// never commit, so it counts only if the record was found.
func (o Offset) waits() bool {
	if o.Next == nil {
		return o.consumed && o.Behind() > 1
	}
	return o.consumed && !o.Next.Time.IsZero()
}

// age returns LagSeconds, or 0 if it is unknown.
func (o Offset) age() time.Duration {
	if o.LagSeconds == nil {
		return 0
	}
	return time.Duration(*o.LagSeconds * float64(time.Second))
}

// addLag returns sum plus the lag of o. An unknown lag leaves a nil sum nil.
func addLag(sum *int64, o Offset) *int64 {
	if o.Lag == nil {
		return sum
	}
	if sum == nil {
		sum = new(int64)
	}
	*sum += o.Behind()
	return sum
}

// Omitted is what a sum of lags leaves out.
type Omitted struct {
	// Records are in Partitions, which have no commit. Unknown counts the partitions whose offsets could not be read.
	Records    int64 `json:"records_without_commit"`
	Partitions int   `json:"partitions_without_commit"`
	Unknown    int   `json:"unknown_partitions"`
}

func (s *Omitted) add(o Offset) {
	if o.End == nil {
		s.Unknown++
	} else if o.Uncommitted > 0 {
		s.Records, s.Partitions = s.Records+o.Uncommitted, s.Partitions+1
	}
}

// String continues a lag, for example with "and 14,440 in 9 partitions without a commit".
// It is empty for a complete sum.
func (s Omitted) String() string {
	var parts []string
	if s.Partitions > 0 {
		parts = append(parts, fmt.Sprintf("and %s in %s without a commit",
			human.Number(s.Records), human.Count(s.Partitions, "partition")))
	}
	if s.Unknown > 0 {
		parts = append(parts, "and an unknown number in "+human.Count(s.Unknown, "unavailable partition"))
	}
	return strings.Join(parts, ", ")
}

func (s Omitted) suffix() string { return strings.TrimSuffix(", "+s.String(), ", ") }

// Summary is a group in a list.
type Summary struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
	// Members is nil if the group could not be read.
	Members *int     `json:"members"`
	Topics  []string `json:"topics"`
	Lag     *int64   `json:"lag"`
	Omitted Omitted  `json:"lag_omits"`
	// Trend, Condition and Problem are those of the whole group.
	Trend     *Trend    `json:"trend"`
	Condition Condition `json:"condition"`
	Problem   bool      `json:"problem"`
}

// summary returns the group with its lag in one topic, or in all topics if topic is empty.
func (g Group) summary(topic string) Summary {
	s := Summary{
		Group: g.Group, Type: g.Type, State: g.State, ProtocolType: g.ProtocolType,
		Coordinator: g.Coordinator, Topics: []string{}, Condition: Unknown,
	}
	if g.Err != nil {
		return s
	}
	s.Members, s.Trend, s.Condition, s.Problem = new(len(g.Members)), g.Trend, g.Diagnosis.Condition, g.Diagnosis.Problem
	for i, o := range g.Offsets {
		if i == 0 || o.Topic != g.Offsets[i-1].Topic {
			s.Topics = append(s.Topics, o.Topic)
		}
		if topic == "" || topic == o.Topic {
			s.Lag = addLag(s.Lag, o)
			s.Omitted.add(o)
		}
	}
	return s
}

// Summaries returns the groups that read a topic, or all groups if topic is empty.
func Summaries(groups []Group, topic string) []Summary {
	list := []Summary{}
	for _, g := range groups {
		if topic == "" || g.reads(topic) {
			list = append(list, g.summary(topic))
		}
	}
	return list
}

// ProblemsFirst orders groups by urgency, and then by name. A running group comes before one without members, because
// most of those are abandoned.
func ProblemsFirst(a, b Summary) int {
	rank := func(s Summary) int {
		switch {
		case s.Condition == Stuck:
			return 0
		case s.Problem && s.State != StateEmpty || s.Condition == Unknown:
			return 1
		case s.Problem:
			return 2
		case s.State != StateEmpty:
			return 3
		}
		return 4
	}
	size := func(s Summary) int64 { // the lag of a healthy group swings, so its row would jump
		if !s.Problem || s.Lag == nil {
			return 0
		}
		return *s.Lag
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(size(b), size(a)), cmp.Compare(a.Group, b.Group))
}

// reads reports whether the group has subscribed to a topic, or has committed an offset in it.
func (g Group) reads(topic string) bool {
	_, found := slices.BinarySearchFunc(g.Offsets, topic, func(o Offset, topic string) int { return strings.Compare(o.Topic, topic) })
	return found
}

// Command returns a command for the group, such as "skiff group describe billing --watch".
func (g Group) Command(verb, flags string) advice.Args { return advice.Command(verb, g.Group, flags) }

func partitionNames(list []*Offset) string {
	names := make([]string, len(list))
	for i, o := range list {
		names[i] = o.Name()
	}
	return human.List(names)
}
