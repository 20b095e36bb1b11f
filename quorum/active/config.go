package active

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Limits on queues and entries (I20).
const (
	// MaxQueuedOps is the number of requests that may wait to be decided; the next one is refused with OVERLOADED.
	MaxQueuedOps = 4096
	// MaxQueuedBytes bounds the same queue by the encoded size of its requests.
	MaxQueuedBytes = 64 << 20
	// MaxInFlightBytes bounds the total size of the entries that are proposed but not yet applied.
	MaxInFlightBytes = 16 << 20
	// MaxOpTime is the longest time that a request waits for its response, even if its context allows more.
	MaxOpTime = 60 * time.Second
	// DefaultProposeTimeout is how long an entry may take before its outcome counts as unknown.
	DefaultProposeTimeout = 10 * time.Second

	// maxRetryCache is the number of recent decisions that the retry cache holds.
	maxRetryCache = 4096
	// envelopeOverhead is the space in an entry that is reserved for the envelope's own fields.
	envelopeOverhead = 1024
	// batchOverhead is the most that an envelope adds to one batch: a tag and a length.
	batchOverhead = 8
	// minTick is the shortest tick interval, even with a very short session timeout.
	minTick = 10 * time.Millisecond
	// ticksPerSession is the number of checks for expired sessions per session timeout, as in Kafka.
	ticksPerSession = 8
	// claimBackoffMin and claimBackoffMax bound the delay after a failed claim.
	claimBackoffMin = 20 * time.Millisecond
	claimBackoffMax = time.Second
)

// Errors of a [Log].
var (
	// ErrNotAppended means that the entry is not in the log and never will be.
	ErrNotAppended = errors.New("entry was not appended")
	// ErrUnknown means that the entry may be in the log, or may still be appended.
	ErrUnknown = errors.New("outcome of the entry is unknown")
	// ErrBroken is returned by Loop.Run when an entry passed the guard but failed to fold (I3). The node must exit so
	// that another one can lead.
	ErrBroken = errors.New("a committed metadata entry cannot be applied")
)

// Log is the replicated log: Raft in production, a model in the simulator.
type Log interface {
	// Propose submits an entry without blocking. The channel receives exactly one Answer, at the latest after timeout
	// or at shutdown. Only one goroutine calls Propose, and entries are appended in the order of the calls.
	Propose(entry []byte, timeout time.Duration) <-chan Answer
}

// Answer is the outcome of a proposed entry.
type Answer struct {
	// Result is the result of applying the entry on this node. It is undefined if Err is set.
	Result fsm.Result
	// Err is ErrNotAppended or ErrUnknown, wrapped or not; any other error counts as ErrUnknown.
	Err error
}

// Config configures a Loop or a Core.
type Config struct {
	// NodeID, DirectoryID and IncarnationID identify this node in its claims.
	NodeID        int32
	DirectoryID   fsm.UUID
	IncarnationID fsm.UUID
	// Depth is the maximum number of entries in flight. The default is 1: requests that arrive during a commit share
	// the next entry, so batches grow with the load.
	Depth int
	// Log receives the proposals. Only the Loop uses it.
	Log Log
	// Image returns this node's applied image, or nil if it has none yet. Decisions never use it, because it lacks the
	// entries in flight; they use the tip.
	Image func() *fsm.Image
	// Env returns the clock, randomness, limits and defaults for a decision. The Core adds the cause, the request id
	// and the soft state.
	Env func() *controller.Env
	// Registration returns this node's registration. After each new claim it is recorded if the image has a different
	// one. The function and its result may be nil.
	Registration func() *metadatav1.ControllerRegistered
	// VerifyLeader returns nil if a majority of the voters accepts a heartbeat of term that is sent after the call. It
	// must return in bounded time. If it is nil or fails, leadership is proved by renewing the claim; see readindex.go.
	VerifyLeader func(ctx context.Context, term uint64) error
	// Voters returns the Raft voters, for [controller.Env.Voters]. It may be nil.
	Voters func() []controller.Voter
	// SessionTimeout is how long a broker can miss heartbeats before it is fenced (broker.session.timeout.ms).
	SessionTimeout time.Duration
	// LongSessionTimeout applies while many brokers are silent; 0 means [controller.LongSessionTimeout].
	LongSessionTimeout time.Duration
	// BalanceInterval is the time between preferred leader elections. The default is 5 minutes, like Kafka's
	// leader.imbalance.check.interval.seconds.
	BalanceInterval time.Duration
	// ElectInterval is the time between elections for leaderless partitions. The default is 5 minutes, like Kafka's
	// unclean.leader.election.interval.ms.
	ElectInterval time.Duration
	// TokenCheckInterval is the time between checks for expired delegation tokens. The default is one hour, like
	// Kafka's delegation.token.expiry.check.interval.ms.
	TokenCheckInterval time.Duration
	// ProposeTimeout is given to the Log with each entry; 0 means DefaultProposeTimeout.
	ProposeTimeout time.Duration
	// Dial connects to a broker to check whether it is alive. If it is nil, dead brokers are found only by the session
	// timeout. Only the Loop uses it.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Logger may be nil.
	Logger hclog.Logger
}

func (c Config) withDefaults() Config {
	c.Depth = max(c.Depth, 1)
	if c.ProposeTimeout <= 0 {
		c.ProposeTimeout = DefaultProposeTimeout
	}
	if c.SessionTimeout <= 0 {
		c.SessionTimeout = controller.DefaultSessionTimeout
	}
	if c.LongSessionTimeout <= 0 {
		c.LongSessionTimeout = controller.LongSessionTimeout
	}
	if c.BalanceInterval <= 0 {
		c.BalanceInterval = 5 * time.Minute
	}
	if c.ElectInterval <= 0 {
		c.ElectInterval = 5 * time.Minute
	}
	if c.TokenCheckInterval <= 0 {
		c.TokenCheckInterval = time.Hour
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	return c
}

// tick returns the interval at which periodic tasks are checked.
func (c Config) tick() time.Duration {
	return max(c.SessionTimeout/ticksPerSession, minTick)
}
