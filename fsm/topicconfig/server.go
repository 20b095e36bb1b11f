package topicconfig

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// serverSchema lists all dynamic broker configs under their broker-level names, sorted.
var serverSchema = func() []Key {
	var keys []Key
	for _, k := range schema {
		if k.ServerName != "" {
			keys = append(keys, k.onServer())
		}
	}
	for _, k := range slices.Concat(brokerOnly, connectionLimits, brokerUnused, balanceKeys) {
		k.ServerName = k.Name
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b Key) int { return cmp.Compare(a.Name, b.Name) })
	return keys
}()

// onServer returns the key under its broker-level name.
func (k Key) onServer() Key {
	k.Name = k.ServerName
	return k
}

// ServerKeys returns all dynamic broker configs, sorted by name.
func ServerKeys() []Key { return slices.Clone(serverSchema) }

// LookupServer finds a key by its broker-level name. The result has that name in Name too.
func LookupServer(name string) (Key, bool) {
	if k, ok := find(serverSchema, name); ok {
		return k, true
	}
	m := listenerKey.FindStringSubmatch(name)
	if m == nil {
		return Key{}, false
	}
	k, ok := find(serverSchema, m[1])
	k.Name, k.ServerName, k.Unlisted = name, name, true
	return k, ok
}

// Dynamic returns the value of a broker config for one broker, if it is set for that broker or for the cluster.
func Dynamic(img *fsm.Image, node int32, name string) (Value, bool) {
	key, ok := LookupServer(name)
	v := key.serverChain(img, Static(nil).On(node))[0]
	return v, ok && v.Source != SourceDefault
}

// ValidateServer is like Validate for a dynamic config of a broker or of the cluster.
func ValidateServer(name, value string) error {
	key, ok := LookupServer(name)
	if !ok {
		return unknownServerKey(name)
	}
	return key.Validate(value)
}

func unknownServerKey(name string) error {
	if k, ok := Lookup(name); ok && k.ServerName != "" {
		return fmt.Errorf("%s is a topic config; the broker config is called %s", name, k.ServerName)
	} else if ok {
		return fmt.Errorf("%s can be set only on a topic", name)
	}
	if instead := insteadOfDynamic(name); instead != "" {
		return fmt.Errorf("%.60q is not a dynamic broker config in Skiff; %s", name, instead)
	}
	if near := nearestOf(serverSchema, name); near != "" {
		return fmt.Errorf("%.60q is not a dynamic broker config; did you mean %s?", name, near)
	}
	return fmt.Errorf("%.60q is not a dynamic broker config; a static one is set in the broker's configuration file", name)
}

// Server returns the Chain of every dynamic broker config, sorted by name. static[NodeID] selects the broker.
func Server(img *fsm.Image, static Static) [][]Value {
	keys, names := ServerKeys(), slices.Sorted(maps.Keys(static))
	for _, e := range slices.Concat(img.Configs(fsm.BrokerResource("")), img.Configs(fsm.BrokerResource(static[NodeID]))) {
		names = append(names, e.Key)
	}
	for _, name := range names {
		k, known := LookupServer(name)
		if i, listed := slices.BinarySearchFunc(keys, name, func(k Key, name string) int { return cmp.Compare(k.Name, name) }); known && !listed {
			keys = slices.Insert(keys, i, k) // a config of a single listener
		}
	}
	lists := make([][]Value, 0, len(keys))
	for _, k := range keys {
		lists = append(lists, k.serverChain(img, static))
	}
	return lists
}

// Schema holds the functions for the configs of one type of resource.
type Schema struct {
	// Lookup finds a key by the name that it has on the resource.
	Lookup func(name string) (Key, bool)
	// Validate checks one config.
	Validate func(name, value string) error
}

// SchemaOf returns the schema of a topic, a group, or else a broker or the cluster.
func SchemaOf(r fsm.ConfigResource) Schema {
	switch r {
	case fsm.TopicResource(r.Name):
		return Schema{Lookup, Validate}
	case fsm.GroupResource(r.Name):
		return Schema{LookupGroup, ValidateGroup}
	}
	return Schema{LookupServer, ValidateServer}
}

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
		Doc: "Maximum bytes per second that this broker fetches for out-of-sync replicas listed in " +
			FollowerThrottledReplicas + ".",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: LeaderThrottledRate, Type: TypeLong, Default: "9223372036854775807", Unlisted: true,
		Doc: "Maximum bytes per second that this broker sends to out-of-sync followers of the replicas listed in " +
			LeaderThrottledReplicas + ".",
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
		Name: "replica.alter.log.dirs.io.max.bytes.per.second",
		Type: TypeLong, Default: "9223372036854775807", Unlisted: true,
		Doc:      "How many bytes a second are copied between log directories.",
		NoEffect: "replicas do not move between directories while a broker runs",
		min:      0, max: math.MaxInt64,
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

// Values of Key.NoEffect.
const (
	noShareGroups   = "there are no share groups"
	noStreamsGroups = "there are no streams groups"
	ownBuffers      = "brokers choose the size of their buffers"
)

// brokerUnused lists the other dynamic broker configs of Kafka 4.4 that have no effect. They are accepted for the same
// reason as [ineffective].
var brokerUnused = []Key{
	unused("errors.deadletterqueue.auto.create.topics.enable", TypeBoolean, "false", 0, noShareGroups),
	unused("errors.deadletterqueue.topic.name.prefix", TypeString, "dlq.", 0, noShareGroups),
	unused("follower.fetch.last.tiered.offset.enable", TypeBoolean, "false", 0, notTiered),
	unused("group.consumer.assignor.offload.enable", TypeBoolean, "true", 0, ownThreads),
	unused("group.coordinator.cached.buffer.max.bytes", TypeInt, "1048588", 512<<10, ownBuffers),
	unused("group.share.assignment.interval.ms", TypeInt, "1000", 0, noShareGroups),
	unused("group.share.assignor.offload.enable", TypeBoolean, "true", 0, noShareGroups),
	unused("group.streams.assignment.interval.ms", TypeInt, "1000", 0, noStreamsGroups),
	unused("group.streams.assignor.offload.enable", TypeBoolean, "true", 0, noStreamsGroups),
	unused("log.cleaner.io.buffer.load.factor", TypeDouble, "0.9", 0, ownBuffers),
	unused("log.cleaner.io.buffer.size", TypeInt, "524288", 0, ownBuffers),
	unused("metric.reporters", TypeList, "org.apache.kafka.common.metrics.JmxReporter", 0,
		"Skiff cannot load Java classes; the admin port serves /metrics"),
	unused("remote.fetch.max.wait.ms", TypeInt, "500", 1, notTiered),
	unused("remote.list.offsets.request.timeout.ms", TypeLong, "30000", 1, notTiered),
	unused("remote.log.index.file.cache.total.size.bytes", TypeLong, "1073741824", 1, notTiered),
	unused("remote.log.manager.copier.thread.pool.size", TypeInt, "10", -1, notTiered), // -1 was the default of Kafka 3.9
	unused("remote.log.manager.copy.max.bytes.per.second", TypeLong, "9223372036854775807", 1, notTiered),
	unused("remote.log.manager.expiration.thread.pool.size", TypeInt, "10", -1, notTiered),
	unused("remote.log.manager.fetch.max.bytes.per.second", TypeLong, "9223372036854775807", 1, notTiered),
	unused("remote.log.manager.follower.thread.pool.size", TypeInt, "2", 1, notTiered),
	unused("remote.log.reader.threads", TypeInt, "10", 1, notTiered),
	unused("share.coordinator.cached.buffer.max.bytes", TypeInt, "1048588", 512<<10, noShareGroups),
	unused("transaction.partition.verification.enable", TypeBoolean, "true", 0,
		"leaders always verify, because an unverified batch can leave a transaction open forever"),
}

// unused returns a Key that is described only while it is set. It accepts any text, or any number from least.
func unused(name string, kind Type, standard string, least int64, why string) Key {
	k := Key{Name: name, Type: kind, Default: standard, Doc: "A setting of Kafka.", NoEffect: why, Unlisted: true, min: least, max: math.MaxInt64}
	k.check = func(string) error { return nil }
	if kind == TypeInt {
		k.max = math.MaxInt32
	}
	return k
}

// DynamicOnlyInKafka reports whether Kafka can change a broker config while it runs, and Skiff cannot.
func DynamicOnlyInKafka(name string) bool { return insteadOfDynamic(name) != "" }

// insteadOfDynamic returns how to change a config that is dynamic in Kafka but not in Skiff, or "" for other names.
func insteadOfDynamic(name string) string {
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		_, name, _ = strings.Cut(rest, ".")
	}
	const restart = "set it in the broker's configuration file, and restart the broker"
	switch name {
	case "config.providers", "connections.max.reauth.ms",
		"cordoned.log.dirs", "listener.security.protocol.map", "listeners",
		"log.cleaner.dedupe.buffer.size", "principal.builder.class", "producer.id.expiration.ms":
		return restart
	}
	switch {
	case strings.HasPrefix(name, "ssl.keystore."), strings.HasPrefix(name, "ssl.truststore."), name == "ssl.key.password":
		return "replace the content of the files, which the broker reloads; to change the value, " + restart
	case strings.HasPrefix(name, "ssl."), strings.Contains("."+name, ".sasl."): // a mechanism can come before sasl
		return restart
	}
	return ""
}
