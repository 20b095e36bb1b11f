// Package lag measures how far the groups of one coordinator are behind their topics
// (docs/internals/design/coordinators.md#lag).
//
// [Sampler.Run] is one goroutine for each broker. In each round it copies the committed offsets from the coordinator,
// and then asks the leaders of those partitions. A scrape only reads the last result, so it never waits for a group or
// for another broker.
//
// The offsets are read before the high watermarks. In the other order, a fast consumer would seem to be ahead of the log.
//
// A round uses nothing from earlier rounds. If a leader does not respond, the lag of its partitions is unknown.
package lag
