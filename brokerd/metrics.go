package brokerd

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// Collector exports a broker's metrics to Prometheus. Metrics that Kafka also has use the names of its JMX exporter, so
// that existing dashboards work. The others begin with skiff_.
type Collector struct {
	broker *Broker
	// mu guards topics.
	mu     sync.Mutex
	topics series.Chooser[string]
}

// NewCollector returns a Collector for a broker.
func NewCollector(b *Broker) *Collector { return &Collector{broker: b} }

// metric is a metric without labels, computed from a Status.
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(Status) float64
}

func gauge(name, help string, value func(Status) float64) metric {
	return metric{prometheus.NewDesc(name, help, nil, nil), prometheus.GaugeValue, value}
}

func counter(name, help string, value func(Status) int64) metric {
	return metric{prometheus.NewDesc(name, help, nil, nil), prometheus.CounterValue, func(s Status) float64 { return float64(value(s)) }}
}

func secondsCounter(name, help string, value func(Status) time.Duration) metric {
	return metric{prometheus.NewDesc(name, help, nil, nil), prometheus.CounterValue, func(s Status) float64 { return value(s).Seconds() }}
}

var metrics = []metric{
	gauge("kafka_server_kafkaserver_brokerstate", "Broker state, numbered as in Kafka: 1 starting, 2 recovery, 3 running, 6 pending controlled shutdown, 7 shutting down.",
		func(s Status) float64 { return stateNumber(s.State) }),
	gauge("kafka_server_replicamanager_partitioncount", "Partitions with a replica on this broker.",
		func(s Status) float64 { return float64(s.Replicas.Partitions) }),
	gauge("kafka_server_replicamanager_leadercount", "Partitions that this broker leads.", func(s Status) float64 { return float64(s.Replicas.Led) }),
	gauge("kafka_server_replicamanager_offlinereplicacount",
		"Replicas on this broker that are offline because their log failed.", func(s Status) float64 {
			return float64(s.Replicas.Failed)
		}),
	gauge("kafka_server_replicamanager_underreplicatedpartitions", "Partitions led by this broker that have a replica outside the ISR. A replica that a reassignment adds does not count.", func(s Status) float64 { return float64(s.Replicas.UnderReplicated) }),
	gauge("skiff_broker_isolated_leaders", "Partitions that this broker leads but does not serve, because it has no contact with the controller or an in-sync follower.", func(s Status) float64 { return float64(s.Replicas.Isolated) }),
	gauge("kafka_server_replicamanager_underminisrpartitioncount",
		"Partitions led by this broker with fewer in-sync replicas than min.insync.replicas.", func(s Status) float64 {
			return float64(s.Replicas.UnderMinISR)
		}),
	counter("kafka_server_replicamanager_isrexpands_total", "ISR expansions of partitions led by this broker.",
		func(s Status) int64 { return s.Replicas.ISRExpands }),
	counter("kafka_server_replicamanager_isrshrinks_total", "ISR shrinks of partitions led by this broker.",
		func(s Status) int64 { return s.Replicas.ISRShrinks }),
	counter("kafka_server_brokertopicmetrics_bytesin_total", "Record bytes appended as leader.", func(s Status) int64 { return s.Replicas.BytesIn }),
	counter("kafka_server_brokertopicmetrics_messagesin_total", "Records accepted from producers.", func(s Status) int64 { return s.Kafka.Traffic.MessagesIn }),
	counter("kafka_server_brokertopicmetrics_bytesout_total", "Record bytes returned to consumers.", func(s Status) int64 { return s.Kafka.Traffic.BytesOut }),
	counter("kafka_server_brokertopicmetrics_replicationbytesout_total", "Record bytes returned to followers.",
		func(s Status) int64 { return s.Kafka.Traffic.ReplicationBytesOut }),
	counter("kafka_server_brokertopicmetrics_replicationbytesin_total", "Record bytes appended as follower.",
		func(s Status) int64 { return s.Replicas.BytesCopied }),
	counter("kafka_server_brokertopicmetrics_failedproducerequests_total", "Record batches that could not be appended.",
		func(s Status) int64 { return s.Replicas.AppendErrors }),
	counter("skiff_broker_batches_appended_total", "Record batches appended as leader.", func(s Status) int64 { return s.Replicas.Batches }),
	counter("skiff_broker_log_flushes_total", "Log flushes for flush.messages, flush.ms and partitions with one replica.",
		func(s Status) int64 { return s.Replicas.Flushes }),
	secondsCounter("skiff_broker_log_flush_seconds_total",
		"Total duration of the flushes in skiff_broker_log_flushes_total.", func(s Status) time.Duration {
			return s.Replicas.FlushTime
		}),
	counter("skiff_broker_journal_commits_total",
		"Rounds in which small appends to durable partitions shared one write to a journal.", func(s Status) int64 {
			return s.Replicas.Journal.Commits
		}),
	counter("skiff_broker_journal_committed_logs_total",
		"Logs in the rounds of skiff_broker_journal_commits_total. Without a journal, each would need its own fsync.", func(s Status) int64 {
			return s.Replicas.Journal.CommittedLogs
		}),
	secondsCounter("skiff_broker_journal_commit_seconds_total",
		"Total duration of the rounds in skiff_broker_journal_commits_total.", func(s Status) time.Duration {
			return s.Replicas.Journal.CommitTime
		}),
	counter("skiff_broker_journal_checkpoints_total",
		"Checkpoints of journals. Each syncs the logs in one half of a journal, and frees that half.", func(s Status) int64 {
			return s.Replicas.Journal.Checkpoints
		}),
	secondsCounter("skiff_broker_journal_checkpoint_seconds_total",
		"Total duration of the checkpoints in skiff_broker_journal_checkpoints_total.", func(s Status) time.Duration {
			return s.Replicas.Journal.CheckpointTime
		}),
	counter("skiff_broker_log_compactions_total", "Completed log compactions.", func(s Status) int64 { return s.Replicas.Cleanings }),
	counter("skiff_broker_log_compacted_bytes_total", "Bytes removed by log compaction.", func(s Status) int64 { return s.Replicas.BytesCleaned }),
	gauge("kafka_log_logcleanermanager_uncleanable_partitions_count",
		"Partitions that are no longer compacted because their log is damaged.", func(s Status) float64 {
			return float64(s.Replicas.Uncleanable)
		}),
	gauge("skiff_broker_damaged_replicas",
		"Replicas in which this broker has read damage, and that it cannot copy again yet.", func(s Status) float64 {
			return float64(s.Replicas.Damaged)
		}),
	counter("skiff_broker_replica_repairs_total",
		"Damaged logs that this broker has moved to stray/ to copy them again. Check the disk if it rises.", func(s Status) int64 {
			return s.Replicas.Repairs
		}),
	counter("skiff_broker_truncations_total", "Log truncations to match a leader.", func(s Status) int64 { return s.Replicas.Truncations }),
	gauge("skiff_broker_given_up_tails", "Ranges of records that an election gave up and that may have been acknowledged. Each counts until its file in stray/ is purged.", func(s Status) float64 { return float64(s.Replicas.GivenUp) }),
	counter("skiff_broker_fetch_failures_total", "Failed Fetch requests from this broker to a leader.",
		func(s Status) int64 { return s.Replicas.FetchErrors }),
	gauge("skiff_broker_fetch_failing_partitions",
		"Partitions that this broker has failed to copy from their leader for 3 s or longer.", func(s Status) float64 {
			return float64(s.Replicas.FetchFailing)
		}),
	gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed or were unusable at startup.",
		func(s Status) float64 { return float64(s.Replicas.DirectoriesOffline) }),
	gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", "Consumer groups that this broker coordinates.",
		func(s Status) float64 { return float64(s.Groups.Groups) }),
	gauge("kafka_coordinator_group_groupmetadatamanager_numoffsets",
		"Committed offsets of the groups that this broker coordinates.", func(s Status) float64 {
			return float64(s.Groups.Offsets)
		}),
	gauge("skiff_broker_consumer_groups", "Groups with group.protocol=consumer (KIP-848) that this broker coordinates.",
		func(s Status) float64 { return float64(s.Groups.Consumers.Groups) }),
	gauge("skiff_broker_consumer_group_members", "Members of the KIP-848 groups that this broker coordinates.",
		func(s Status) float64 { return float64(s.Groups.Consumers.Members) }),
	counter("skiff_broker_consumer_group_assignments_total",
		"Target assignments computed for KIP-848 groups. Each one is a rebalance.", func(s Status) int64 {
			return s.Groups.Consumers.Assignments
		}),
	counter("skiff_broker_consumer_group_members_expired_total",
		"Members removed from KIP-848 groups because they missed the session timeout or the rebalance timeout.", func(s Status) int64 {
			return s.Groups.Consumers.Expired
		}),
	gauge("skiff_broker_group_member_bytes",
		"Memory used by the members and the pending offsets of the groups that this broker coordinates.", func(s Status) float64 {
			return float64(s.Groups.MemberBytes)
		}),
	gauge("skiff_broker_group_partitions_loading", "Partitions of __consumer_offsets that this broker is still loading.",
		func(s Status) float64 { return float64(s.Groups.Loading) }),
	gauge("skiff_broker_transactional_ids", "Transactional ids that this broker coordinates.", func(s Status) float64 { return float64(s.Transactions.IDs) }),
	gauge("skiff_broker_transactional_ids_blocked",
		"Transactional ids that this broker refuses to serve, because their last record is malformed.", func(s Status) float64 {
			return float64(len(s.Transactions.Blocked))
		}),
	gauge("skiff_broker_transactional_id_bytes", "Memory used by the transactional ids that this broker coordinates.",
		func(s Status) float64 { return float64(s.Transactions.IDBytes) }),
	gauge("skiff_broker_transactional_id_limit_bytes",
		"Memory for transactional ids, above which this broker refuses new ones.", func(s Status) float64 {
			return float64(s.Transactions.IDBytesMax)
		}),
	gauge("skiff_broker_transactions_open",
		"Transactions that this broker coordinates and that have not ended in all their partitions.", func(s Status) float64 {
			return float64(s.Transactions.Open)
		}),
	counter("skiff_broker_transactions_committed_total",
		"Transactions for which this coordinator has written commit markers.", func(s Status) int64 {
			return s.Transactions.Commits
		}),
	counter("skiff_broker_transactions_aborted_total",
		"Transactions for which this coordinator has written abort markers, also after a timeout.", func(s Status) int64 {
			return s.Transactions.Aborts
		}),
	gauge("skiff_broker_transaction_partitions_loading",
		"Partitions of __transaction_state that this broker is still loading.", func(s Status) float64 {
			return float64(s.Transactions.Loading)
		}),
	gauge("skiff_broker_oldest_transaction_age_seconds", "Age of the oldest open transaction in the partitions that this broker leads, or 0. Consumers with read_committed wait for it.", func(s Status) float64 { return s.Replicas.OldestTransaction.Seconds() }),
	counter("skiff_broker_transaction_markers_lost_total",
		"Transactions without a marker that the producer's next transaction has continued. Each follows a loss of records.", func(s Status) int64 {
			return s.Replicas.LostMarkers
		}),
	gauge("skiff_broker_connections", "Open connections from clients and other brokers.", func(s Status) float64 { return float64(s.Kafka.Connections) }),
	counter("skiff_broker_throttled_total", "Requests and connections that exceeded a client or IP quota.",
		func(s Status) int64 { return s.Kafka.Throttled }),
	counter("skiff_broker_throttle_seconds_total", "Total time for which quotas paused connections.",
		func(s Status) int64 { return int64(s.Kafka.ThrottleTime.Seconds()) }),
	counter("skiff_broker_handler_panics_total", "Panics in request handlers. Each is a bug; the log has the stack trace.",
		func(s Status) int64 { return s.Kafka.Panics }),
	counter("skiff_broker_fetch_sendfile_bytes_total",
		"Record bytes sent to consumers with sendfile, without a copy. Compare it with skiff_broker_consumer_bytes_total.",
		func(s Status) int64 { return s.Kafka.SendfileBytes }),
	gauge("skiff_broker_fetch_sessions", "Open fetch sessions of consumers.", func(s Status) float64 { return float64(s.Kafka.FetchSessions) }),
	gauge("skiff_broker_in_flight_bytes",
		"Memory held by large requests that are being read or handled, including their decoded form.", func(s Status) float64 {
			return float64(s.Kafka.InFlightBytes)
		}),
	gauge("skiff_broker_metadata_applied_offset", "Last metadata offset that this broker has applied.",
		func(s Status) float64 { return float64(s.Applied) }),
	gauge("skiff_broker_controller_epoch", "Controller epoch in this broker's metadata.", func(s Status) float64 {
		if s.Image == nil {
			return 0
		}
		return float64(s.Image.ControllerEpoch())
	}),
	gauge("skiff_broker_epoch", "Broker epoch, or -1 if the broker is not registered.", func(s Status) float64 { return float64(s.BrokerEpoch) }),
	gauge("skiff_broker_fenced", "1 if this broker is fenced according to its own metadata.", func(s Status) float64 { return flag(s.Fenced) }),
	gauge("skiff_broker_metadata_frozen", "1 if this broker has stopped at a metadata entry that it cannot apply.",
		func(s Status) float64 { return flag(s.Frozen != "") }),
	gauge("skiff_broker_metadata_alarm", "1 if the checksum of this broker's metadata differs from the quorum's.",
		func(s Status) float64 { return flag(s.Alarm != "") }),
}

// described lists the metrics that are not in metrics.
var described []*prometheus.Desc

// describe declares a metric. Only the initialization of package variables may call it.
func describe(name, help string, labels ...string) *prometheus.Desc {
	desc := prometheus.NewDesc(name, help, labels, nil)
	described = append(described, desc)
	return desc
}

// Metrics with labels whose values no client can choose.
var (
	requestCount  = describe("kafka_network_requestmetrics_requests_total", "Requests handled, by API.", "request")
	requestErrors = describe("kafka_network_requestmetrics_errors_total",
		"Error codes in responses, by API and error. Each partition or group with an error counts.", "request", "error")
	refusals    = describe("skiff_broker_refusals_total", "What this broker has refused or failed to do, by reason and level: problem, note or routine. A lasting state counts every 2 s. `skiff doctor` shows an example and the next step.", "reason", "level")
	requestTime = describe("skiff_broker_request_seconds_total",
		"Total time spent handling requests, waiting included, by API.", "request")
	requestLatency = describe("skiff_broker_request_duration_seconds",
		"Histogram of the time to handle a request, waiting included, by API.", "request")
	fetchWork = describe("skiff_broker_fetch_work_seconds", "Histogram of the time to handle a Fetch without its wait for new records, by request: FetchConsumer or FetchFollower.", "request")
	fetchWait = describe("skiff_broker_fetch_wait_seconds_total",
		"Total time for which Fetch requests waited for new records, by request: FetchConsumer or FetchFollower.", "request")
	consumerBytes = describe("skiff_broker_consumer_bytes_total", "Record bytes returned to consumers, by locality: same_rack, other_rack, or unknown if client.rack or broker.rack is not set.", "locality")
	redirects     = describe("skiff_broker_fetch_redirects_total",
		"Partitions for which a Fetch response sent a consumer to another broker, by to: follower or leader.", "to")
	denials = describe("skiff_broker_authorization_denied_total",
		"Operations that the ACLs denied, by resource_type. With authorizer.enforce=false they are counted but served.",
		"resource_type")
	enforcing   = describe("skiff_broker_acls_enforced", "1 if this broker rejects the requests that the ACLs deny.")
	followerLag = describe("skiff_broker_follower_lag_records", "Records that a follower lacks in the partitions that this broker leads. A partition counts once the follower has fetched it from this leader.", "follower")
	reassigning = describe("kafka_server_replicamanager_reassigningpartitions",
		"Partitions led by this broker that are being moved.")
	bytesToMove = describe("skiff_broker_reassignment_remaining_bytes",
		"Estimate of the bytes that new replicas still have to copy from this broker.")
	ownFlushes = describe("skiff_broker_journal_refusals_total", "Flushes for which a log needed its own fsync, by reason: no_journal, first (in this segment), large, or journal_full.", "reason")
	dirFree    = describe("skiff_broker_log_dir_free_bytes",
		"Free space on the file system of a log directory, by dir.", "dir")
	dirReserve = describe("skiff_broker_log_dir_reserve_bytes",
		"Free space below which a log directory refuses records, by dir.", "dir")
	dirFull = describe("skiff_broker_log_dir_full",
		"1 while a log directory refuses records for lack of space, by dir.", "dir")
	dirCapacity = describe("skiff_broker_log_dir_capacity_bytes",
		"Size of the file system of a log directory, by dir.", "dir")
)

// sink receives the series of one scrape.
type sink chan<- prometheus.Metric

func (out sink) gauge(desc *prometheus.Desc, value float64, labels ...string) {
	out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
}

func (out sink) counter(desc *prometheus.Desc, value float64, labels ...string) {
	out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, value, labels...)
}

func (out sink) histogram(desc *prometheus.Desc, h kafka.Histogram, labels ...string) {
	buckets := make(map[float64]uint64, len(h.Latency))
	for i, n := range h.Latency {
		buckets[kafka.LatencyBuckets[i]] = uint64(n)
	}
	out <- prometheus.MustNewConstHistogram(desc, uint64(h.Requests), h.Time.Seconds(), buckets, labels...)
}

func (out sink) racks(s kafka.RackStats) {
	out.counter(consumerBytes, float64(s.SameBytes), "same_rack")
	out.counter(consumerBytes, float64(s.OtherBytes), "other_rack")
	out.counter(consumerBytes, float64(s.UnknownBytes), "unknown")
	out.counter(redirects, float64(s.ToFollower), "follower")
	out.counter(redirects, float64(s.ToLeader), "leader")
}

func flag(on bool) float64 {
	if on {
		return 1
	}
	return 0
}

// stateNumber converts a state to the value of Kafka's BrokerState.
func stateNumber(s lifecycle.State) float64 {
	switch s {
	case lifecycle.StateStarting:
		return 1
	case lifecycle.StateRecovery:
		return 2
	case lifecycle.StateRunning:
		return 3
	case lifecycle.StatePendingControlledShutdown:
		return 6
	case lifecycle.StateShuttingDown:
		return 7
	default:
		return 0
	}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(out chan<- *prometheus.Desc) {
	for _, m := range metrics {
		out <- m.desc
	}
	for _, desc := range described {
		out <- desc
	}
}

// Collect implements prometheus.Collector. It does not wait for another process, and reads no log.
func (c *Collector) Collect(to chan<- prometheus.Metric) {
	b, out := c.broker, sink(to)
	s := b.Status()
	for _, m := range metrics {
		out <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(s))
	}
	out.requests(s.Kafka)
	b.refusals.Totals(func(reason, level string, total int64) { out.counter(refusals, float64(total), reason, level) })
	out.racks(s.Kafka.Racks)
	for why, n := range s.Replicas.Journal.Refusals {
		out.counter(ownFlushes, float64(n), partlog.Refusal(why).String())
	}
	out.traffic(b.server.TopicTraffic())
	for _, l := range b.cfg.Listeners {
		out.listener(l, s.Kafka.Authentication[l.Name])
	}
	c.collectAuthorization(out)
	out.lag(b.lag.Report())
	out.mirrors(b.mirrors.Reports())

	dirs, leading := b.replicas.LogDirs(nil), b.replicas.Leading()
	sizes := sizesOf(dirs)
	details := c.chooseTopics(sizes)
	out.sizes(sizes, details)
	out.offsets(b.metadata.Image(), leading.Partitions, details)
	out.replication(leading)
	out.logDirs(dirs)
	for _, dir := range b.replicas.DirectoryHealth() {
		path := strings.ToValidUTF8(dir.Path, "?")
		out.gauge(dirReserve, float64(dir.ReserveBytes), path)
		out.gauge(dirFull, flag(dir.Full), path)
	}
}

func (c *Collector) collectAuthorization(out sink) {
	checker := c.broker.authorizer
	out.gauge(enforcing, flag(checker != nil && !c.broker.cfg.Access.AuditOnly))
	for t := authorizer.TypeTopic; t <= authorizer.TypeUser; t++ {
		var n uint64
		if checker != nil {
			n = checker.Denials(t)
		}
		out.counter(denials, float64(n), t.String())
	}
}

func (out sink) requests(s kafka.Stats) {
	for _, a := range s.APIs {
		out.counter(requestCount, float64(a.Requests), a.Name)
		out.counter(requestTime, a.Time.Seconds(), a.Name)
		if a.Requests > 0 { // most APIs are never used, and each histogram is 20 series
			out.histogram(requestLatency, a.Histogram, a.Name)
		}
		for name, n := range a.Errors {
			out.counter(requestErrors, float64(n), a.Name, name)
		}
	}
	for name, f := range map[string]kafka.FetchStats{"FetchConsumer": s.ConsumerFetches, "FetchFollower": s.FollowerFetches} {
		out.histogram(fetchWork, f.Work, name)
		out.counter(fetchWait, f.Idle.Seconds(), name)
	}
}

func (out sink) replication(l replica.Leading) {
	out.gauge(reassigning, float64(l.Reassigning))
	out.gauge(bytesToMove, float64(l.BytesToMove))
	for follower, records := range l.FollowerLag {
		out.gauge(followerLag, float64(records), strconv.Itoa(int(follower)))
	}
}

func (out sink) logDirs(dirs []replica.LogDir) {
	for _, dir := range dirs {
		if dir.Err == nil { // otherwise it is counted as an offline directory
			path := strings.ToValidUTF8(dir.Path, "?")
			out.gauge(dirFree, float64(dir.UsableBytes), path)
			out.gauge(dirCapacity, float64(dir.TotalBytes), path)
		}
	}
}

func listenerMetric(name, help string) *prometheus.Desc {
	return describe(name, help, "listener")
}

// Metrics that every listener has.
var (
	listenerUnprotected = listenerMetric("skiff_listener_unprotected",
		"1 if other hosts can reach the listener and it has no TLS.")
	authSucceeded = listenerMetric("skiff_listener_authentications_total",
		"Connections that completed the listener's TLS handshake and SASL login.")
	authRenewed = listenerMetric("skiff_listener_reauthentications_total",
		"SASL sessions that a client extended by logging in again.")
	authFailed = listenerMetric("skiff_listener_authentication_failures_total",
		"Connections that failed the TLS handshake or the SASL login.")
	sessionsExpired = listenerMetric("skiff_listener_sessions_expired_total",
		"Connections closed because they sent a request after the end of their SASL session.")
	sessionsRevoked = listenerMetric("skiff_listener_sessions_revoked_total",
		"Connections closed because their SCRAM credential or delegation token was removed.")
)

func (out sink) listener(l Listener, stats kafka.AuthenticationStats) {
	out.gauge(listenerUnprotected, flag(l.Exposed), l.Name)
	for desc, n := range map[*prometheus.Desc]int64{
		authSucceeded: stats.Succeeded, authRenewed: stats.Renewed, authFailed: stats.Failed,
		sessionsExpired: stats.Expired, sessionsRevoked: stats.Revoked,
	} {
		out.counter(desc, float64(n), l.Name)
	}
}
