package wire

// The API versions that brokers use with each other.
const (
	// ReplicaFetchVersion is the Fetch version for replication. A follower identifies topics by id, and sends its
	// broker id and broker epoch in ReplicaState (KIP-903). Leaders reject follower fetches below version 15, because
	// they need the broker epoch to detect a stale follower (I19).
	ReplicaFetchVersion int16 = 17
	// ReplicaEpochVersion is the version of the OffsetForLeaderEpoch that a follower sends.
	ReplicaEpochVersion int16 = 4
)

// VersionRange is a range of versions of one API, both ends included.
type VersionRange struct {
	Min, Max int16
}

// Contains reports whether v is in the range.
func (r VersionRange) Contains(v int16) bool { return r.Min <= v && v <= r.Max }

// NextSessionEpoch returns the fetch session epoch that follows epoch. It wraps around to 1, because 0 and -1 have
// special meanings (KIP-227).
func NextSessionEpoch(epoch int32) int32 { return max(epoch+1, 1) }
