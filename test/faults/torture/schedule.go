package torture

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// Kind is a kind of fault.
type Kind string

// The kinds of fault.
const (
	// Kill sends SIGKILL and restarts the node later.
	Kill Kind = "kill"
	// Stop sends SIGTERM and restarts the node later.
	Stop Kind = "stop"
	// Pause is SIGSTOP, and SIGCONT after a while.
	Pause Kind = "pause"
	// KillAtSyscall kills the process at its n-th matching system call, and restarts it later.
	KillAtSyscall Kind = "kill at syscall"
	// Strand pauses the followers of a partition, kills its leader, and then resumes the followers.
	Strand Kind = "strand"
	// Starve drops a broker's responses to its followers, and then kills it. It needs Options.Transactions.
	Starve Kind = "starve"
	// FillDisk fills the node's file system for a while.
	FillDisk Kind = "fill disk"
	// PowerCut ends a node and discards what it has not synced. The node starts again later.
	PowerCut Kind = "power cut"
	// Blackout is a PowerCut of two or all brokers at once. It needs Options.Durable.
	Blackout Kind = "blackout"
	// Isolate disconnects the node from all nodes and clients for a while.
	Isolate Kind = "isolate"
	// Blackhole drops packets between the node and all other nodes, in one or both directions. Clients still reach it.
	Blackhole Kind = "blackhole"
	// CutLink is like Blackhole, but affects only the link to one other node.
	CutLink Kind = "cut link"
)

// everyKind lists all kinds of fault.
var everyKind = []Kind{Kill, Stop, Pause, KillAtSyscall, Strand, Starve, FillDisk, PowerCut, Blackout, Isolate, Blackhole, CutLink}

// diskKinds lists the faults that need a disk for each node.
var diskKinds = []Kind{FillDisk, PowerCut, Blackout}

// networkKinds lists the faults that need network namespaces.
var networkKinds = []Kind{PowerCut, Blackout, Isolate, Blackhole, CutLink}

// Way is the direction in which packets are dropped.
type Way string

// The ways.
const (
	BothWays Way = "both ways"
	Outbound Way = "outbound"
	Inbound  Way = "inbound"
)

var everyWay = []Way{BothWays, Outbound, Inbound}

// Fault is one fault on one node.
type Fault struct {
	Kind Kind
	// Role of the node, localcluster.Quorum or localcluster.Broker.
	Role string
	// Chosen selects the active controller, or the leader of Partition. Otherwise Pick is the index of the node within
	// its role.
	Chosen    bool
	Partition int32
	Pick      int
	// For is the duration of the fault.
	For time.Duration
	// KillAtSyscall counts the system calls in Calls, and kills the process at the Nth.
	Calls string
	Nth   int
	// Way applies to Blackhole and CutLink. Other is the index of the peer of a CutLink.
	Way   Way
	Other int
	// Brokers is the number of brokers in a Blackout.
	Brokers int
}

// String returns the fault in words.
func (f Fault) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s ", f.Kind)
	switch {
	case f.Role == localcluster.Quorum && f.Chosen:
		b.WriteString("the active controller")
	case f.Role == localcluster.Quorum:
		fmt.Fprintf(&b, "quorum node #%d", f.Pick)
	case f.Chosen:
		fmt.Fprintf(&b, "the leader of partition %d", f.Partition)
	default:
		fmt.Fprintf(&b, "broker #%d", f.Pick)
	}
	switch f.Kind {
	case KillAtSyscall:
		fmt.Fprintf(&b, " number %d of %s,", f.Nth, f.Calls)
	case Blackhole:
		fmt.Fprintf(&b, " %s", f.Way)
	case CutLink:
		fmt.Fprintf(&b, " to node #%d of the others, %s,", f.Other, f.Way)
	case Blackout:
		fmt.Fprintf(&b, " and %d more", f.Brokers-1)
	case Kill, Stop, Pause, Strand, Starve, FillDisk, PowerCut, Isolate:
	}
	fmt.Fprintf(&b, " for %v", f.For)
	return b.String()
}

// Step holds simultaneous faults, at most one for each role.
type Step struct {
	Number int
	Faults []Fault
	// Long is set if the step has one fault of a broker that lasts until a diagnosis of doctor is due.
	Long bool
	// AwaitFullISRs makes the next step wait for full ISRs, and for doctor to exit with 0. Otherwise it waits only for
	// progress on every partition.
	AwaitFullISRs bool
	// Rest is the idle time after recovery.
	Rest time.Duration
}

// String returns the step in words.
func (s Step) String() string {
	words := make([]string, 0, len(s.Faults))
	for _, f := range s.Faults {
		words = append(words, f.String())
	}
	until := "progress"
	if s.AwaitFullISRs {
		until = "full ISRs"
	}
	return fmt.Sprintf("step %d: %s; until %s, rest %v", s.Number, strings.Join(words, " + "), until, s.Rest)
}

// Limits of a schedule's random values.
const (
	pickMax       = 3 // nodes of a role
	nthInTurn     = 16
	nthMax        = 400
	downMost      = 5 * time.Second
	pauseMost     = 8 * time.Second
	cutMost       = 8 * time.Second
	othersMax     = 5 // peers of one node
	longFor       = 2 * diagnosisDelayMax
	longOneIn     = 3
	strandFor     = time.Second
	starveFor     = 2 * time.Second // a marker is sent again after 1 s
	restMost      = time.Second
	overlapOneIn  = 3
	fullISRsOneIn = 2
)

// syscallSets groups equivalent system calls for KillAtSyscall.
var syscallSets = []string{
	"pwrite64,pwritev,pwritev2", "fsync,fdatasync,sync_file_range", "write,writev", "rename,renameat,renameat2",
}

// card is a kind of fault for a role.
type card struct {
	role string
	kind Kind
}

// Schedule generates steps. The same seed gives the same steps.
type Schedule struct {
	rng        *rand.Rand
	cards      []card
	deck       []card
	partitions int
	steps      int
	// aimed makes every fault short, and lets it hit the active controller or a leader.
	aimed bool
	// nth counts the kills for each role and set of system calls. The first kills use n = 1, 2, 3 and so on; later ones
	// a random n.
	nth map[card]map[string]int
}

// allCards lists all possible faults.
var allCards = []card{
	{localcluster.Quorum, Kill}, {localcluster.Quorum, Pause}, {localcluster.Quorum, Stop},
	{localcluster.Quorum, KillAtSyscall}, {localcluster.Quorum, KillAtSyscall}, {localcluster.Quorum, FillDisk},
	{localcluster.Broker, Kill}, {localcluster.Broker, Pause}, {localcluster.Broker, Stop},
	{localcluster.Broker, KillAtSyscall}, {localcluster.Broker, KillAtSyscall}, {localcluster.Broker, FillDisk},
	{localcluster.Broker, Strand}, {localcluster.Broker, Starve},
	{localcluster.Quorum, PowerCut}, {localcluster.Broker, PowerCut},
	{localcluster.Broker, Blackout}, {localcluster.Broker, Blackout},
	{localcluster.Quorum, Isolate}, {localcluster.Quorum, Blackhole}, {localcluster.Quorum, CutLink},
	{localcluster.Broker, Isolate}, {localcluster.Broker, Blackhole}, {localcluster.Broker, CutLink},
}

// NewSchedule returns the schedule for a seed, limited to the given fault kinds.
func NewSchedule(seed uint64, partitions int, kinds ...Kind) *Schedule {
	s := &Schedule{rng: rand.New(rand.NewPCG(seed, 1)), partitions: partitions, nth: map[card]map[string]int{}}
	for _, c := range allCards {
		if slices.Contains(kinds, c.kind) {
			s.cards = append(s.cards, c)
		}
	}
	return s
}

// Next returns the next step.
func (s *Schedule) Next() Step {
	s.steps++
	first := s.deal()
	step := Step{Number: s.steps, Faults: []Fault{s.fault(first)}}
	if first.kind != Strand && s.rng.IntN(overlapOneIn) == 0 {
		if second, ok := s.other(first.role); ok {
			step.Faults = append(step.Faults, s.fault(second))
		}
	}
	step.AwaitFullISRs = s.rng.IntN(fullISRsOneIn) == 0
	// The first round of the deck is short, so that a run of a minute still sees many kinds.
	if !s.aimed && s.steps > len(s.cards) && len(step.Faults) == 1 &&
		first.role == localcluster.Broker && first.kind != Strand && s.rng.IntN(longOneIn) == 0 {
		step.Long, step.AwaitFullISRs, step.Faults[0].For = true, true, longFor
	}
	step.Rest = s.upTo(0, restMost)
	return step
}

// deal takes the next card of a shuffled deck, so that even a short run sees many kinds.
func (s *Schedule) deal() card {
	if len(s.deck) == 0 {
		s.deck = slices.Clone(s.cards)
		s.rng.Shuffle(len(s.deck), func(i, j int) { s.deck[i], s.deck[j] = s.deck[j], s.deck[i] })
	}
	c := s.deck[0]
	s.deck = s.deck[1:]
	return c
}

// other picks a simultaneous fault for the other role. Strand is never combined with another fault.
func (s *Schedule) other(role string) (card, bool) {
	var fit []card
	for _, c := range s.cards {
		if c.role != role && c.kind != Strand {
			fit = append(fit, c)
		}
	}
	if len(fit) == 0 {
		return card{}, false
	}
	return fit[s.rng.IntN(len(fit))], true
}

// fault chooses random parameters for a card.
func (s *Schedule) fault(c card) Fault {
	f := Fault{
		Kind: c.kind, Role: c.role, Chosen: s.aimed || c.kind == Strand || s.rng.IntN(3) > 0,
		Partition: int32(s.rng.IntN(s.partitions)), Pick: s.rng.IntN(pickMax),
	}
	switch c.kind {
	case Pause:
		f.For = s.upTo(200*time.Millisecond, pauseMost)
	case Strand:
		f.For = strandFor
	case KillAtSyscall:
		f.Calls = syscallSets[s.rng.IntN(len(syscallSets))]
		f.Nth = s.next(c, f.Calls)
		f.For = s.upTo(0, downMost)
	case Isolate, Blackhole, CutLink:
		f.For = s.upTo(200*time.Millisecond, cutMost)
		f.Way = everyWay[s.rng.IntN(len(everyWay))]
		f.Other = s.rng.IntN(othersMax)
	case Blackout:
		f.Brokers = min(2+s.rng.IntN(3), pickMax) // mostly all, because only then no log is complete
		f.For = s.upTo(0, downMost)
	case Kill, Stop, Starve, FillDisk, PowerCut:
		f.For = s.upTo(0, downMost)
	}
	return f
}

// next returns the n of the next KillAtSyscall; see nth.
func (s *Schedule) next(c card, calls string) int {
	if s.nth[c] == nil {
		s.nth[c] = map[string]int{}
	}
	s.nth[c][calls]++
	if n := s.nth[c][calls]; n <= nthInTurn {
		return n
	}
	return 1 + s.rng.IntN(nthMax)
}

// upTo returns a random duration that is a multiple of 10 ms.
func (s *Schedule) upTo(least, most time.Duration) time.Duration {
	const grain = 10 * time.Millisecond
	return least + time.Duration(s.rng.Int64N(int64((most-least)/grain)+1))*grain
}
