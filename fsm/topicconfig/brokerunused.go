package topicconfig

import (
	"math"
	"strings"
)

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
	unused("metric.reporters", TypeList, "org.apache.kafka.common.metrics.JmxReporter", 0, "Skiff cannot load Java classes; the admin port serves /metrics"),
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
	unused("transaction.partition.verification.enable", TypeBoolean, "true", 0, "leaders always verify, because an unverified batch can leave a transaction open forever"),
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
	case "config.providers", "connections.max.reauth.ms", "cordoned.log.dirs", "listener.security.protocol.map", "listeners",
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
