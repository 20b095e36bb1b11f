// Package metadata keeps a broker's copy of the cluster metadata. It folds the entries that the quorum sends, writes
// them to a local log, and then notifies subscribers.
//
// The package does no networking. Config.Source delivers the stream by calling Snapshot, Entry and Beat on one
// goroutine, which also runs the subscribers. Image, Applied and Await may be called from any goroutine.
//
// A broker starts from its local log, so it has metadata before it reaches the quorum. That metadata was committed, but
// may be old; see [Follower.Confirmed].
//
// Three rules protect the broker from bad metadata:
//
//   - The pair (lineage number, metadata offset) never decreases (I6). A source that is behind is rejected.
//   - A new lineage must descend from the current one. Any other causes a ForeignLineageError and the broker exits,
//     because only an operator can decide which history is right.
//   - If an entry cannot be folded, the broker keeps serving with its last good image (I3). After that, or after a
//     digest mismatch, it deletes no data (I22).
//
// docs/internals/formats/broker-metadata-log.md describes the files.
package metadata
