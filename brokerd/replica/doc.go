// Package replica implements Kafka's partition replication for one broker. As a leader, it appends records and
// maintains the ISR and the high watermark. As a follower, it fetches from the leader.
//
// # One replica
//
// Partition (partition.go) combines one role with one log, and sees its broker through host.go. The rules of the roles
// are pure, and get the time and the metadata as arguments: role.go, isr.go and watermark.go. The simulator runs a
// Partition through driver.go.
//
// A record with acks=all takes this path:
//
//  1. The leader validates and appends it (append.go), and the request waits (acks_wait.go, waitlist.go).
//  2. The followers' waiting fetches wake up and read it (fetch.go, session.go, read.go).
//  3. Each follower appends it and fetches again at the next offset (fetcher.go, fetcher_round.go, follower.go).
//  4. Those fetches raise the high watermark (watermark.go), which completes the request.
//
// The other subjects are:
//
//	durable partitions            flush.go, committer.go, journal.go, complete.go
//	a follower that diverges      truncate.go; tail.go saves the records first
//	a leader without followers    leadership_offer.go
//	consumers                     closest.go chooses their replica; region.go sends from the file
//	a topic of another cluster    mirror.go
//	signals to the leader         signals.go
//	other requests                listoffsets.go, deleterecords.go, transactions.go; request.go, errors.go
//	reports                       stats.go, backlog.go, fetcher_status.go, directory_report.go
//
// # The broker's replicas
//
// Manager (manager.go) applies metadata deltas (apply.go) and takes the requests. Its parts do the rest. Each gets
// only what it uses, and none can reach the Manager. A * marks those with goroutines of their own.
//
//	images              images.go         the metadata, and whether it allows deletions
//	partitionSet        partitions.go     the open replicas, and the errors of the others
//	directories *       directory.go      the log directories; also placement.go, diskspace.go, checkpoint.go
//	directoryWatcher *  directory.go      stops the replicas of a failed directory
//	misplacedSet        placement.go      the replicas whose directory the controller must learn
//	opener              open.go           opens and recovers logs; also damage.go
//	strayKeeper         strays.go         moves removed replicas to stray/, and deletes them later
//	repairs *           repair.go         reports damaged replicas, so that they are copied again
//	inventory           inventory.go      describes the logs for elections that compare them
//	restore             restore.go        protects records until a restore is confirmed
//	upkeep *            upkeep.go         follower lag, checkpoints, retention, the purge of strays
//	cleaner *           compaction.go     compacts logs
//	contacts *          isolation.go      refuses clients if this leader may have been replaced
//	fetchServer         fetch.go          serves followers and consumers
//	fetchers *          fetchers.go       fetch from the leaders
//	throttles           throttle.go       limits the rate of replication
//	proposer *          isr_proposer.go   sends ISR changes to the controller
//
// No request calls the controller, so partitions keep working while the quorum is unavailable.
//
// # Concurrency
//
// Manager.Apply and Manager.Reopen must be called from one goroutine. The other methods are safe for concurrent use.
//
// Partition.mu guards the role, the high watermark and the waiters, and is held during the leader's append. It never
// nests with partitionSet.mu, and neither is held during an fsync or a network call. The log's own lock, rounds.mu,
// fetchers.mu, contacts.mu and a session's mutex are acquired after Partition.mu.
//
// # Invariants
//
// The numbers are those of docs/internals/invariants.md. invariants.go has the checks at run time.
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
