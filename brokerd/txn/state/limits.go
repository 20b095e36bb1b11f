package state

import (
	"cmp"
	"time"
)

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
