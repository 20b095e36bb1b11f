// Package feed buffers recently applied metadata entries for the brokers and tools that follow them.
//
// The state machine publishes each entry to a bounded ring and never waits for a reader. Each reader has a [Cursor]. A
// reader that falls behind the ring continues from a snapshot or from the node's history. The feed keeps no state per
// reader, so a slow reader cannot slow down the quorum.
//
// A [Snapshot] is an encoded image that concurrent readers share. While it is being sent, the ring may grow to keep the
// entries after it. Otherwise a slow reader would fall behind again during each transfer and never catch up.
package feed
