// Package replica implements Kafka's partition replication for one broker. As a leader, it appends records and maintains
// the ISR and the high watermark. As a follower, it fetches from the leader.
//
// # Structure
//
// The rules are pure state machines that get the time and the metadata as arguments: role.go, isr.go,
// and watermark.go.
// Partition combines one role with one log. Manager owns the partitions and applies metadata deltas to them (apply.go).
//
// A record with acks=all takes this path:
//
//  1. The leader validates and appends it (append.go), and the request waits (acks_wait.go).
//  2. The followers' waiting fetches wake up and read it (fetch.go, session.go, read.go).
//  3. Each follower appends it and fetches again at the next offset (fetcher.go, follower.go).
//  4. Those fetches raise the high watermark (watermark.go), which completes the request.
//
// In a durable partition, each replica counts only with the records that it has on disk (flush.go, committer.go,
// journal.go).
//
// Consumers read from the leader, or from an in-sync follower in their rack (closest.go).
//
// A replica with a damaged log gives up the lead and is copied again (damage.go, repair.go).
//
// No request calls the controller. ISR changes are proposed in the background (isr_proposer.go), so partitions keep
// working while the quorum is unavailable.
//
// # Concurrency
//
// Manager.Apply and Manager.Reopen must be called from one goroutine. The other methods are safe for concurrent use. The
// manager runs up to two fetchers for each leader, up to 64 flushes for each directory, and one goroutine each for ISR
// proposals, maintenance, compaction, repairs, large tails and directory failures.
//
// Manager.mu guards the map of partitions. Partition.mu guards the role, the high watermark and the waiters, and is held
// during the leader's append. The two never nest, and neither is held during an fsync or a network call. The log's own
// lock, rounds.mu, fetchers.mu and session.mu are acquired after Partition.mu.
//
// # Invariants
//
// The numbers are those of docs/internals/invariants.md.
//
//	I12  Every member of the maximal ISR has reached the high watermark, which never falls within a leader epoch.
//	I13  An acks=all record is acknowledged only when all ISR members, at least min.insync.replicas, have it.
//	I14  Only the leader of the current epoch appends. A follower truncates a diverging log before it appends.
//	I15  A joining replica counts from its proposal on. A leaving replica counts until its removal is committed.
//	I16  Log start offset <= high watermark <= log end offset.
//	I17  No record below the high watermark changes as long as one ISR member keeps its data. In a durable
//	     partition, every ISR member has those records on disk.
//	I22  No data is deleted because of metadata that is invalid or unconfirmed.
//	I32  A follower shows consumers only what its leader has confirmed to be readable.
package replica
