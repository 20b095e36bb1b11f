package state

import "time"

// Limits are the rules that an operator may change, and the bounds on what clients can make a coordinator keep (I20). Zero values
// mean the defaults, which are Kafka's but for MembersMax.
type Limits struct {
	// SessionMin and SessionMax bound the session timeout that a member may ask for (group.min.session.timeout.ms,
	// group.max.session.timeout.ms). Default 6 s and 30 minutes.
	SessionMin, SessionMax time.Duration
	// InitialRebalanceDelay is how long the first member of an empty group waits for others
	// (group.initial.rebalance.delay.ms, KIP-134). Default 3 s; negative for not at all.
	InitialRebalanceDelay time.Duration
	// MembersMax of one group (group.max.size). Default 10,000; Kafka has none.
	MembersMax int
	// MetadataBytesMax of one committed offset (offset.metadata.max.bytes). Default 4096.
	MetadataBytesMax int
	// OffsetRetention is how long the offsets of a group without members are kept (offsets.retention.minutes). Default 7 days.
	OffsetRetention time.Duration
	// CleanupInterval is how often they are looked at (offsets.retention.check.interval.ms). Default 10 minutes.
	CleanupInterval time.Duration
}

const (
	// newMemberTimeout is how long a new member may be parked in its first JoinGroup. It has no session yet: its client
	// cannot send heartbeats before it is answered.
	newMemberTimeout = 5 * time.Minute
	// nameBytesMax is the longest string that Kafka's records can hold.
	nameBytesMax = 1<<15 - 1
	// instanceBytesMax is the longest group.instance.id.
	instanceBytesMax = 249
	// protocolsMax is how many assignors a member may offer; clients offer one to three.
	protocolsMax = 100
)

// WithDefaults returns l with its zero values replaced.
func (l Limits) WithDefaults() Limits {
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&l.SessionMin, 6 * time.Second}, {&l.SessionMax, 30 * time.Minute}, {&l.InitialRebalanceDelay, 3 * time.Second},
		{&l.OffsetRetention, 7 * 24 * time.Hour}, {&l.CleanupInterval, 10 * time.Minute},
	} {
		if *d.field == 0 {
			*d.field = d.value
		}
	}
	if l.MembersMax == 0 {
		l.MembersMax = 10_000
	}
	if l.MetadataBytesMax == 0 {
		l.MetadataBytesMax = 4096
	}
	return l
}
