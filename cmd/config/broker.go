package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Broker is the configuration of brokerd.
type Broker struct {
	Node

	// Listeners are the sockets that clients and brokers connect to.
	Listeners []Listener
	// Advertised has one address for each of Listeners, in their order; port 0 means the bound one.
	Advertised []Listener
	// InterBroker is the name of the listener that brokers use between them.
	InterBroker string
	// FollowerListeners names the listeners that accept fetches from followers in addition to InterBroker.
	FollowerListeners []string
	// LogDirs are the absolute data directories, at least one.
	LogDirs []string
	// CordonedDirs are those of LogDirs that get no new replicas.
	CordonedDirs []string
	// DirectoryFailureTimeout is how long the metadata may count on a directory that failed before the broker ends.
	DirectoryFailureTimeout time.Duration
	// MetadataDir is the absolute directory of the metadata log.
	MetadataDir string
	// Rack of the broker; it counts only when HasRack.
	Rack string
	// HasRack tells that a rack was given.
	HasRack bool
	// AutoCreateTopics on a Metadata request that allows it.
	AutoCreateTopics bool
	// HeartbeatInterval of the session.
	HeartbeatInterval time.Duration
	// RegistrationTimeout after which a broker that could not register gives up.
	RegistrationTimeout time.Duration
	// ControlledShutdown hands leaderships over before the broker stops.
	ControlledShutdown bool
	// ControlledShutdownTimeout is the longest wait for that.
	ControlledShutdownTimeout time.Duration
	// ReplicaLagMax after which a follower that has not caught up leaves the ISR.
	ReplicaLagMax time.Duration
	// ReplicaFetchWait is how long a follower's fetch waits for news.
	ReplicaFetchWait time.Duration
	// RetentionCheck is how often retention is looked at.
	RetentionCheck time.Duration
	// CleanInterval is how often compacted logs are looked at.
	CleanInterval time.Duration
	// CleanMemory bounds the memory for the keys of a log while it is compacted.
	CleanMemory int64
	// CleanBytesPerSecond bounds what is read and written for compaction.
	CleanBytesPerSecond int64
	// StrayRetention is how long replicas are kept that the metadata no longer gives to the broker.
	StrayRetention time.Duration
	// StrayFreeBytesMin is the free space below which the oldest of them go before that, 0 for never.
	StrayFreeBytesMin int64
	// RequestBytesMax of one request frame.
	RequestBytesMax int32
	// ConnectionIdleMax after which a silent client is disconnected; negative for never.
	ConnectionIdleMax time.Duration
	// ConnectionsMax at a time, 0 for as many as the process can serve, and ConnectionsPerAddress of one IP address.
	ConnectionsMax, ConnectionsPerAddress int32
	// Groups are the settings of consumer groups.
	Groups Groups
}

// Groups are the settings of consumer groups and of the topic that holds their offsets.
type Groups struct {
	// InitialRebalanceDelay of the first member of an empty group.
	InitialRebalanceDelay time.Duration
	// SessionMin and SessionMax that members may ask for.
	SessionMin, SessionMax time.Duration
	// MembersMax of a group.
	MembersMax int32
	// MetadataBytesMax of one committed offset.
	MetadataBytesMax int32
	// CommitTimeout is how long a client waits for a commit.
	CommitTimeout time.Duration
	// OffsetRetention is how long the offsets of a group without members are kept, looked at each RetentionCheck.
	OffsetRetention, RetentionCheck time.Duration
	// TopicPartitions, TopicReplicas (0 for as many as fit, up to three) and TopicSegmentBytes of the topic when it is made.
	TopicPartitions, TopicReplicas, TopicSegmentBytes int32
}

// LoadBroker reads the configuration of brokerd. The error is an [*ExitError].
func LoadBroker(in Input) (*Broker, error) {
	v, err := Load(RoleBroker, in)
	if err != nil {
		return nil, err
	}
	return v.broker()
}

func (v *Values) broker() (*Broker, error) {
	node, err := v.node()
	if err != nil {
		return nil, err
	}
	b := &Broker{
		Node:                      node,
		Rack:                      v.text("broker.rack"),
		HasRack:                   v.text("broker.rack") != "",
		AutoCreateTopics:          v.flag("auto.create.topics.enable"),
		HeartbeatInterval:         v.heartbeat(node.SessionTimeout),
		RegistrationTimeout:       v.millis("initial.broker.registration.timeout.ms"),
		ControlledShutdown:        v.flag("controlled.shutdown.enable"),
		ControlledShutdownTimeout: v.millis("controlled.shutdown.timeout.ms"),
		ReplicaLagMax:             v.millis("replica.lag.time.max.ms"),
		ReplicaFetchWait:          v.millis("replica.fetch.wait.max.ms"),
		RetentionCheck:            v.millis("log.retention.check.interval.ms"),
		CleanInterval:             v.millis("log.cleaner.backoff.ms"),
		CleanMemory:               v.int64("log.cleaner.dedupe.buffer.size"),
		CleanBytesPerSecond:       v.amount("log.cleaner.io.max.bytes.per.second"),
		StrayRetention:            v.millis("log.stray.retention.ms"),
		StrayFreeBytesMin:         v.int64("log.stray.free.bytes.min"),
		DirectoryFailureTimeout:   v.millis("log.dir.failure.timeout.ms"),
		RequestBytesMax:           v.int32("socket.request.max.bytes"),
		ConnectionIdleMax:         v.millis("connections.max.idle.ms"),
		ConnectionsPerAddress:     v.int32("max.connections.per.ip"),
		Groups:                    v.groups(),
	}
	if v.given("max.connections") {
		b.ConnectionsMax = v.int32("max.connections")
	}
	if len(b.BootstrapServers) == 0 {
		return nil, Usage("set it to host:port of the quorum nodes (or --controllers)", "configuration: controller.quorum.bootstrap.servers is missing")
	}
	if err := b.readDirectories(v); err != nil {
		return nil, err
	}
	if err := b.readListeners(v); err != nil {
		return nil, err
	}
	if b.HeartbeatInterval*2 > b.SessionTimeout {
		return nil, v.problem("broker.heartbeat.interval.ms", "leave it out, a sixth of the session is the default", "at most half of broker.session.timeout.ms (%d)", b.SessionTimeout.Milliseconds())
	}
	return b, nil
}

func (v *Values) groups() Groups {
	g := Groups{
		InitialRebalanceDelay: v.millis("group.initial.rebalance.delay.ms"),
		SessionMin:            v.millis("group.min.session.timeout.ms"),
		SessionMax:            v.millis("group.max.session.timeout.ms"),
		MembersMax:            v.int32("group.max.size"),
		MetadataBytesMax:      v.int32("offset.metadata.max.bytes"),
		CommitTimeout:         v.millis("offsets.commit.timeout.ms"),
		OffsetRetention:       time.Duration(v.int64("offsets.retention.minutes")) * time.Minute,
		RetentionCheck:        v.millis("offsets.retention.check.interval.ms"),
		TopicPartitions:       v.int32("offsets.topic.num.partitions"),
		TopicSegmentBytes:     v.int32("offsets.topic.segment.bytes"),
	}
	if v.given("offsets.topic.replication.factor") {
		g.TopicReplicas = v.int32("offsets.topic.replication.factor")
	}
	return g
}

// heartbeat is a sixth of the session unless it is given.
func (v *Values) heartbeat(session time.Duration) time.Duration {
	if v.given("broker.heartbeat.interval.ms") {
		return v.millis("broker.heartbeat.interval.ms")
	}
	return session / 6
}

func (b *Broker) readDirectories(v *Values) (err error) {
	if b.LogDirs, err = v.directories(); err != nil {
		return err
	}
	if len(b.LogDirs) == 0 {
		return Usage("set log.dirs (or --data)", "configuration: log.dirs is missing")
	}
	if err := v.checkDistinct(b.LogDirs); err != nil {
		return err
	}
	if b.CordonedDirs, err = v.cordoned(b.LogDirs); err != nil {
		return err
	}
	b.MetadataDir, err = v.metadataDirectory()
	return err
}

// checkDistinct refuses one directory under two names, as far as they exist.
func (v *Values) checkDistinct(dirs []string) error {
	found := make([]os.FileInfo, len(dirs))
	for i, dir := range dirs {
		info, err := os.Stat(dir)
		if err != nil {
			continue // it is made, or found to be broken, when the broker starts
		}
		found[i] = info
		for j := range i {
			if found[j] != nil && os.SameFile(found[j], info) {
				return v.problem("log.dirs", "name each directory once", "%s and %s are one directory", dirs[j], dir)
			}
		}
	}
	return nil
}

// cordoned reads cordoned.log.dirs: paths that log.dirs has, or an asterisk alone.
func (v *Values) cordoned(dirs []string) ([]string, error) {
	named := v.list("cordoned.log.dirs")
	if len(named) == 1 && named[0] == "*" {
		return dirs, nil
	}
	var list []string
	for _, dir := range named {
		path, err := filepath.Abs(dir)
		if err != nil || !slices.Contains(dirs, path) {
			return nil, v.problem("cordoned.log.dirs", "name directories as log.dirs has them, or * alone for all", "%s is none of log.dirs", dir)
		}
		if slices.Contains(list, path) {
			return nil, v.problem("cordoned.log.dirs", "name each directory once", "%s stands there twice", path)
		}
		list = append(list, path)
	}
	return list, nil
}

func (b *Broker) readListeners(v *Values) (err error) {
	if b.Listeners, err = v.listeners(); err != nil {
		return err
	}
	// A file made for Kafka's combined mode binds the controller's listener too; a broker of ours has none.
	controllers := v.list("controller.listener.names")
	b.Listeners = slices.DeleteFunc(b.Listeners, func(l Listener) bool { return slices.Contains(controllers, l.Name) })
	if len(b.Listeners) == 0 {
		return v.problem("listeners", "add a listener for clients", "all of them are named in controller.listener.names")
	}
	if b.Advertised, err = v.advertised(b.Listeners); err != nil {
		return err
	}
	b.InterBroker = b.Listeners[0].Name
	if name := strings.ToUpper(v.text("inter.broker.listener.name")); name != "" {
		if !slices.ContainsFunc(b.Listeners, func(l Listener) bool { return l.Name == name }) {
			return v.problem("inter.broker.listener.name", "name one of listeners", "no such listener")
		}
		b.InterBroker = name
	}
	for _, name := range v.list("follower.listeners") {
		name = strings.ToUpper(name)
		if !slices.ContainsFunc(b.Listeners, func(l Listener) bool { return l.Name == name }) {
			return v.problem("follower.listeners", "use names from listeners", "no such listener: %s", name)
		}
		b.FollowerListeners = append(b.FollowerListeners, name)
	}
	return nil
}
