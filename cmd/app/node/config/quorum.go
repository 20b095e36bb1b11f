package config

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

// Quorum is the configuration of quorumd.
type Quorum struct {
	Node

	// Listener is shared by Raft and gRPC.
	Listener Listener
	// Advertised is the address that other nodes connect to. Port 0 stands for the port that was bound.
	Advertised Listener
	// DataDir is an absolute path.
	DataDir string
	// Peers maps node ids to the addresses to try first.
	Peers map[int32]string
	// AutoJoin is controller.quorum.auto.join.enable.
	AutoJoin bool
	// Multiplier scales Raft's timeouts. It is at least 1.
	Multiplier int
	// SnapshotBytes is the log growth that triggers a snapshot.
	SnapshotBytes int64
	// SnapshotInterval triggers a snapshot by age, if the metadata has changed. 0 disables that.
	SnapshotInterval time.Duration
	// TopicDeletion is delete.topic.enable.
	TopicDeletion bool
	// AutoLeaderRebalance moves leadership back to the preferred replicas.
	AutoLeaderRebalance bool
	// BalanceInterval is how often leadership is rebalanced.
	BalanceInterval time.Duration
	// RecoveryElectionWait is how long brokers get to report their inventories after a restore.
	RecoveryElectionWait time.Duration
	// UncleanRecoveryTimeout is unclean.recovery.timeout.ms. It is never zero, which package quorum reads as "default".
	UncleanRecoveryTimeout time.Duration
	Tokens                 Tokens
	// A client may accumulate unused controller_mutation_rate quota for MutationWindows times MutationWindow.
	MutationWindows int
	MutationWindow  time.Duration
	Policy          TopicPolicy
	Archive         Archive
	History         History
}

// Tokens configures delegation tokens (KIP-48).
type Tokens struct {
	// SecretKey is the HMAC key, and must never be printed. If it is empty, tokens are disabled.
	SecretKey string
	// A token is valid for Expiry and renewable up to MaxLifetime. Expired tokens are deleted every CheckInterval.
	MaxLifetime, Expiry, CheckInterval time.Duration
}

// TopicPolicy restricts new topics. A zero field imposes no restriction.
type TopicPolicy struct {
	MaxPartitions, MinReplicationFactor, MaxReplicationFactor int
	// NamePattern is anchored at both ends.
	NamePattern *regexp.Regexp
}

// History limits the metadata history that a quorum node keeps.
type History struct {
	// MaxBytes limits its size on disk. A negative value disables the history.
	MaxBytes int64
	MaxAge   time.Duration
}

// Archive configures periodic snapshot backups.
type Archive struct {
	// Dir is an absolute path. If it is empty, archiving is disabled.
	Dir string
	// Interval is the time between snapshots.
	Interval time.Duration
	// RetentionCount is the number of files to keep. A negative value keeps all.
	RetentionCount int
	// RetentionAge is how long files are kept. A negative value means forever.
	RetentionAge time.Duration
}

// LoadQuorum reads the configuration of quorumd. The error is an [*exit.Error].
func LoadQuorum(in Input) (*Quorum, error) {
	v, err := Load(RoleQuorum, in)
	if err != nil {
		return nil, err
	}
	return readQuorum(v)
}

func readQuorum(v *Values) (*Quorum, error) {
	node, err := v.node()
	if err != nil {
		return nil, err
	}
	q := &Quorum{
		Node:             node,
		AutoJoin:         v.flag("controller.quorum.auto.join.enable"),
		Multiplier:       int(v.int32("raft.multiplier")),
		SnapshotBytes:    v.int64("metadata.log.max.record.bytes.between.snapshots"),
		SnapshotInterval: v.millis("metadata.log.max.snapshot.interval.ms"),

		TopicDeletion:          v.flag("delete.topic.enable"),
		AutoLeaderRebalance:    v.flag("auto.leader.rebalance.enable"),
		BalanceInterval:        time.Duration(v.int64("leader.imbalance.check.interval.seconds")) * time.Second,
		RecoveryElectionWait:   v.millis("recovery.election.wait.ms"),
		UncleanRecoveryTimeout: cmp.Or(v.millis("unclean.recovery.timeout.ms"), time.Nanosecond),
	}
	if q.Peers, err = ParsePeers(v.text("controller.quorum.peers")); err != nil {
		return nil, v.problem("controller.quorum.peers", "write id@host:port", "%v", err)
	}
	q.Tokens = Tokens{
		SecretKey: v.text("delegation.token.secret.key"), MaxLifetime: v.millis("delegation.token.max.lifetime.ms"),
		Expiry:        v.millis("delegation.token.expiry.time.ms"),
		CheckInterval: v.millis("delegation.token.expiry.check.interval.ms"),
	}
	q.MutationWindows = int(v.int32("controller.quota.window.num"))
	q.MutationWindow = time.Duration(v.int64("controller.quota.window.size.seconds")) * time.Second
	q.Policy = TopicPolicy{
		MaxPartitions:        int(v.int32("create.topic.policy.max.partitions")),
		MinReplicationFactor: int(v.int32("create.topic.policy.min.replication.factor")),
		MaxReplicationFactor: int(v.int32("create.topic.policy.max.replication.factor")),
	}
	if text := v.text("create.topic.policy.name.pattern"); text != "" {
		if q.Policy.NamePattern, err = CompilePattern(text); err != nil {
			return nil, v.problem("create.topic.policy.name.pattern", "write "+pattern.want, "%v", err)
		}
	}
	q.History = History{MaxBytes: v.int64("metadata.history.retention.bytes"), MaxAge: v.millis("metadata.history.retention.ms")}
	if q.Archive, err = readArchive(v); err != nil {
		return nil, err
	}
	if q.DataDir, err = readMetadataDirectory(v); err != nil {
		return nil, err
	}
	if q.Listener, q.Advertised, err = readQuorumListener(v); err != nil {
		return nil, err
	}
	return q, nil
}

// readArchive reads the snapshot.archive keys.
func readArchive(v *Values) (Archive, error) {
	a := Archive{
		Interval:       v.millis("snapshot.archive.interval.ms"),
		RetentionCount: int(v.int32("snapshot.archive.retention.count")),
		RetentionAge:   v.millis("snapshot.archive.retention.ms"),
	}
	if a.RetentionCount == 0 {
		return a, v.problem("snapshot.archive.retention.count", "set 1 or more, or -1 for all",
			"the archive must keep at least one file")
	}
	if dir := v.text("snapshot.archive.dir"); dir != "" {
		path, err := filepath.Abs(dir)
		if err != nil {
			return a, v.problem("snapshot.archive.dir", "give an absolute path", "%v", err)
		}
		a.Dir = path
	}
	return a, nil
}

// readQuorumListener selects the quorum's listener from the key listeners.
func readQuorumListener(v *Values) (bound, advertised Listener, err error) {
	all, err := v.listeners()
	if err != nil {
		return bound, advertised, err
	}
	names := v.list("controller.listener.names")
	if len(names) > 0 {
		all = slices.DeleteFunc(all, func(l Listener) bool { return !slices.Contains(names, l.Name) })
	}
	if len(all) != 1 {
		return bound, advertised, v.problem("listeners",
			"configure one listener, or select one with controller.listener.names",
			"quorumd needs exactly one listener, found %d", len(all))
	}
	result, err := v.advertised(all)
	if err != nil {
		return bound, advertised, err
	}
	return all[0], result[0], nil
}

// readMetadataDirectory returns metadata.log.dir, which defaults to the first entry of log.dirs.
func readMetadataDirectory(v *Values) (string, error) {
	if dir := v.text("metadata.log.dir"); dir != "" {
		path, err := filepath.Abs(dir)
		if err != nil {
			return "", v.problem("metadata.log.dir", "give an absolute path", "%v", err)
		}
		return path, nil
	}
	dirs, err := v.directories()
	if err != nil {
		return "", err
	}
	if len(dirs) == 0 {
		return "", exit.Usage("set log.dirs (or --data-dir)", "configuration: neither metadata.log.dir nor log.dirs is set")
	}
	return dirs[0], nil
}
