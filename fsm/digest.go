package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/bits"

	"github.com/zeebo/xxh3"
)

// Digest is the checksum of an image. Nodes compare digests to detect that their state has diverged (I1). It protects
// against bugs and corruption, not against an attacker.
//
// The digest is the sum, modulo 2^128, of one hash for each object and one for the guard state. To replace an object,
// the fold subtracts its old hash and adds its new one. The cost is therefore proportional to the change, and every
// entry can carry a digest. Hashing a snapshot instead would read the whole image each time.
//
// Objects are hashed in a canonical encoding, because two builds may encode the same protobuf message differently.
//
// A new leader for foo-0 needs three hashes, however large the cluster is:
//
//	objects = objects - hash(old foo-0) + hash(new foo-0)
//	digest  = objects + hash(guard state)
//
// Addition does not depend on order. A node that replays the log and one that loads a snapshot therefore get the same
// digest. The guard state includes the metadata offset, so only digests at the same offset can be compared.
type Digest [16]byte

// String returns 32 hexadecimal digits.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// Prefix returns the first 8 bytes as a big-endian number. Envelopes carry it as digest_before.
func (d Digest) Prefix() uint64 { return binary.BigEndian.Uint64(d[:8]) }

// sum is a Digest in the form of a 128-bit integer.
type sum struct{ hi, lo uint64 }

func (s sum) add(t sum) sum {
	lo, carry := bits.Add64(s.lo, t.lo, 0)
	hi, _ := bits.Add64(s.hi, t.hi, carry)
	return sum{hi: hi, lo: lo}
}

func (s sum) sub(t sum) sum {
	lo, borrow := bits.Sub64(s.lo, t.lo, 0)
	hi, _ := bits.Sub64(s.hi, t.hi, borrow)
	return sum{hi: hi, lo: lo}
}

func (s sum) digest() Digest {
	var d Digest
	binary.BigEndian.PutUint64(d[:8], s.hi)
	binary.BigEndian.PutUint64(d[8:], s.lo)
	return d
}

// canonical is the encoding in which objects are hashed. Integers are big endian, and strings and lists have a length
// prefix. The methods work like append, so the buffer can stay on the caller's stack. That matters because every
// partition change computes two hashes.
//
// The length prefixes keep neighboring fields apart. Without them, replicas [1 2] with ISR [1] would have the same
// bytes as replicas [1] with ISR [2 1].
//
// This encoding is in effect a disk format, because every snapshot stores a digest. If a field is moved or added
// unconditionally, all existing snapshots fail verification. So hash a field of a later level only when it is set.
// TestDigestIsFixed pins the result.
type canonical []byte

// canonicalBuf is large enough for most objects.
type canonicalBuf [256]byte

func newCanonical(buf []byte, kind objectKind) canonical {
	return append(append(buf[:0], "skiff.digest.1"...), byte(kind))
}

func (c canonical) bool(v bool) canonical {
	if v {
		return append(c, 1)
	}
	return append(c, 0)
}

func (c canonical) int32(v int32) canonical { return binary.BigEndian.AppendUint32(c, uint32(v)) }

func (c canonical) int64(v int64) canonical { return binary.BigEndian.AppendUint64(c, uint64(v)) }

func (c canonical) length(n int) canonical { return c.int64(int64(n)) }

func (c canonical) uuid(u UUID) canonical { return append(c, u[:]...) }

func (c canonical) string(s string) canonical { return append(c.length(len(s)), s...) }

func (c canonical) int32s(list []int32) canonical {
	c = c.length(len(list))
	for _, v := range list {
		c = c.int32(v)
	}
	return c
}

func (c canonical) uuids(list []UUID) canonical {
	c = c.length(len(list))
	for _, u := range list {
		c = c.uuid(u)
	}
	return c
}

func (c canonical) listeners(list []Listener) canonical {
	c = c.length(len(list))
	for _, l := range list {
		c = c.string(l.Name).string(l.Host).int32(int32(l.Port)).int32(l.SecurityProtocol)
	}
	return c
}

func (c canonical) features(list []Feature) canonical {
	c = c.length(len(list))
	for _, f := range list {
		c = c.string(f.Name).int32(f.Min).int32(f.Max)
	}
	return c
}

// sum returns the first 128 bits of the SHA-256 hash.
func (c canonical) sum() sum {
	h := sha256.Sum256(c)
	return sum{hi: binary.BigEndian.Uint64(h[0:8]), lo: binary.BigEndian.Uint64(h[8:16])}
}

// fastSum is ten times faster than sum. That matters when a broker fails and many partitions change at once. It is not
// for objects with secrets, because digests are public.
func (c canonical) fastSum() sum {
	h := xxh3.Hash128(c)
	return sum{hi: h.Hi, lo: h.Lo}
}

func (b *Broker) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], brokerObject)
	c = c.int32(b.ID)
	c = c.int64(b.Epoch)
	c = c.uuid(b.IncarnationID)
	c = c.listeners(b.Listeners)
	c = c.features(b.Features)
	c = c.bool(b.HasRack)
	c = c.string(b.Rack)
	c = c.bool(b.Fenced)
	c = c.bool(b.InControlledShutdown)
	c = c.uuids(b.Directories)
	c = c.uuids(b.CordonedDirectories)
	c = c.int32(int32(b.Hold))
	if b.DiskHung || len(b.UnwritableDirectories) > 0 {
		c = c.uuids(b.UnwritableDirectories).bool(b.DiskHung)
	}
	return c.sum()
}

func (n *Controller) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], controllerObject)
	c = c.int32(n.ID)
	c = c.uuid(n.DirectoryID)
	c = c.uuid(n.IncarnationID)
	c = c.listeners(n.Listeners)
	c = c.features(n.Features)
	return c.sum()
}

// topicSum hashes a topic's id and name. Each partition is hashed separately.
func topicSum(id UUID, name string) sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], topicObject)
	c = c.uuid(id)
	c = c.string(name)
	return c.sum()
}

// sum hashes a partition together with its id. Without the id, two partitions could swap their states and leave the
// digest unchanged. It hashes the unpacked form, so the layout of slot is free to change.
func (p *Partition) sum(id PartitionID) sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], partitionObject)
	c = c.uuid(id.Topic)
	c = c.int32(id.Partition)
	c = c.int32s(p.Replicas)
	c = c.int32s(p.ISR)
	c = c.int32s(p.Adding)
	c = c.int32s(p.Removing)
	c = c.int32(p.Leader)
	c = c.int32(p.LeaderEpoch)
	c = c.int32(p.PartitionEpoch)
	c = c.bool(p.Recovering)
	c = c.bool(p.AwaitingInventory)
	c = c.int32s(p.ELR)
	c = c.int32s(p.LastKnownELR)
	c = c.uuids(p.Directories)
	c = c.int32(p.UncleanEpoch)
	return c.fastSum()
}

func configSum(r ConfigResource, e ConfigEntry) sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], configObject)
	c = c.int32(int32(r.Type))
	c = c.string(r.Name)
	c = c.string(e.Key)
	c = c.string(e.Value)
	return c.sum()
}

func (e *RecoveryElection) sum(id PartitionID) sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], recoveryObject)
	c = c.uuid(id.Topic)
	c = c.int32(id.Partition)
	c = c.int32(e.Leader)
	c = c.int32(e.LeaderEpoch)
	c = c.int32(e.LastLeaderEpoch)
	c = c.int64(e.LogEndOffset)
	c = c.int32s(e.Missing)
	c = c.length(len(e.Late))
	for _, l := range e.Late {
		c = c.int32(l.Broker)
		c = c.int32(l.LastLeaderEpoch)
		c = c.int64(l.LogStartOffset)
		c = c.int64(l.LogEndOffset)
	}
	return c.sum()
}

func (g *guard) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], guardObject)
	c = c.string(g.clusterID)
	c = c.int64(int64(g.lineage.ID.Number))
	c = c.uuid(g.lineage.ID.UUID)
	c = c.length(len(g.lineage.Ancestors))
	for _, a := range g.lineage.Ancestors {
		c = c.uuid(a.UUID)
		c = c.int64(a.ForkOffset)
	}
	c = c.int64(g.nextOffset)
	c = c.int64(g.epochBase)
	c = c.int64(g.controllerEpoch)
	c = c.int64(g.claimOffset)
	c = c.int32(g.claim.NodeID)
	c = c.uuid(g.claim.DirectoryID)
	c = c.uuid(g.claim.IncarnationID)
	c = c.uuid(g.claim.Nonce)
	c = c.int64(g.lastBatchTimeMs)
	c = c.int64(g.nextProducerID)
	c = c.bool(g.unconfirmed)
	return c.sum()
}
