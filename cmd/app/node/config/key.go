package config

import (
	"math"
	"strings"
)

// Role is the kind of process: quorum node or broker.
type Role int

// Roles are bit flags, because a key can apply to both.
const (
	RoleQuorum Role = 1 << iota
	RoleBroker

	// RoleBoth stands for a key or a container of both roles.
	RoleBoth = RoleQuorum | RoleBroker
)

// String returns the name of the binary.
func (r Role) String() string {
	if r == RoleQuorum {
		return "quorumd"
	}
	return "brokerd"
}

// other returns the opposite role.
func (r Role) other() Role { return RoleBoth &^ r }

// KafkaRole returns the role's name in Kafka's process.roles.
func (r Role) KafkaRole() string {
	if r == RoleQuorum {
		return "controller"
	}
	return "broker"
}

// Key describes a config key.
type Key struct {
	// Name is the same as in Kafka, if Kafka has the setting.
	Name string
	// Default is empty if the key has no fixed default.
	Default string
	// Doc describes the key. It must make sense on its own, because users see one key at a time.
	Doc string
	// Secret hides the value in all output.
	Secret bool

	kind    kind
	roles   Role
	aliases []string // other Kafka names of the same key, such as broker.id for node.id
	// appliedBy is set if both roles read the key, but only this one applies it. The other role uses the value at most
	// to describe configs and to check other keys, and warns about it.
	appliedBy Role
	// perListener allows the prefix listener.name.NAME, which takes precedence for that listener.
	perListener bool
	// general is the name without the listener prefix, if Name has one.
	general string
}

const (
	maxInt32 = math.MaxInt32
	maxInt64 = math.MaxInt64
)

// SecretFileSuffix is appended to a secret key to read its value from a file: delegation.token.secret.key.file.
const SecretFileSuffix = ".file"

// keys lists all config keys in print order.
// Defaults are Kafka's, except where docs/reference/divergence.md notes a difference.
var keys = []Key{
	{Name: "node.id", aliases: []string{"broker.id"}, kind: integer(0,
		maxInt32), roles: RoleBoth, Doc: "Id of this node. Use a different id for every broker and quorum node."},
	{Name: "process.roles", kind: rolesOf, roles: RoleBoth, Doc: "Role of this process. If set, it must be controller for quorumd and broker for brokerd."},
	{Name: "listeners", kind: listenerList, roles: RoleBoth, Doc: "Addresses to listen on, as NAME://host:port,... Default: CONTROLLER://127.0.0.1:9093 (quorumd), PLAINTEXT://127.0.0.1:9092 (brokerd)."},
	{Name: "advertised.listeners", kind: listenerList, roles: RoleBoth, Doc: "Addresses that clients and other nodes use to reach this node, as NAME://host:port,... Default: the value of listeners."},
	{Name: "listener.security.protocol.map", kind: protocolMap, roles: RoleBoth, Doc: "Security protocol of each listener, as NAME:PROTOCOL,... The protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL."},
	{Name: "inter.broker.listener.name", Default: "", kind: anyText, roles: RoleBroker, Doc: "Name of the listener for replication between brokers. Default: the first listener."},
	{Name: "follower.listeners", kind: anyList, roles: RoleBroker, Doc: "Listeners that accept fetches from followers in addition to the inter-broker listener. Set it to the old and the new name during a rolling change of inter.broker.listener.name."},
	{Name: "controller.listener.names", kind: anyList, roles: RoleBoth, Doc: "Name of the listener that quorumd uses. Brokers do not bind listeners named here."},
	{Name: "controller.quorum.bootstrap.servers", kind: addressList, roles: RoleBoth, Doc: "Addresses used to find the quorum, as host:port,..."},
	{Name: "controller.quorum.voters", kind: peerList, roles: RoleBoth, Doc: "Kafka's static voter list, as id@host:port,... Used only as a fallback for controller.quorum.bootstrap.servers; `skiff quorum init` sets the actual voters."},
	{Name: "controller.quorum.auto.join.enable", Default: "false", kind: boolean, roles: RoleQuorum, Doc: "Let a quorum node whose disk is empty or damaged take its old place without an operator. A new or removed node id never joins by itself. Without TLS this trusts the network."},
	{Name: "controller.quorum.peers", kind: peerList, roles: RoleQuorum, Doc: "Addresses to try first when connecting to other quorum nodes, as id@host:port,..."},
	{Name: "controller.tls", kind: oneOf("off", "accept", "required"), roles: RoleBoth, Doc: "Mutual TLS on the quorum port: off, required, or accept, which also allows plaintext while a running cluster is switched. Default: required if listener.security.protocol.map has CONTROLLER:SSL, otherwise off."},
	{Name: "tls.cert.file", kind: anyText, roles: RoleBoth, perListener: true, Doc: "PEM file with this node's TLS certificate, followed by any intermediate CAs. It is reloaded when it changes."},
	{Name: "tls.key.file", kind: anyText, roles: RoleBoth, perListener: true, Doc: "PEM file with the private key of tls.cert.file."},
	{Name: "tls.ca.file", kind: anyText, roles: RoleBoth, perListener: true, Doc: "PEM file with the CAs that sign the certificates of other nodes and of clients. It is reloaded when it changes."},
	{Name: "ssl.keystore.location", kind: anyText, roles: RoleBoth, perListener: true, Doc: "PEM, PKCS12 or JKS file with this node's private key and certificate. It is an alternative to tls.cert.file and tls.key.file."},
	{Name: "ssl.keystore.type", kind: storeType, roles: RoleBoth, perListener: true, Doc: "Format of ssl.keystore.location: PEM, PKCS12 or JKS. It is optional, because the format is detected from the content."},
	{Name: "ssl.keystore.password", kind: anyText, roles: RoleBoth, perListener: true, Secret: true, Doc: "Password of a PKCS12 or JKS keystore."},
	{Name: "ssl.key.password", kind: anyText, roles: RoleBoth, perListener: true, Secret: true, Doc: "Password of the private key in a JKS keystore or in PEM. Default: ssl.keystore.password."},
	{Name: "ssl.keystore.key", kind: anyText, roles: RoleBoth, perListener: true, Secret: true, Doc: "This node's private key as PEM text. It is an alternative to tls.key.file, and is not reloaded."},
	{Name: "ssl.keystore.certificate.chain", kind: anyText, roles: RoleBoth, perListener: true, Secret: true, Doc: "The certificate of ssl.keystore.key as PEM text, followed by any intermediate CAs."},
	{Name: "ssl.truststore.location", kind: anyText, roles: RoleBoth, perListener: true, Doc: "PEM, PKCS12 or JKS file with the trusted CAs. It is an alternative to tls.ca.file."},
	{Name: "ssl.truststore.type", kind: storeType, roles: RoleBoth, perListener: true, Doc: "Format of ssl.truststore.location: PEM, PKCS12 or JKS. It is optional, because the format is detected from the content."},
	{Name: "ssl.truststore.password", kind: anyText, roles: RoleBoth, perListener: true, Secret: true, Doc: "Password of a PKCS12 or JKS truststore."},
	{Name: "ssl.truststore.certificates", kind: anyText, roles: RoleBoth, perListener: true, Secret: true, Doc: "The trusted CAs as PEM text. It is an alternative to tls.ca.file, and is not reloaded."},
	{Name: "ssl.client.auth", Default: "none", kind: oneOf("none", "requested", "required"), roles: RoleBoth, appliedBy: RoleBroker, perListener: true, Doc: "Whether clients of an SSL listener need a certificate: none, requested or required. On SASL_SSL it applies only with the listener's prefix. The quorum port always requires one."},
	{Name: "ssl.enabled.protocols", Default: "TLSv1.2,TLSv1.3", kind: anyList, roles: RoleBoth, perListener: true, Doc: "Allowed TLS versions: TLSv1.2, TLSv1.3 or both."},
	{Name: "ssl.cipher.suites", kind: anyList, roles: RoleBoth, perListener: true, Doc: "Allowed TLS cipher suites, by their Java names. Default: those with forward secrecy and AES-GCM or ChaCha20."},
	{Name: "ssl.endpoint.identification.algorithm", Default: "https", kind: anyText, roles: RoleBoth, perListener: true, Doc: "With https, the certificate of a dialed node must contain its host name: as a subject alternative name or, if it has no DNS name and no URI, as its common name. An empty value checks only the CA and the node name."},
	{Name: "ssl.principal.mapping.rules", Default: "DEFAULT", kind: anyText, roles: RoleBoth, perListener: true, Doc: "Rules that turn the subject of a client certificate into a user name, such as RULE:^CN=([^,]*).*$/$1/L,DEFAULT. A client that matches no rule is rejected."},
	{Name: "ssl.allow.dn.changes", Default: "false", kind: boolean, roles: RoleBoth, perListener: true, Doc: "Accept a reloaded certificate that has a different subject."},
	{Name: "ssl.allow.san.changes", Default: "false", kind: boolean, roles: RoleBoth, perListener: true, Doc: "Accept a reloaded certificate that lacks some host names of the previous one."},
	{Name: "tls.reload.interval.ms", Default: "30000", kind: integer(100,
		maxInt32), roles: RoleBoth,
		Doc: "How often the certificate files are checked for changes. SIGHUP checks them at once."},
	{Name: "node.identity", Default: "principal", kind: oneOf("principal", "certificate"), roles: RoleBoth, Doc: "With certificate, another node must have a name such as skiff://prod/broker/1 in its certificate. With principal, a super user without such a name may act as any node, as in Kafka."},
	{Name: "super.users", kind: principalList, roles: RoleBoth, Doc: "Principals that may do everything, separated by semicolons: User:admin;User:CN=ops,O=Acme. Use the same value on all nodes."},
	{Name: "tls.denied.peers", kind: denyList, roles: RoleBoth, Doc: "Certificates to refuse, as node names, principals or key fingerprints separated by semicolons: skiff://prod/broker/7;User:CN=alice. Use the same value on all nodes. While a controller is active, prefer skiff pki deny."},
	{Name: "security.inter.broker.protocol", kind: oneOf("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"), roles: RoleBroker, Doc: "Brokers replicate over the listener that is named after this protocol. It is an alternative to inter.broker.listener.name."},
	{Name: "sasl.enabled.mechanisms", kind: anyList, roles: RoleBroker, perListener: true, Doc: "SASL mechanisms that clients may use: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER. A SASL listener needs at least one."},
	{Name: "sasl.mechanism.inter.broker.protocol", kind: anyText, roles: RoleBroker, Doc: "SASL mechanism with which brokers log in to each other if the inter-broker listener uses SASL: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512."},
	{Name: "sasl.jaas.config", kind: anyText, Secret: true, roles: RoleBroker, perListener: true, Doc: "The users of PLAIN and the broker's own user, in Kafka's JAAS format. It applies only as listener.name.LISTENER.MECHANISM.sasl.jaas.config."},
	{Name: "sasl.server.max.receive.size", Default: "65536", kind: integer(1024,
		4<<20), roles: RoleBroker, perListener: true,
		Doc: "Maximum size in bytes of a request before and during a SASL login."},
	{Name: "connections.max.reauth.ms", Default: "0", kind: integer(0, maxInt64), roles: RoleBroker, perListener: true, Doc: "A SASL client must log in again within this time, or its connection is closed. With 0, only the expiry of a token ends a session."},
	{Name: "connection.failed.authentication.delay.ms", Default: "100", kind: integer(0,
		20_000), roles: RoleBroker, Doc: "How long the broker waits before it responds to a failed SASL login."},
	{Name: "sasl.oauthbearer.jwks.endpoint.url", kind: anyText, roles: RoleBroker, perListener: true, Doc: "URL (https, http or file) of the JSON Web Key Set that verifies OAUTHBEARER tokens."},
	{Name: "sasl.oauthbearer.jwks.endpoint.refresh.ms", Default: "3600000", kind: integer(100, maxInt64), roles: RoleBroker, perListener: true, Doc: "How often the keys for OAUTHBEARER are fetched. A token with an unknown key causes an extra fetch, at most once a minute."},
	{Name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Default: "100", kind: integer(1,
		maxInt32), roles: RoleBroker, perListener: true,
		Doc: "First wait after a failed fetch of the keys for OAUTHBEARER. It doubles with each failure."},
	{Name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Default: "10000", kind: integer(1,
		maxInt32), roles: RoleBroker, perListener: true,
		Doc: "Longest wait after a failed fetch of the keys for OAUTHBEARER."},
	{Name: "sasl.oauthbearer.expected.audience", kind: anyList, roles: RoleBroker, perListener: true, Doc: "An OAUTHBEARER token must have one of these values in its aud claim."},
	{Name: "sasl.oauthbearer.expected.issuer", kind: anyText, roles: RoleBroker, perListener: true, Doc: "An OAUTHBEARER token must have this value in its iss claim."},
	{Name: "sasl.oauthbearer.clock.skew.seconds", Default: "30", kind: integer(0,
		maxInt32), roles: RoleBroker, perListener: true,
		Doc: "Allowed clock difference in seconds when the validity period of an OAUTHBEARER token is checked."},
	{Name: "sasl.oauthbearer.sub.claim.name", Default: "sub", kind: someText, roles: RoleBroker, perListener: true, Doc: "The claim of an OAUTHBEARER token that contains the user name."},
	{Name: "log.dirs", aliases: []string{"log.dir"}, kind: someText, roles: RoleBoth, Doc: "Data directory. A broker may have several, separated by commas; a new replica goes to the directory with the fewest replicas."},
	{Name: "cordoned.log.dirs", kind: anyList, roles: RoleBroker, Doc: "Log directories that get no new replicas, or * for all (KIP-1066)."},
	{Name: "log.dir.failure.timeout.ms", Default: "30000", kind: integer(1,
		maxInt64), roles: RoleBroker,
		Doc: "The broker shuts down if it cannot report a failed log directory to the controller within this time."},
	{Name: "metadata.log.dir", kind: someText, roles: RoleBoth, Doc: "Directory of the metadata log. Default: the first entry of log.dirs."},
	{Name: "broker.rack", kind: anyText, roles: RoleBroker, Doc: "Rack of this broker. The replicas of a partition are spread over different racks."},
	{Name: "replica.selector.class", kind: anyText, roles: RoleBroker, Doc: "Set to " + rackAwareSelector + " to let consumers with client.rack read from an in-sync replica in their rack (KIP-392). It needs broker.rack. If empty, consumers read from the leader."},
	{Name: "num.partitions", Default: "1", kind: integer(1, 10_000), roles: RoleBoth, Doc: "Default number of partitions of a new topic. A value on a broker applies only to the topics that it creates automatically."},
	{Name: "default.replication.factor", Default: "1", kind: integer(1, math.MaxInt16), roles: RoleBoth, Doc: "Default replication factor of a new topic. A value on a broker applies only to the topics that it creates automatically."},
	{Name: "min.insync.replicas", Default: "1", kind: integer(1,
		maxInt32), roles: RoleBoth,
		Doc: "Minimum number of in-sync replicas for a write with acks=all. Topics can override it."},
	{Name: "authorizer.class.name", kind: anyText, roles: RoleBoth, Doc: "Set to " + standardAuthorizer +
		" to check every request against the ACLs. If empty, a broker lets every client do everything."},
	{Name: "allow.everyone.if.no.acl.found", Default: "false", kind: boolean, roles: RoleBoth, Doc: "Let every client use a resource that has no ACL at all. The first ACL on a resource then locks out all other clients."},
	{Name: "authorizer.enforce", Default: "true", kind: boolean, roles: RoleBroker, Doc: "If false, log and count the requests that the ACLs deny, but serve them. Use it to find missing ACLs before you enforce them."},
	{Name: "auto.create.topics.enable", Default: "true", kind: boolean, roles: RoleBroker, Doc: "Create a topic automatically when a client requests its metadata."},
	{Name: "unclean.leader.election.enable", Default: "false", kind: boolean, roles: RoleBoth, appliedBy: RoleQuorum, Doc: "Elect an out-of-sync replica when no in-sync replica is available. This can lose acknowledged records. Topics can override it."},
	{Name: "broker.session.timeout.ms", Default: "2000", kind: integer(100, maxInt32), roles: RoleBoth, appliedBy: RoleQuorum, Doc: "The controller fences a broker that sends no heartbeat for this long. It waits at least 9 s while all brokers, or more than one and more than a third of them, are silent or fenced."},
	{Name: "broker.heartbeat.interval.ms", kind: integer(10, maxInt32), roles: RoleBroker, Doc: "Interval between a broker's heartbeats to the controller. Default: one sixth of the controller's broker.session.timeout.ms. A value above a quarter of that timeout is lowered to it."},
	{Name: "initial.broker.registration.timeout.ms", Default: "20000", kind: integer(1, maxInt32), roles: RoleBroker, Doc: "A broker exits if another process uses its id or address for this long. If unset, it waits for two session timeouts, and at least 20 s."},
	{Name: "controlled.shutdown.enable", Default: "true", kind: boolean, roles: RoleBroker, Doc: "Move partition leadership to other brokers before this broker stops."},
	{Name: "controlled.shutdown.timeout.ms", Default: "30000", kind: integer(0,
		maxInt32), roles: RoleBroker,
		Doc: "How long a stopping broker waits for partition leadership to move to other brokers."},
	{Name: "replica.lag.time.max.ms", Default: "30000", kind: integer(100,
		maxInt32), roles: RoleBroker,
		Doc: "A follower is removed from the ISR if it has not caught up with the leader for this long."},
	{Name: "replica.fetch.wait.max.ms", Default: "500", kind: integer(1, maxInt32), roles: RoleBroker, Doc: "How long a follower's fetch request waits on the leader for new records. A value above a quarter of the controller's broker.session.timeout.ms is lowered to it."},
	{Name: "message.max.bytes", Default: "1048588", kind: integer(0,
		maxInt32), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Maximum size of a record batch. Topics can override it with max.message.bytes."},
	{Name: "max.decompressed.message.bytes", Default: "2147483639", kind: integer(1,
		maxInt32-8), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Maximum size of a record in a compressed batch. Topics can override it."},
	{Name: "compression.type", Default: "producer", kind: oneOf("producer", "uncompressed", "gzip", "snappy", "lz4",
		"zstd"), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Codec of stored record batches; producer keeps the producer's codec. Topics can override it."},
	{Name: "compression.gzip.level", Default: "-1", kind: integer(-1,
		9), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Level at which the leader compresses for compression.type=gzip. Topics can override it."},
	{Name: "compression.lz4.level", Default: "9", kind: integer(1,
		17), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Level at which the leader compresses for compression.type=lz4. Topics can override it."},
	{Name: "compression.zstd.level", Default: "3", kind: integer(-131072,
		22), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Level at which the leader compresses for compression.type=zstd. Topics can override it."},
	{Name: "fetch.max.bytes", Default: "16777216", kind: integer(1024, maxInt32), roles: RoleBroker, Doc: "Maximum size of the records in one Fetch response. A single larger record batch is still returned. Values above the default count as the default."},
	{Name: "log.segment.bytes", Default: "1073741824", kind: integer(1<<20,
		maxInt32), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Size at which a partition starts a new log segment. Topics can override it with segment.bytes."},
	{Name: "log.flush.interval.messages", Default: "9223372036854775807", kind: integer(1, maxInt64), roles: RoleBroker, Doc: "Number of unflushed records at which a replica is flushed. With 1, records are on disk before they are acknowledged. Use the same value on all brokers. Topics can override it with flush.messages."},
	{Name: "log.flush.interval.ms", Default: "9223372036854775807", kind: integer(0, maxInt64), roles: RoleBroker, Doc: "How long a record may wait before its replica is flushed. With 0, records are on disk before they are acknowledged. Use the same value on all brokers. Topics can override it with flush.ms."},
	{Name: "log.retention.ms", kind: integer(-1, maxInt64), roles: RoleBoth, appliedBy: RoleBroker, Doc: "How long records are kept; -1 means forever. Takes precedence over log.retention.minutes and log.retention.hours. Topics can override it with retention.ms."},
	{Name: "log.retention.minutes", kind: integer(-1,
		maxInt32), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "How long records are kept; -1 means forever. Used if log.retention.ms is not set."},
	{Name: "log.retention.hours", Default: "168", kind: integer(-1,
		maxInt32), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "How long records are kept; -1 means forever. Used if neither log.retention.ms nor log.retention.minutes is set."},
	{Name: "log.retention.bytes", Default: "-1", kind: integer(-1, maxInt64), roles: RoleBoth, appliedBy: RoleBroker, Doc: "Size of a partition above which its oldest segments are deleted; -1 means no limit. Topics can override it with retention.bytes."},
	{Name: "log.retention.check.interval.ms", Default: "300000", kind: integer(1, maxInt64), roles: RoleBroker, Doc: "How often the broker deletes log segments that exceed their retention. It also does so when it starts, and every 2 s while a disk is full or has less than twice its reserve free."},
	{Name: "log.roll.ms", Default: "604800000", kind: integer(1, maxInt64), roles: RoleBoth, appliedBy: RoleBroker, Doc: "An append starts a new log segment if the first record of the current one is this old. Takes precedence over log.roll.hours."},
	{Name: "log.roll.hours", Default: "168", kind: integer(1, maxInt32), roles: RoleBoth, appliedBy: RoleBroker, Doc: "An append starts a new log segment if the first record of the current one is this old. Used if log.roll.ms is not set."},
	{Name: "log.cleanup.policy", Default: "delete", kind: policyList, roles: RoleBoth, appliedBy: RoleBroker, Doc: "What happens to old log segments: delete, compact, or compact,delete. Topics can override it with cleanup.policy."},
	{Name: "log.cleaner.min.cleanable.ratio", Default: "0.5", kind: ratio, roles: RoleBoth, appliedBy: RoleBroker, Doc: "A log is compacted when at least this fraction of it was written since the last compaction."},
	{Name: "log.cleaner.min.compaction.lag.ms", Default: "0", kind: integer(0,
		maxInt64), roles: RoleBoth, appliedBy: RoleBroker, Doc: "Minimum age of a record before it may be compacted."},
	{Name: "log.cleaner.max.compaction.lag.ms", Default: "9223372036854775807", kind: integer(1,
		maxInt64), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "A log is compacted when an uncompacted record reaches this age, regardless of log.cleaner.min.cleanable.ratio."},
	{Name: "log.cleaner.delete.retention.ms", Default: "86400000", kind: integer(0,
		maxInt64), roles: RoleBoth, appliedBy: RoleBroker,
		Doc: "Minimum time for which a tombstone stays after its first compaction. The next compaction after that removes it."},
	{Name: "log.cleaner.backoff.ms", Default: "15000", kind: integer(1,
		maxInt64), roles: RoleBroker, Doc: "How often the broker checks for logs to compact."},
	{Name: "log.cleaner.dedupe.buffer.size", Default: "134217728", kind: integer(1<<20,
		maxInt64), roles: RoleBroker,
		Doc: "Bytes of memory for the keys of the log being compacted. A log with more keys needs several passes."},
	{Name: "log.cleaner.io.max.bytes.per.second", Default: "33554432", kind: amount, roles: RoleBroker, Doc: "Limit on the bytes that log compaction reads and writes per second."},
	{Name: "reassignment.max.bytes.per.second", Default: "16777216", kind: integer(1<<20, maxInt64), roles: RoleBroker, Doc: "Maximum bytes per second that a broker sends to the new replicas of reassignments, and that it receives for its own. Records that are produced meanwhile do not count. Replicas with one of Kafka's replication throttles use that instead."},
	{Name: "reassignment.max.concurrent.copies", Default: "4", kind: integer(1, 1000), roles: RoleBroker, Doc: "Maximum number of new replicas of reassignments that a broker sends to at a time, and that it receives. The others wait. Partitions that lack in-sync replicas go first."},
	{Name: "log.stray.retention.ms", Default: "86400000", kind: integer(1, maxInt64), roles: RoleBroker, Doc: "How long a broker keeps stray replicas (those of deleted topics, or no longer assigned to it) before it deletes them."},
	{Name: "log.stray.free.bytes.min", Default: "1073741824", kind: integer(0, maxInt64), roles: RoleBroker, Doc: "When free disk space falls below this many bytes, stray replicas (such as those of deleted topics) are deleted early, oldest first. Replicas that have moved to other brokers are deleted after a minute if the disk is 80 % full. 0 disables both."},
	{Name: "log.message.timestamp.type", Default: "CreateTime", kind: oneOf("CreateTime", "LogAppendTime"), roles: RoleBoth, appliedBy: RoleBroker, Doc: "Source of record timestamps: CreateTime (the producer) or LogAppendTime (the broker). Topics can override it with message.timestamp.type."},
	{Name: "log.message.timestamp.after.max.ms", Default: "3600000", kind: integer(0, maxInt64), roles: RoleBoth, appliedBy: RoleBroker, Doc: "Reject records with a timestamp more than this far ahead of the broker's clock. Topics can override it with message.timestamp.after.max.ms."},
	{Name: "log.message.timestamp.before.max.ms", Default: "9223372036854775807", kind: integer(0, maxInt64), roles: RoleBoth, appliedBy: RoleBroker, Doc: "Reject records with a timestamp more than this far behind the broker's clock. Topics can override it with message.timestamp.before.max.ms."},
	{Name: "producer.id.expiration.ms", Default: "86400000", kind: integer(1,
		maxInt32), roles: RoleBroker,
		Doc: "How long a partition remembers an idle idempotent producer. A retry after that time can write a duplicate."},
	{Name: "socket.send.buffer.bytes", Default: "-1", kind: integer(-1, maxInt32), roles: RoleBroker, Doc: "Send buffer (SO_SNDBUF) of each connection to a listener; with -1 or 0, the kernel adapts it. Kafka's default of 102400 limits a connection to about 200 KB for each round trip. Linux caps it at net.core.wmem_max."},
	{Name: "socket.request.max.bytes", Default: "104857600", kind: integer(1024, maxInt32), roles: RoleBroker, Doc: "Maximum size of a client request. The broker closes a connection that announces a larger one. It is at most an eighth of the broker's memory, and 256 MiB."},
	{Name: "connections.max.idle.ms", Default: "600000", kind: integer(-1,
		maxInt64), roles: RoleBroker,
		Doc: "Close a client connection after it has been idle for this long; -1 means never, and 0 selects the default."},
	{Name: "max.connections", kind: integer(1, maxInt32), roles: RoleBroker, perListener: true, Doc: "Maximum number of client connections. Default: derived from the open file limit (ulimit -n) and the available memory."},
	{Name: "max.connections.per.ip", Default: "2147483647", kind: integer(0,
		maxInt32), roles: RoleBroker, Doc: "Maximum number of client connections from one IP address."},
	{Name: "max.connections.per.ip.overrides", kind: anyText, roles: RoleBroker, Doc: "Limits that replace max.connections.per.ip for some IP addresses, for example 10.0.0.1:200,10.0.0.2:0."},
	{Name: "max.connection.creation.rate", Default: "2147483647", kind: integer(1,
		maxInt32), roles: RoleBroker, perListener: true,
		Doc: "Maximum number of new connections per second. Further connections wait."},
	{Name: "queued.max.request.bytes", Default: "-1", kind: integer(-1, math.MaxInt64), roles: RoleBroker, Doc: "Maximum memory for requests that are being read or handled. It can only lower the limit that the broker derives from its memory."},
	{Name: "quota.window.num", Default: "11", kind: integer(1,
		10_000), roles: RoleBroker,
		Doc: "Number of quota windows. A client may save up the unused quota of all windows but one."},
	{Name: "quota.window.size.seconds", Default: "1", kind: integer(1,
		3600), roles: RoleBroker,
		Doc: "Length of one quota window in seconds. It is also the longest throttle time for request_percentage."},
	{Name: UnenforcedKey, Default: "refuse", kind: oneOf("refuse", "accept"), roles: RoleBoth, Doc: "What to do with Kafka settings for security or limits that Skiff cannot enforce, such as alter.config.policy.class.name: refuse (do not start) or accept (start without that protection)."},
	{Name: "group.initial.rebalance.delay.ms", Default: "3000", kind: integer(0,
		maxInt32), roles: RoleBroker,
		Doc: "How long an empty consumer group waits for more members before its first rebalance."},
	{Name: "group.min.session.timeout.ms", Default: "6000", kind: integer(0,
		maxInt32), roles: RoleBroker, Doc: "Minimum session timeout that a consumer may request."},
	{Name: "group.max.session.timeout.ms", Default: "1800000", kind: integer(1,
		maxInt32), roles: RoleBroker, Doc: "Maximum session timeout that a consumer may request."},
	{Name: "group.consumer.session.timeout.ms", Default: "45000", kind: integer(1, maxInt32), roles: RoleBoth, Doc: "How long a member of a KIP-848 consumer group may go without a heartbeat. Groups can override it with consumer.session.timeout.ms."},
	{Name: "group.consumer.min.session.timeout.ms", Default: "45000", kind: integer(1,
		maxInt32), roles: RoleBoth, Doc: "Lowest consumer.session.timeout.ms of a group. Use the same value on all nodes."},
	{Name: "group.consumer.max.session.timeout.ms", Default: "60000", kind: integer(1,
		maxInt32), roles: RoleBoth, Doc: "Highest consumer.session.timeout.ms of a group. Use the same value on all nodes."},
	{Name: "group.consumer.heartbeat.interval.ms", Default: "5000", kind: integer(1, maxInt32), roles: RoleBoth, Doc: "How often the members of a KIP-848 consumer group send a heartbeat. Groups can override it with consumer.heartbeat.interval.ms."},
	{Name: "group.consumer.min.heartbeat.interval.ms", Default: "5000", kind: integer(1,
		maxInt32), roles: RoleBoth,
		Doc: "Lowest consumer.heartbeat.interval.ms of a group. Use the same value on all nodes."},
	{Name: "group.consumer.max.heartbeat.interval.ms", Default: "15000", kind: integer(1,
		maxInt32), roles: RoleBoth,
		Doc: "Highest consumer.heartbeat.interval.ms of a group. Use the same value on all nodes."},
	{Name: "group.consumer.assignment.interval.ms", Default: "1000", kind: integer(0, maxInt32), roles: RoleBoth, Doc: "Minimum time between two assignments of a KIP-848 consumer group. Groups can override it with consumer.assignment.interval.ms."},
	{Name: "group.consumer.min.assignment.interval.ms", Default: "0", kind: integer(0,
		maxInt32), roles: RoleBoth,
		Doc: "Lowest consumer.assignment.interval.ms of a group. Use the same value on all nodes."},
	{Name: "group.consumer.max.assignment.interval.ms", Default: "15000", kind: integer(0,
		maxInt32), roles: RoleBoth,
		Doc: "Highest consumer.assignment.interval.ms of a group. Use the same value on all nodes."},
	{Name: "group.max.size", Default: "10000", kind: integer(1,
		maxInt32), roles: RoleBroker, Doc: "Maximum number of members of a classic consumer group."},
	{Name: "group.coordinator.rebalance.protocols", Default: "classic,consumer", kind: groupProtocols, roles: RoleBroker, Doc: "Group protocols that clients may use. Without consumer, clients with group.protocol=consumer are refused. classic is always served; share and streams are never served."},
	{Name: "group.consumer.max.size", Default: "10000", kind: integer(1,
		maxInt32), roles: RoleBroker, Doc: "Maximum number of members of a group with group.protocol=consumer."},
	{Name: "group.consumer.assignors", Default: "uniform,range", kind: assignorList, roles: RoleBroker, Doc: "Assignors that consumers may choose with group.remote.assignor. The first is the default."},
	{Name: "group.consumer.migration.policy", Default: "bidirectional", kind: oneOf("bidirectional", "upgrade", "downgrade", "disabled"), roles: RoleBroker, Doc: "Conversions of a group that has members: upgrade from group.protocol=classic to consumer, downgrade back, bidirectional or disabled. An empty group can always change."},
	{Name: "offset.metadata.max.bytes", Default: "4096", kind: integer(1,
		1<<15-1), roles: RoleBroker, Doc: "Maximum size of the metadata string that a consumer may commit with an offset."},
	{Name: "offsets.commit.timeout.ms", Default: "5000", kind: integer(1,
		maxInt32), roles: RoleBroker, Doc: "How long an offset commit waits to be replicated to the in-sync replicas."},
	{Name: "offsets.retention.minutes", Default: "10080", kind: integer(1,
		maxInt32), roles: RoleBroker, Doc: "How long committed offsets are kept after their consumer group becomes empty."},
	{Name: "offsets.retention.check.interval.ms", Default: "600000", kind: integer(1,
		maxInt64), roles: RoleBroker, Doc: "How often expired committed offsets are deleted."},
	{Name: "offsets.topic.num.partitions", Default: "50", kind: integer(1,
		10_000), roles: RoleBroker,
		Doc: "Number of partitions of __consumer_offsets. Applies only when that topic is created."},
	{Name: "offsets.topic.replication.factor", kind: integer(1, math.MaxInt16), roles: RoleBroker, Doc: "Replication factor of __consumer_offsets when that topic is created. Default: 3; with fewer brokers, the topic grows as they join."},
	{Name: "offsets.topic.segment.bytes", Default: "104857600", kind: integer(1<<20,
		maxInt32), roles: RoleBroker, Doc: "Log segment size of __consumer_offsets when that topic is created."},
	{Name: "transaction.max.timeout.ms", Default: "900000", kind: integer(1, maxInt32), roles: RoleBroker, Doc: "Maximum transaction timeout that a producer may request. An open transaction blocks read_committed consumers for up to its timeout."},
	{Name: "transactional.id.expiration.ms", Default: "604800000", kind: integer(1, maxInt32), roles: RoleBroker, Doc: "How long a transactional id is kept after its last transaction. Lower it if applications use many ids, as Flink does."},
	{Name: "transaction.state.log.num.partitions", Default: "50", kind: integer(1,
		10_000), roles: RoleBroker,
		Doc: "Number of partitions of __transaction_state. Applies only when that topic is created."},
	{Name: "transaction.state.log.replication.factor", kind: integer(1, math.MaxInt16), roles: RoleBroker, Doc: "Replication factor of __transaction_state when that topic is created. Default: 3; with fewer brokers, the topic grows as they join."},
	{Name: "transaction.state.log.min.isr", Default: "2", kind: integer(1,
		math.MaxInt16), roles: RoleBroker,
		Doc: "The min.insync.replicas of __transaction_state when that topic is created. It is capped at the replication factor."},
	{Name: "transaction.state.log.segment.bytes", Default: "104857600", kind: integer(1<<20,
		maxInt32), roles: RoleBroker, Doc: "Log segment size of __transaction_state when that topic is created."},
	{Name: "metadata.log.max.record.bytes.between.snapshots", Default: "20971520", kind: integer(1,
		maxInt64), roles: RoleQuorum, Doc: "Take a metadata snapshot after this many bytes were written to the Raft log."},
	{Name: "metadata.log.max.snapshot.interval.ms", Default: "3600000", kind: integer(0,
		maxInt64), roles: RoleQuorum,
		Doc: "Take a metadata snapshot when the last one is this old and the metadata has changed. 0 disables this."},
	{Name: "auto.leader.rebalance.enable", Default: "true", kind: boolean, roles: RoleQuorum, Doc: "Move partition leadership back to the preferred replicas automatically."},
	{Name: "balance.mode", Default: "suggest", kind: oneOf("off", "suggest", "auto"), roles: RoleQuorum, Doc: "Whether the controller balances replicas: off, suggest (`skiff balance status` shows the moves) or auto (it starts them). A dynamic config of the cluster overrides it."},
	{Name: "balance.dead.broker.ms", Default: "1800000", kind: integer(1, maxInt32), roles: RoleQuorum, Doc: "How long a broker must be fenced before the balancer replaces its replicas. A dynamic config of the cluster overrides it."},
	{Name: "balance.settle.ms", Default: "60000", kind: integer(0, maxInt32), roles: RoleQuorum, Doc: "How long the balancer waits after a broker has started, stopped or caught up. Set it above the pauses of a rolling restart. A dynamic config of the cluster overrides it."},
	{Name: "balance.replica.stay.ms", Default: "3600000", kind: integer(0, maxInt32), roles: RoleQuorum, Doc: "How long the balancer leaves a partition alone after it was moved. For 24 times as long, the partition avoids the broker that it left. A dynamic config of the cluster overrides it."},
	{Name: "balance.excluded.topics", kind: topicList, roles: RoleQuorum, Doc: "Topics that are placed by hand. The balancer moves their replicas only off a dead or removed broker. A dynamic config of the cluster overrides it."},
	{Name: "delete.topic.enable", Default: "true", kind: boolean, roles: RoleQuorum, Doc: "Allow topics to be deleted. Use the same value on all quorum nodes."},
	{Name: "leader.imbalance.check.interval.seconds", Default: "30", kind: integer(1,
		maxInt32), roles: RoleQuorum,
		Doc: "How often the controller moves partition leadership back to preferred replicas that are in sync."},
	{Name: "unclean.recovery.timeout.ms", Default: "-1", kind: integer(-1, maxInt32), roles: RoleQuorum, Doc: "After a power failure of all in-sync replicas, how long a partition waits for the missing ones. Then the longest available log leads, even with unclean.leader.election.enable=false, and acknowledged records may be lost. -1 waits until they return or an operator elects a leader."},
	{Name: "recovery.election.wait.ms", Default: "60000", kind: integer(0, maxInt32), roles: RoleQuorum, Doc: "After a restore, how long `skiff elect --awaiting` is rejected without --now, so that brokers have time to report their logs."},
	{Name: "controller.quota.window.num", Default: "11", kind: integer(1,
		maxInt32), roles: RoleQuorum,
		Doc: "Number of time windows over which a client may accumulate unused controller_mutation_rate quota."},
	{Name: "controller.quota.window.size.seconds", Default: "1", kind: integer(1,
		maxInt32), roles: RoleQuorum, Doc: "Length of one time window of the controller_mutation_rate quota."},
	{Name: "create.topic.policy.max.partitions", Default: "0", kind: integer(0,
		maxInt32), roles: RoleQuorum, Doc: "Maximum number of partitions of a new topic; 0 means no limit."},
	{Name: "create.topic.policy.min.replication.factor", Default: "0", kind: integer(0,
		math.MaxInt16), roles: RoleQuorum, Doc: "Minimum replication factor of a new topic; 0 means no limit."},
	{Name: "create.topic.policy.max.replication.factor", Default: "0", kind: integer(0,
		math.MaxInt16), roles: RoleQuorum, Doc: "Maximum replication factor of a new topic; 0 means no limit."},
	{Name: "create.topic.policy.name.pattern", kind: pattern, roles: RoleQuorum, Doc: "Regular expression that the whole name of a new topic must match."},
	{Name: "delegation.token.secret.key", kind: anyText, roles: RoleQuorum, Secret: true, Doc: "Secret for computing the HMACs of delegation tokens. It must be the same on all quorum nodes; without it tokens are disabled. Set delegation.token.secret.key.file to read it from a file."},
	{Name: "delegation.token.max.lifetime.ms", Default: "604800000", kind: integer(1,
		maxInt64), roles: RoleQuorum, Doc: "Maximum lifetime of a delegation token, including renewals."},
	{Name: "delegation.token.expiry.time.ms", Default: "86400000", kind: integer(1,
		maxInt64), roles: RoleQuorum, Doc: "How long a delegation token is valid before it must be renewed."},
	{Name: "delegation.token.expiry.check.interval.ms", Default: "3600000", kind: integer(1,
		maxInt64), roles: RoleQuorum, Doc: "How often expired delegation tokens are deleted."},
	{Name: "snapshot.archive.dir", kind: someText, roles: RoleQuorum, Doc: "Directory for periodic backups of the metadata. If it is not set, no backups are made."},
	{Name: "snapshot.archive.interval.ms", Default: "3600000", kind: integer(1000,
		maxInt64), roles: RoleQuorum,
		Doc: "How often a metadata snapshot is written to snapshot.archive.dir, if the metadata has changed."},
	{Name: "snapshot.archive.retention.count", Default: "48", kind: integer(-1,
		maxInt32), roles: RoleQuorum,
		Doc: "Number of snapshots to keep in snapshot.archive.dir; -1 keeps all. The newest valid snapshot is always kept."},
	{Name: "snapshot.archive.retention.ms", Default: "-1", kind: integer(-1, maxInt64), roles: RoleQuorum, Doc: "How long snapshots are kept in snapshot.archive.dir; -1 or 0 means forever. The newest valid snapshot is always kept."},
	{Name: "metadata.history.retention.bytes", Default: "1073741824", kind: integer(-1,
		maxInt64), roles: RoleQuorum, Doc: "Disk space for the metadata history that `skiff history` reads; 0 selects the default, and -1 disables the history."},
	{Name: "metadata.history.retention.ms", Default: "2592000000", kind: integer(1, maxInt64), roles: RoleQuorum, Doc: "Age at which a quorum node deletes a file of the metadata history that `skiff history` reads. The newest file, of up to 64 MiB, is always kept."},
	{Name: "raft.multiplier", Default: "1", kind: integer(1,
		10), roles: RoleQuorum, Doc: "Multiplier for Raft's 500 ms timeouts. Raise it for slow disks or networks."},
	{Name: "mirror.config.dir", kind: anyText, roles: RoleBroker, Doc: "Directory with a file NAME.properties for each mirror. It has Kafka's client keys for the source: bootstrap.servers, TLS and SASL. Each new connection reads it again."},
	{Name: "mirror.topics.interval.ms", Default: "30000", kind: integer(100, maxInt32), roles: RoleBroker, Doc: "How often a mirror looks for new topics, partitions and configs on its source."},
	{Name: "mirror.groups.interval.ms", Default: "10000", kind: integer(100, maxInt32), roles: RoleBroker, Doc: "How often a mirror copies the offsets of groups from its source."},
	{Name: "admin.metrics.topics.max", Default: "1000", kind: integer(1, maxInt32), roles: RoleBroker, Doc: "Maximum number of topics that have their own series in a metric. For consumer lag it counts pairs of group and topic. The rest is summed as \"(other)\"."},
	{Name: "admin.metrics.partitions.max", Default: "2000", kind: integer(0, maxInt32), roles: RoleBroker, Doc: "Maximum number of partitions that have their own series in a metric. A topic that does not fit is summed as partition \"(all)\". 0 sums every topic."},
	{Name: "admin.metrics.lag.interval.ms", Default: "5000", kind: integer(100, maxInt32), roles: RoleBroker, Doc: "How often a broker measures the lag of the groups that it coordinates. The interval grows with the number of committed offsets."},
	{Name: "admin.tls", Default: "false", kind: boolean, roles: RoleBoth, Doc: "Serve admin.listeners over HTTPS with this node's certificate. /status and /metrics then need a client certificate of a trusted CA, or admin.token. With an authorizer, the certificate needs Describe on the cluster."},
	{Name: "admin.token", Secret: true, kind: anyText, roles: RoleBoth, Doc: "Bearer token that /status and /metrics require, at least 16 characters. Use admin.token.file to read it from a file."},
	{Name: "admin.allow.anonymous", Default: "false", kind: boolean, roles: RoleBoth, Doc: "Let a node that requires TLS serve /status and /metrics to other machines without admin.tls or admin.token."},
	{Name: "admin.listeners", kind: addressList, roles: RoleBoth, Doc: "Addresses of the HTTP server for health checks and metrics, as host:port,...; empty disables it. Default: 127.0.0.1:9644 (quorumd), 127.0.0.1:9645 (brokerd)."},
	{Name: "refusal.stay", Default: "false", kind: boolean, roles: RoleBoth, Doc: "Stay up instead of exiting with code 78: the process is live, never ready, and /readyz gives the reason. Use it under Kubernetes, which restarts a container after every exit code."},
	{Name: "log.format", Default: "text", kind: oneOf("text",
		"json"), roles: RoleBoth, Doc: "Format of the messages that the process logs to standard error: text or json."},
	{Name: "log.level", Default: "info", kind: oneOf("trace", "debug", "info", "warn",
		"error"), roles: RoleBoth, Doc: "Minimum level of logged messages: trace, debug, info, warn or error."},
}

// keysByName indexes the keys by name and by alias.
var keysByName = func() map[string]*Key {
	byName := make(map[string]*Key)
	for i := range keys {
		byName[keys[i].Name] = &keys[i]
		for _, alias := range keys[i].aliases {
			byName[alias] = &keys[i]
		}
	}
	return byName
}()

// Keys returns the keys that a role uses, in the order in which they are printed.
func Keys(role Role) []Key {
	var list []Key
	for _, k := range keys {
		if k.roles&role != 0 {
			list = append(list, k)
		}
	}
	return list
}

// KeyNamed returns the key that has a name or an alias. Unlike LookupKey, it accepts no listener prefix.
func KeyNamed(name string) (*Key, bool) {
	key, ok := keysByName[name]
	return key, ok
}

// UsedBy reports whether a role uses the key.
func (k *Key) UsedBy(role Role) bool { return k.roles&role != 0 }

// Accepts reports whether a value is valid for the key.
func (k *Key) Accepts(value string) bool { return k.kind.ok(value) }

// Want describes the valid values, such as "true or false".
func (k *Key) Want() string { return k.kind.want }

// defaultFor returns the default of the key for a role.
func (k *Key) defaultFor(role Role) string {
	switch {
	case k.Name == "listeners" && role == RoleQuorum:
		return "CONTROLLER://127.0.0.1:9093"
	case k.Name == "listeners":
		return "PLAINTEXT://127.0.0.1:9092"
	case k.Name == "admin.listeners" && role == RoleQuorum:
		return "127.0.0.1:9644"
	case k.Name == "admin.listeners":
		return "127.0.0.1:9645"
	}
	return k.Default
}

// envName returns the environment variable of a key, without prefix. For node.id it returns NODE_ID.
func envName(key string) string {
	return strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
}
