package partlog

import "crypto/sha256"

// keyHash replaces a record key, so that every key needs the same memory, as in Kafka's SkimpyOffsetMap. A collision
// would let one key delete another, so it is a truncated SHA-256 and not a fast hash.
type keyHash [16]byte

// latestOffsets maps each key to its highest offset in the dirty part of a log.
type latestOffsets map[keyHash]int64

// LatestOffsetBytes is the approximate memory per key during a compaction.
const LatestOffsetBytes = 64

func hashOf(key []byte) keyHash {
	sum := sha256.Sum256(key)
	return keyHash(sum[:])
}

// add records the offset of a key. It must be called in log order.
func (m latestOffsets) add(offset int64, key []byte, _ bool) {
	if key != nil {
		m[hashOf(key)] = offset
	}
}

// superseded reports whether compaction may remove a record: it has no key, or a later record has the same key. See
// Kafka's Cleaner.shouldRetainRecord.
func (m latestOffsets) superseded(offset int64, key []byte) bool {
	return key == nil || m[hashOf(key)] > offset
}
