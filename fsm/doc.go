// Package fsm is the metadata state machine. It folds the records of the metadata log into an [Image], which holds the
// brokers, topics, partitions and configs of the cluster. To fold is to apply records to one image and get the next.
//
//	entry --DecodeEnvelope--> Envelope --Apply--> Applied: new image and delta
//	                                              Dropped: the entry is stale
//	                                              Broken:  the entry is invalid
//
// The same code runs on quorum nodes, on brokers, on the active controller's speculative image and in dry runs.
//
// # Records are facts
//
// A record says "the leader of foo-0 is broker 2", not "elect a leader". The controller makes every choice once, and
// this package only stores the result. If the log held commands instead, a build with different placement or election
// logic would compute a different image from the same log (docs/internals/design/metadata.md#facts).
//
// # Images are immutable
//
// Nothing that is reachable from a returned *Image is ever modified. A reader loads the pointer once and has a
// consistent view without a lock. Consecutive images share all unchanged data, so keeping an old one is cheap
// (docs/internals/design/metadata.md#images).
//
// # The package is pure
//
// It uses no clock, randomness, goroutine or lock, and it does not depend on Raft. Its only I/O is to the reader or
// writer of a snapshot. No input may cause a panic: a committed entry is replayed at every start, so a panic would keep
// all nodes down.
//
// The package maintains the invariants I1 to I3 and I5 to I11 of docs/internals/invariants.md. A fold checks the
// objects that it changes, and [Check] checks a whole image.
//
// # Where to look
//
//   - apply.go: the entry points and the guard.
//   - fold*.go: the effect of each record kind.
//   - kinds.go, table.go: the kinds of object, and the code that most of them share.
//   - image.go, slot.go, topic_map.go, index.go: the data structures.
//   - delta.go, diff_text.go: differences between images.
//   - snapshot_*.go: the snapshot format.
//   - lineage.go, repair.go: what a restore does to an image.
//
// # An example log
//
// Metadata offsets count the records that took effect. They are unrelated to Raft indexes:
//
//	index   term   entry                                         metadata offsets
//	11      5      claim of node A                               100
//	12      5      RegisterBroker 1                              101, which is also the broker epoch
//	13      5      batch: unfence broker 1                       102
//	               batch: Topic foo, Partition 0, Partition 1    103 to 105
//	14      6      Raft's own entry for the new term             none
//	15      6      a late proposal, decided in term 5            none: dropped
//	16      6      claim of node A                               106
//
// Brokers receive only entries 11, 12, 13 and 16, and see no gap in the offsets. Invariants hold at the end of each
// batch. Readers get a new image only at the end of each entry.
//
// # Changing the fold
//
// Every node replays old entries with its current build. So the result of folding an existing record must never change,
// and a new check must accept everything that an earlier build committed. The limits in this package are constants for
// the same reason: nodes with different settings would disagree about an entry.
//
// A rule that may change, such as the valid range of a config, belongs in the controller. It then applies only to new
// requests.
package fsm
