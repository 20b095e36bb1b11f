package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/skiffmq/skiff/internal/exit"
)

// Broker is the configuration of brokerd.
type Broker struct {
	Node

	// Listeners are the sockets that clients and brokers connect to.
	Listeners []Listener
	// Advertised has one entry per listener, in the same order. Port 0 stands for the port that was bound.
	Advertised []Listener
	// InterBroker is the name of the listener used for replication.
	InterBroker string
	// InterBrokerSASL logs in to other brokers. It is nil unless InterBroker uses SASL.
	InterBrokerSASL sasl.Mechanism
	// Security has one entry per listener, in the same order.
	Security []ListenerSecurity
	// FollowerListeners names the listeners that accept fetches from followers in addition to InterBroker.
	FollowerListeners []string
	// LogDirs are the data directories as absolute paths. There is at least one.
	LogDirs []string
	// CordonedDirs is the subset of LogDirs that gets no new replicas (KIP-1066).
	CordonedDirs []string
	// DirectoryFailureTimeout is how long the broker tries to report a failed directory before it exits.
	DirectoryFailureTimeout time.Duration
	// MetadataDir is the absolute path of the metadata log.
	MetadataDir string
	// Rack is valid only if HasRack is set.
	Rack    string
	HasRack bool
	// FollowerReads lets consumers read from a follower in their rack. It implies HasRack.
	FollowerReads bool
	// AutoCreateTopics lets Metadata requests create missing topics.
	AutoCreateTopics bool
	// HeartbeatInterval is the time between heartbeats. With 0, it follows the controller's session timeout.
	HeartbeatInterval time.Duration
	// RegistrationTimeout is how long a starting broker tries to register before it exits.
	RegistrationTimeout time.Duration
	// ControlledShutdown moves leadership to other brokers before this one stops.
	ControlledShutdown bool
	// ControlledShutdownTimeout bounds the wait for leadership to move.
	ControlledShutdownTimeout time.Duration
	// ReplicaLagMax is how long a follower may lag before it is removed from the ISR.
	ReplicaLagMax time.Duration
	// ReplicaFetchWait is how long a follower's fetch waits for new records.
	ReplicaFetchWait time.Duration
	// RetentionCheck is how often expired segments are deleted.
	RetentionCheck time.Duration
	// CleanInterval is how often the broker checks for logs to compact.
	CleanInterval time.Duration
	// CleanMemory is the size in bytes of the key map used for compaction.
	CleanMemory int64
	// CleanBytesPerSecond limits the disk I/O of compaction.
	CleanBytesPerSecond int64
	// StrayRetention is how long the broker keeps replicas that are no longer assigned to it.
	StrayRetention time.Duration
	// StrayFreeBytesMin is the free space below which strays are deleted early. 0 disables that.
	StrayFreeBytesMin int64
	// ProducerExpiration is how long a partition remembers an idle idempotent producer.
	ProducerExpiration time.Duration
	// MetricsTopicsMax and MetricsPartitionsMax bound the series of a metric.
	MetricsTopicsMax, MetricsPartitionsMax int32
	// LagSampleInterval is how often consumer lag is measured.
	LagSampleInterval time.Duration
	// MirrorDir has the files of the mirrors, or is empty. The intervals say how often those read their source's topics
	// and group offsets.
	MirrorDir                                  string
	MirrorTopicsInterval, MirrorGroupsInterval time.Duration
	// RequestBytesMax is the maximum size of a request.
	RequestBytesMax int32
	// SendBufferBytes is the send buffer of a connection, if it is positive.
	SendBufferBytes int32
	// ConnectionIdleMax is the idle timeout of client connections. A negative value disables it.
	ConnectionIdleMax time.Duration
	// Limits bounds connections and configures quotas.
	Limits Limits
	// Groups are the settings of consumer groups.
	Groups Groups
	// Transactions are the settings of the transaction coordinator.
	Transactions Transactions
}

// Transactions are the settings of transactions and of the topic that holds their state.
type Transactions struct {
	// TimeoutMax bounds the transaction timeout that a producer may request.
	TimeoutMax time.Duration
	// IDExpiration is how long a transactional id is kept after its last transaction.
	IDExpiration time.Duration
	// These apply when __transaction_state is created. If TopicReplicas is 0, it gets one replica per broker, up to 3.
	TopicPartitions, TopicReplicas, TopicMinISR, TopicSegmentBytes int32
}

// Groups are the settings of consumer groups and of the topic that holds their offsets.
type Groups struct {
	// InitialRebalanceDelay is how long an empty group waits for more members before its first rebalance.
	InitialRebalanceDelay time.Duration
	// SessionMin and SessionMax bound the session timeout that a member may request.
	SessionMin, SessionMax time.Duration
	// MembersMax is the maximum size of a group.
	MembersMax int32
	// MetadataBytesMax limits the metadata string of a committed offset.
	MetadataBytesMax int32
	// CommitTimeout is how long an offset commit waits for replication.
	CommitTimeout time.Duration
	// OffsetRetention is how long an empty group keeps its offsets. RetentionCheck is how often they are expired.
	OffsetRetention, RetentionCheck time.Duration
	// Consumer holds the settings of KIP-848 groups.
	Consumer GroupProtocol
	// These apply when __consumer_offsets is created. If TopicReplicas is 0, it gets one replica per broker, up to 3.
	TopicPartitions, TopicReplicas, TopicSegmentBytes int32
}

// LoadBroker reads the configuration of brokerd. The error is an [*exit.Error].
func LoadBroker(in Input) (*Broker, error) {
	v, err := Load(RoleBroker, in)
	if err != nil {
		return nil, err
	}
	return readBroker(v)
}

func readBroker(v *Values) (*Broker, error) {
	node, err := v.node()
	if err != nil {
		return nil, err
	}
	node.Warnings = append(node.Warnings, unservedProtocols(v)...)
	b := &Broker{
		Node:                node,
		Rack:                v.text("broker.rack"),
		HasRack:             v.text("broker.rack") != "",
		AutoCreateTopics:    v.flag("auto.create.topics.enable"),
		HeartbeatInterval:   readHeartbeat(v),
		RegistrationTimeout: v.millis("initial.broker.registration.timeout.ms"),
		ControlledShutdown:  v.flag("controlled.shutdown.enable"),
		// 0 would select the default
		ControlledShutdownTimeout: max(v.millis("controlled.shutdown.timeout.ms"), time.Nanosecond),
		ReplicaLagMax:             v.millis("replica.lag.time.max.ms"),
		ReplicaFetchWait:          v.millis("replica.fetch.wait.max.ms"),
		RetentionCheck:            v.millis("log.retention.check.interval.ms"),
		CleanInterval:             v.millis("log.cleaner.backoff.ms"),
		CleanMemory:               v.int64("log.cleaner.dedupe.buffer.size"),
		CleanBytesPerSecond:       v.amount("log.cleaner.io.max.bytes.per.second"),
		StrayRetention:            v.millis("log.stray.retention.ms"),
		StrayFreeBytesMin:         v.int64("log.stray.free.bytes.min"),
		DirectoryFailureTimeout:   v.millis("log.dir.failure.timeout.ms"),
		Transactions:              readTransactions(v),
		ProducerExpiration:        v.millis("producer.id.expiration.ms"),
		MetricsTopicsMax:          v.int32("admin.metrics.topics.max"),
		MetricsPartitionsMax:      v.int32("admin.metrics.partitions.max"),
		LagSampleInterval:         v.millis("admin.metrics.lag.interval.ms"),
		MirrorDir:                 v.text("mirror.config.dir"),
		MirrorTopicsInterval:      v.millis("mirror.topics.interval.ms"),
		MirrorGroupsInterval:      v.millis("mirror.groups.interval.ms"),
		RequestBytesMax:           v.int32("socket.request.max.bytes"),
		SendBufferBytes:           v.int32("socket.send.buffer.bytes"),
		ConnectionIdleMax:         v.millis("connections.max.idle.ms"),
		Groups:                    readGroups(v),
	}
	if len(b.BootstrapServers) == 0 {
		return nil, exit.Usage("set it to host:port of the quorum nodes (or --controllers)",
			"configuration: controller.quorum.bootstrap.servers is missing")
	}
	if err := b.readDirectories(v); err != nil {
		return nil, err
	}
	if err := b.readListeners(v); err != nil {
		return nil, err
	}
	if b.Limits, err = readLimits(v, b.Listeners); err != nil {
		return nil, err
	}
	if err := b.readSelector(v); err != nil {
		return nil, err
	}
	if err := b.checkTimeouts(v); err != nil {
		return nil, err
	}
	return b, nil
}

// rackAwareSelector is the class whose rules Skiff implements (KIP-392).
const rackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

// readSelector reads replica.selector.class.
func (b *Broker) readSelector(v *Values) error {
	const key = "replica.selector.class"
	switch class := v.text(key); {
	case class == "":
	case class != rackAwareSelector:
		return v.problem(key, "write "+key+"="+rackAwareSelector,
			"Skiff cannot load Java classes, and implements only the RackAwareReplicaSelector")
	case !b.HasRack:
		b.Warnings = append(b.Warnings, key+" has no effect, because broker.rack is empty")
	default:
		b.FollowerReads = true
	}
	return nil
}

// checkTimeouts rejects timeouts that contradict each other.
func (b *Broker) checkTimeouts(v *Values) error {
	switch {
	case b.ReplicaFetchWait > b.ReplicaLagMax && v.given("replica.fetch.wait.max.ms"):
		return v.problem("replica.fetch.wait.max.ms", "lower it, or raise replica.lag.time.max.ms",
			"must be at most replica.lag.time.max.ms (%d)", b.ReplicaLagMax.Milliseconds())
	case b.Groups.SessionMin > b.Groups.SessionMax:
		return v.problem("group.min.session.timeout.ms", "lower it, or raise group.max.session.timeout.ms",
			"no consumer could join, because group.max.session.timeout.ms is %d", b.Groups.SessionMax.Milliseconds())
	}
	return nil
}

func readGroups(v *Values) Groups {
	g := Groups{
		InitialRebalanceDelay: v.millis("group.initial.rebalance.delay.ms"),
		SessionMin:            v.millis("group.min.session.timeout.ms"),
		SessionMax:            v.millis("group.max.session.timeout.ms"),
		MembersMax:            v.int32("group.max.size"),
		MetadataBytesMax:      v.int32("offset.metadata.max.bytes"),
		CommitTimeout:         v.millis("offsets.commit.timeout.ms"),
		OffsetRetention:       v.duration("offsets.retention.minutes", time.Minute),
		RetentionCheck:        v.millis("offsets.retention.check.interval.ms"),
		TopicPartitions:       v.int32("offsets.topic.num.partitions"),
		TopicSegmentBytes:     v.int32("offsets.topic.segment.bytes"),
		Consumer:              readGroupProtocol(v),
	}
	if v.given("offsets.topic.replication.factor") {
		g.TopicReplicas = v.int32("offsets.topic.replication.factor")
	}
	return g
}

func readTransactions(v *Values) Transactions {
	t := Transactions{
		TimeoutMax:        v.millis("transaction.max.timeout.ms"),
		IDExpiration:      v.millis("transactional.id.expiration.ms"),
		TopicPartitions:   v.int32("transaction.state.log.num.partitions"),
		TopicMinISR:       v.int32("transaction.state.log.min.isr"),
		TopicSegmentBytes: v.int32("transaction.state.log.segment.bytes"),
	}
	if v.given("transaction.state.log.replication.factor") {
		t.TopicReplicas = v.int32("transaction.state.log.replication.factor")
	}
	return t
}

// readHeartbeat returns the configured heartbeat interval, or 0.
func readHeartbeat(v *Values) time.Duration {
	if v.given("broker.heartbeat.interval.ms") {
		return v.millis("broker.heartbeat.interval.ms")
	}
	return 0
}

func (b *Broker) readDirectories(v *Values) (err error) {
	if b.LogDirs, err = v.directories(); err != nil {
		return err
	}
	if len(b.LogDirs) == 0 {
		return exit.Usage("set log.dirs (or --data-dir)", "configuration: log.dirs is missing")
	}
	if err := checkDistinct(v, b.LogDirs); err != nil {
		return err
	}
	if b.CordonedDirs, err = readCordoned(v, b.LogDirs); err != nil {
		return err
	}
	b.MetadataDir, err = readMetadataDirectory(v)
	return err
}

// checkDistinct rejects two paths to the same directory, for example through a symbolic link.
func checkDistinct(v *Values, dirs []string) error {
	found := make([]os.FileInfo, len(dirs))
	for i, dir := range dirs {
		info, err := os.Stat(dir)
		if err != nil {
			continue // the broker creates the directory, or reports the error, when it starts
		}
		found[i] = info
		for j := range i {
			if found[j] != nil && os.SameFile(found[j], info) {
				return v.problem("log.dirs", "list each directory once", "%s and %s are the same directory", dirs[j], dir)
			}
		}
	}
	return nil
}

// readCordoned parses cordoned.log.dirs, which is either a subset of log.dirs or "*".
func readCordoned(v *Values, dirs []string) ([]string, error) {
	named := v.list("cordoned.log.dirs")
	if len(named) == 1 && named[0] == "*" {
		return dirs, nil
	}
	var list []string
	for _, dir := range named {
		path, err := filepath.Abs(dir)
		if err != nil || !slices.Contains(dirs, path) {
			return nil, v.problem("cordoned.log.dirs", "list entries of log.dirs, or use a single * for all",
				"%s is not in log.dirs", dir)
		}
		if slices.Contains(list, path) {
			return nil, v.problem("cordoned.log.dirs", "list each directory once", "%s is listed twice", path)
		}
		list = append(list, path)
	}
	return list, nil
}

func (b *Broker) readListeners(v *Values) (err error) {
	if b.Listeners, err = v.listeners(); err != nil {
		return err
	}
	// A file for Kafka's combined mode also lists the controller's listener. That one belongs to quorumd.
	controllers := v.list("controller.listener.names")
	b.Listeners = slices.DeleteFunc(b.Listeners, func(l Listener) bool { return slices.Contains(controllers, l.Name) })
	if len(b.Listeners) == 0 {
		return v.problem("listeners", "add a listener for clients",
			"all listeners are reserved for the quorum by controller.listener.names")
	}
	if b.Advertised, err = v.advertised(b.Listeners); err != nil {
		return err
	}
	if b.InterBroker, err = v.interBroker(b.Listeners); err != nil {
		return err
	}
	for _, name := range v.list("follower.listeners") {
		name = strings.ToUpper(name)
		if !slices.ContainsFunc(b.Listeners, func(l Listener) bool { return l.Name == name }) {
			return v.problem("follower.listeners", "use names from listeners", "no such listener: %s", name)
		}
		b.FollowerListeners = append(b.FollowerListeners, name)
	}
	return b.readSecurity(v)
}
