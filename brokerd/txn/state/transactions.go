package state

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Config configures the machine of one partition. Limits and Blocked are optional.
type Config struct {
	Limits Limits
	Budget Budget
	// CoordinatorEpoch is the partition's leader epoch.
	CoordinatorEpoch int32
	// Late recognizes the late requests of TV1.
	Late machine.LateFunc
	// OffsetsTopic stores the offsets of groups, and GroupPartition returns the partition of a group in it.
	OffsetsTopic   string
	GroupPartition func(group string, partitions int32) int32
	// Blocked receives +1 when an id becomes blocked, and -1 when that ends or the machine is released.
	Blocked func(id string, change int)
}

// Transactions holds the transactional ids of one partition of __transaction_state. It implements [machine.Machine],
// and is not safe for concurrent use.
type Transactions struct {
	cfg     Config
	image   *fsm.Image
	entries map[string]*entry
	byAge   ageList
	timers  machine.Timers[*activity]
	// open and blocked count the entries in those phases, and expiring the entries that are marked as expired.
	open, blocked, expiring int
	// charged is the usage that the budget has recorded.
	charged [Accounts]int

	// now, outcome and out are the time, the result of the write and the effects of the current event.
	now     time.Time
	outcome machine.Outcome
	out     machine.Effects
}

// New returns the state of an empty partition.
func New(cfg Config) *Transactions {
	cfg.Limits = cfg.Limits.WithDefaults()
	return &Transactions{cfg: cfg, entries: map[string]*entry{}}
}

// Size returns the number of transactional ids and of open transactions.
func (s *Transactions) Size() (ids, open int) { return len(s.entries), s.open }

// Release returns all memory to the budget. The machine must not be used afterwards.
func (s *Transactions) Release() {
	for account := range Accounts {
		s.charge(account, -s.charged[account])
	}
	if s.blocked > 0 {
		for _, e := range s.entries {
			s.count(e, -1)
		}
	}
}

// SetImage sets the metadata in which partitions are looked up.
func (s *Transactions) SetImage(_ time.Time, img *fsm.Image) machine.Effects {
	s.image = img
	return machine.Effects{}
}

// Handle processes ListTransactions, or one of these requests for a single id: InitProducerId, AddPartitionsToTxn up to
// version 3, AddOffsetsToTxn, EndTxn, DescribeTransactions, [VerifyRequest].
func (s *Transactions) Handle(now time.Time, c *machine.Call) machine.Effects {
	s.now = now
	switch req := c.Request.(type) {
	case *kmsg.InitProducerIDRequest:
		s.receiveInit(c, req)
	case *kmsg.AddPartitionsToTxnRequest:
		s.receivePartitions(c, req)
	case *kmsg.AddOffsetsToTxnRequest:
		s.receiveOffsets(c, req)
	case *VerifyRequest:
		s.receiveVerification(c, req)
	case *kmsg.EndTxnRequest:
		s.enqueue(waiter{call: c, producer: producer{req.ProducerID, req.ProducerEpoch}})
	case *kmsg.DescribeTransactionsRequest:
		s.describe(c, req)
	case *kmsg.ListTransactionsRequest:
		s.list(c, req)
	default:
		s.refuse(c, kerr.InvalidRequest)
	}
	return s.effects()
}

// advance does everything that an active id can do now. Every event for an id ends with it.
func (s *Transactions) advance(e *entry) {
	s.refuseOverdue(e)
	for len(e.waiting) > 0 && e.ready() && !s.addsTooLate(e) {
		s.serve(e)
	}
	if at, ok := s.maintenanceTime(e); ok && !s.now.Before(at) {
		s.maintain(e)
	}
	s.settle(e)
	if e.activity != nil {
		s.schedule(e)
	}
}

// settle updates the budget for an active id. It drops the activity if the id is idle, and then the id if it is dead.
func (s *Transactions) settle(e *entry) {
	if e.busy || e.expired || e.phase.open() || len(e.waiting) > 0 {
		size := e.bytes()
		s.charge(Work, size-e.charged)
		e.charged = size
		return
	}
	s.charge(Work, -e.charged)
	s.timers.Remove(e.activity)
	e.activity = nil
	if e.phase == dead {
		s.charge(IDs, -idBytes(e.id))
		s.byAge.remove(e)
		delete(s.entries, e.id)
	}
}

// create adds an id without a record.
func (s *Transactions) create(id string) *entry {
	e := &entry{id: id, summary: noRecord.summary}
	s.entries[id] = e
	s.charge(IDs, idBytes(id))
	return e
}

func (s *Transactions) effects() machine.Effects {
	out := s.out
	s.out = machine.Effects{}
	return out
}

func (s *Transactions) reply(c *machine.Call, resp kmsg.Response) {
	s.out.Replies = append(s.out.Replies, machine.Reply{To: c, Response: resp})
}

func (s *Transactions) refuse(c *machine.Call, refusal *kerr.Error) {
	s.reply(c, Refuse(c.Request, refusal))
}

// Limits holds the configurable limits of transactions (I20). Zero values select Kafka's defaults.
type Limits struct {
	// TimeoutMax bounds the transaction timeout that a producer may ask for (transaction.max.timeout.ms). Default 15
	// minutes.
	TimeoutMax time.Duration
	// IDExpiration is how long an id without a transaction is kept (transactional.id.expiration.ms). Default 7 days.
	IDExpiration time.Duration
}

// WithDefaults returns l with zero values replaced by the defaults.
func (l Limits) WithDefaults() Limits {
	return Limits{TimeoutMax: cmp.Or(l.TimeoutMax, 15*time.Minute), IDExpiration: cmp.Or(l.IDExpiration, 7*24*time.Hour)}
}

const (
	// idLengthMax is the longest string that the key of a record can hold.
	idLengthMax = 1<<15 - 1
	// recordBytesMax bounds the record of a transaction. With its batch, it fits Kafka's default max.message.bytes.
	recordBytesMax = 1<<20 - 1<<10
	// waitMax bounds the wait of a call for its turn. A waiting call occupies a connection, possibly of another broker.
	waitMax = time.Second
	// waitersMax bounds the waiting calls of one id. A producer causes one for each broker that it writes to.
	waitersMax = 256
	// completeDelay is how long the Complete record waits for the next transaction, which makes it unnecessary.
	completeDelay = 20 * time.Millisecond
	// retryPause is the delay before the coordinator repeats a failed write or job that has no client.
	retryPause = 250 * time.Millisecond
	// expiringMax bounds the ids that are being deleted at once, so that their tombstones do not fill the write queue.
	expiringMax = 1000
)
