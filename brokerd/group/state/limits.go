package state

import (
	"time"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
)

// Limits holds the configurable timeouts and size limits of groups (I20). Zero values select the defaults, which match
// Kafka's except for MembersMax.
type Limits struct {
	// SessionMin and SessionMax bound the session timeout that a member may ask for (group.min.session.timeout.ms,
	// group.max.session.timeout.ms). Default 6 s and 30 minutes; a SessionMin of -1 allows 0.
	SessionMin, SessionMax time.Duration
	// InitialRebalanceDelay is how long the first member of an empty group waits for others
	// (group.initial.rebalance.delay.ms, KIP-134). Default 3 s; a negative value disables the delay.
	InitialRebalanceDelay time.Duration
	// MembersMax bounds the members of a group (group.max.size). Default 10,000; unlimited in Kafka.
	MembersMax int
	// MetadataBytesMax bounds the metadata of a committed offset (offset.metadata.max.bytes). Default 4096.
	MetadataBytesMax int
	// OffsetRetention is how long the offsets of a group without members are kept (offsets.retention.minutes). Default 7 days.
	OffsetRetention time.Duration
	// CleanupInterval is how often expired offsets are deleted (offsets.retention.check.interval.ms). Default 10
	// minutes.
	CleanupInterval time.Duration
	// Consumer holds the settings of KIP-848 groups.
	Consumer consumer.Config
}

const (
	// newMemberTimeout bounds a new member's first JoinGroup. The session timeout cannot apply yet, because the client
	// starts sending heartbeats only after the response.
	newMemberTimeout = 5 * time.Minute
	// nameBytesMax is the longest string that Kafka's records can hold.
	nameBytesMax = 1<<15 - 1
	// instanceBytesMax is the longest group.instance.id.
	instanceBytesMax = 249
	// protocolsMax is how many assignors a member may offer; clients offer one to three.
	protocolsMax = 100
)

// WithDefaults returns l with zero values replaced by the defaults.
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
	l.Consumer = l.Consumer.WithDefaults()
	return l
}
