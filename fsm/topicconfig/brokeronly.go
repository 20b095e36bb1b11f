package topicconfig

import (
	"math"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// CleanerBackoffMs is how often a broker looks for logs to compact.
const CleanerBackoffMs = "log.cleaner.backoff.ms"

// CleanerBytesPerSecond limits the disk I/O of compaction.
const CleanerBytesPerSecond = "log.cleaner.io.max.bytes.per.second"

// ownThreads explains why the sizes of Kafka's thread pools have no effect.
const ownThreads = "brokers start as many goroutines as they need"

// brokerOnly lists the dynamic broker configs that have no topic-level equivalent. Thread pool sizes are accepted
// because tuning tools set them.
var brokerOnly = []Key{
	threads("background.threads", "10"),
	{
		Name: FollowerThrottledRate, Type: TypeLong, Default: "9223372036854775807", Unlisted: true,
		Doc: "Maximum bytes per second that this broker fetches for out-of-sync replicas listed in " + FollowerThrottledReplicas + ".",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: LeaderThrottledRate, Type: TypeLong, Default: "9223372036854775807", Unlisted: true,
		Doc: "Maximum bytes per second that this broker sends to out-of-sync followers of the replicas listed in " + LeaderThrottledReplicas + ".",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: CleanerBackoffMs, Type: TypeLong, Default: "15000",
		Doc: "How often the broker looks for logs to compact, in milliseconds.",
		min: 1, max: math.MaxInt64,
	},
	{
		Name: CleanerBytesPerSecond, Type: TypeDouble, Default: "33554432",
		Doc: "Maximum bytes per second that log compaction reads and writes. A change applies from the next log on.",
		min: 1, max: math.MaxInt64,
	},
	assignmentInterval.onServer(),
	threads("log.cleaner.threads", "1"),
	threads("num.io.threads", "8"),
	threads("num.network.threads", "3"),
	threads("num.recovery.threads.per.data.dir", "2"),
	threads("num.replica.fetchers", "1"),
	{
		// With twice this default, the p99 latency of a producer on two cores often doubled.
		Name: ReassignmentRate, Type: TypeLong, Default: "16777216",
		Doc: "Maximum bytes per second that a broker sends to the new replicas of reassignments, and that it receives for its own. Records that are produced meanwhile do not count. Replicas with one of Kafka's replication throttles use that instead.",
		min: 1 << 20, max: math.MaxInt64,
	},
	{
		Name: ReassignmentCopies, Type: TypeInt, Default: "4",
		Doc: "Maximum number of new replicas of reassignments that a broker sends to at a time, and that it receives. The others wait. Partitions that lack in-sync replicas go first.",
		min: 1, max: 1000,
	},
	{
		Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: TypeLong, Default: "9223372036854775807", Unlisted: true,
		Doc: "How many bytes a second are copied between log directories.", NoEffect: "replicas do not move between directories while a broker runs",
		min: 0, max: math.MaxInt64,
	},
}

// threads returns the Key for the size of a Kafka thread pool.
func threads(name, standard string) Key {
	return Key{Name: name, Type: TypeInt, Default: standard, Doc: "The size of a thread pool of Kafka.", NoEffect: ownThreads, min: 1, max: math.MaxInt32}
}

// ServerNumber returns the effective value of a numeric broker config. static[NodeID] selects the broker.
func ServerNumber(img *fsm.Image, static Static, name string) int64 {
	key, _ := LookupServer(name)
	n, err := strconv.ParseInt(strings.TrimSpace(key.serverChain(img, static)[0].Value), 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return n
}
