package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// unusedPrefixes are the groups of Kafka keys that Skiff ignores entirely.
var unusedPrefixes = []string{
	"config.providers.", "confluent.", "group.share.", "group.streams.",
	"internal.", "listener.name.", "metrics.", "password.encoder.",
	"principal.builder.", "remote.", "share.", "telemetry.", "zookeeper.",
	"sasl.kerberos.", "sasl.login.", "sasl.oauthbearer.assertion.", "sasl.oauthbearer.client.", "sasl.oauthbearer.jwt.",
}

// unusedKeys are the other Kafka keys that Skiff ignores. They are listed one by one, because a prefix such as "log."
// would also accept typos in keys that Skiff does use.
var unusedKeys = []string{
	"add.partitions.to.txn.retry.backoff.ms", "add.partitions.to.txn.retry.backoff.max.ms",
	"advertised.host.name", "advertised.port",
	"alter.config.policy.class.name", "alter.log.dirs.replication.quota.window.num",
	"alter.log.dirs.replication.quota.window.size.seconds",
	"auto.include.jmx.reporter", "background.threads", "broker.id.generation.enable",
	"client.quota.callback.class", "config.providers", "control.plane.listener.name",
	"controlled.shutdown.max.retries", "controlled.shutdown.retry.backoff.ms",
	"controller.performance.always.log.threshold.ms",
	"controller.performance.sample.period.ms", "controller.quorum.append.linger.ms",
	"controller.quorum.election.backoff.max.ms",
	"controller.quorum.election.timeout.ms", "controller.quorum.fetch.timeout.ms",
	"controller.quorum.fetch.max.bytes", "controller.quorum.fetch.snapshot.max.bytes",
	"controller.quorum.request.timeout.ms",
	"controller.quorum.retry.backoff.ms", "controller.socket.timeout.ms",
	"create.topic.policy.class.name", "delegation.token.master.key", "delete.records.purgatory.purge.interval.requests",
	"early.start.listeners", "eligible.leader.replicas.enable", "errors.deadletterqueue.auto.create.topics.enable",
	"errors.deadletterqueue.topic.name.prefix", "fetch.purgatory.purge.interval.requests",
	"follower.fetch.last.tiered.offset.enable", "host.name", "inter.broker.protocol.version",
	"group.consumer.assignor.offload.enable", "group.consumer.regex.refresh.interval.ms",
	"group.coordinator.append.linger.ms", "group.coordinator.background.threads",
	"group.coordinator.cached.buffer.max.bytes",
	"group.coordinator.new.enable", "group.coordinator.threads",
	"kafka.metrics.polling.interval.secs", "kafka.metrics.reporters",
	"leader.imbalance.per.broker.percentage",
	"log.cleaner.enable", "log.cleaner.hash.algorithm", "log.cleaner.io.buffer.load.factor",
	"log.cleaner.io.buffer.size",
	"log.cleaner.threads",
	"log.flush.offset.checkpoint.interval.ms",
	"log.flush.scheduler.interval.ms", "log.flush.start.offset.checkpoint.interval.ms", "log.index.interval.bytes",
	"log.index.size.max.bytes", "log.initial.task.delay.ms", "log.local.retention.bytes", "log.local.retention.ms",
	"log.remote.copy.lag.bytes", "log.remote.copy.lag.ms",
	"log.message.downconversion.enable", "log.message.format.version",
	"log.message.timestamp.difference.max.ms", "log.preallocate",
	"log.roll.jitter.hours", "log.roll.jitter.ms", "log.segment.delete.delay.ms",
	"max.incremental.fetch.session.cache.slots", "max.request.partition.size.limit",
	"metadata.log.segment.bytes", "metadata.log.segment.min.bytes",
	"metadata.log.segment.ms", "metadata.max.idle.interval.ms",
	"metadata.max.retention.bytes", "metadata.max.retention.ms",
	"metric.reporters", "num.io.threads", "num.network.threads",
	"num.recovery.threads.per.data.dir", "num.replica.alter.log.dirs.threads", "num.replica.fetchers",
	"offsets.commit.required.acks", "offsets.load.buffer.size", "offsets.topic.compression.codec", "port",
	"producer.id.expiration.check.interval.ms", "producer.purgatory.purge.interval.requests", "queued.max.requests",
	"quota.consumer.default", "quota.producer.default",
	"replica.fetch.backoff.ms", "replica.fetch.max.bytes", "replica.fetch.min.bytes", "replica.fetch.response.max.bytes",
	"replica.high.watermark.checkpoint.interval.ms", "replica.socket.receive.buffer.bytes",
	"replica.socket.timeout.ms", "replication.quota.window.num", "replication.quota.window.size.seconds",
	"request.timeout.ms", "reserved.broker.max.id", "server.max.startup.time.ms",
	"sasl.client.callback.handler.class", "sasl.mechanism",
	"sasl.mechanism.controller.protocol", "sasl.oauthbearer.header.urlencode",
	"sasl.oauthbearer.scope", "sasl.oauthbearer.scope.claim.name",
	"sasl.oauthbearer.token.endpoint.url", "sasl.server.callback.handler.class",
	"security.protocol", "security.providers",
	"ssl.engine.factory.class", "ssl.keymanager.algorithm", "ssl.protocol",
	"ssl.provider", "ssl.secure.random.implementation", "ssl.trustmanager.algorithm",
	"socket.connection.setup.timeout.max.ms", "socket.connection.setup.timeout.ms", "socket.listen.backlog.size",
	"socket.receive.buffer.bytes", "unclean.leader.election.interval.ms",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms", "transaction.partition.verification.enable",
	"transaction.remove.expired.transaction.cleanup.interval.ms",
	"transaction.state.log.load.buffer.size", "transaction.two.phase.commit.enable",
	"unstable.api.versions.enable", "unstable.feature.versions.enable",
}

// IsUnusedKey reports whether key is a Kafka key that Skiff ignores.
func IsUnusedKey(key string) bool {
	if slices.Contains(unusedKeys, key) {
		return true
	}
	return slices.ContainsFunc(unusedPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// unusedEnv returns the ignored Kafka key that the variable KAFKA_<name> sets, if any.
func unusedEnv(name string) (key string, ok bool) {
	for _, key := range unusedKeys {
		if envName(key) == name {
			return key, true
		}
	}
	for _, prefix := range unusedPrefixes {
		if strings.HasPrefix(name, envName(prefix)) {
			return strings.ToLower(strings.ReplaceAll(name, "_", ".")), true
		}
	}
	return "", false
}

// invalidUnused returns a message for each unused setting with a value that Kafka would reject, such as
// log.preallocate=yes. Only keys in the schema of package topicconfig can be checked.
func invalidUnused(settings []Setting) []string {
	effective := make(map[string]Setting)
	for _, s := range settings {
		effective[s.Key] = s
	}
	var invalid []string
	for _, s := range settings {
		key, known := topicconfig.LookupServer(s.Key)
		if !known || s.Value == "" || effective[s.Key] != s {
			continue
		}
		if err := key.Validate(s.Value); err != nil {
			invalid = append(invalid, fmt.Sprintf("%v (%s)", err, s.Source))
		}
	}
	return invalid
}
