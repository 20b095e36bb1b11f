package refusal

type level int

const (
	// note is for what one client causes and suffers. Any client can cause it, so it must not make the cluster unhealthy.
	note level = iota
	// problem is for a limit that all clients share, and for a failure of the broker.
	problem
	// routine is normal during a failover or a restart. It becomes a note if it lasts, or if Event.Holds confirms it.
	routine
	// state is a problem that is an argument of List.Report.
	state
	omitted
)

var levelNames = map[level]string{note: "note", problem: "problem", routine: "routine", state: "problem"}

type rule struct {
	level level
	// fix must be true for every event of the reason. command shows more, and changes nothing.
	fix, command string
	// blocksConnections is set if the reason explains why a new connection fails.
	blocksConnections bool
}

func ruleOf(e Event) rule {
	r, known := rules[e.Reason]
	if !known && e.Severe {
		r.level = problem
	}
	return r
}

// Omits reports whether a List ignores a reason.
func Omits(reason string) bool { return rules[reason].level == omitted }

const moreMemory = "give the broker more memory (GOMEMLIMIT, or the limit of its container)"

// rules has the reasons with another level than the default, or with advice. A test checks that each still exists.
var rules = func() map[string]rule {
	all := map[string]rule{}
	add := func(r rule, reasons ...string) {
		for _, reason := range reasons {
			all[reason] = r
		}
	}
	addLimits(add)
	addErrorCodes(add)
	addExceptions(add)
	return all
}()

func addLimits(add func(rule, ...string)) {
	add(rule{problem, "close connections of busiest_address, or raise the limit with `skiff config set cluster max.connections=N`; its default follows the broker's memory and open file limit", "", true},
		"connection refused at max.connections")
	add(rule{problem, "close connections of busiest_address, or raise listener.name.NAME.max.connections", "", true},
		"connection refused at the listener's max.connections")
	add(rule{note, "close connections of that address, or raise max.connections.per.ip or its entry in max.connections.per.ip.overrides", "", true},
		"connection refused at max.connections.per.ip")
	add(rule{note, "let the client keep its connections, or raise the quota", "skiff quota list", true},
		"connection refused at the quota connection_creation_rate")
	add(rule{note, "let clients keep their connections, or raise that limit", "", true},
		"connection delayed by max.connection.creation.rate")
	add(rule{problem, "if the error is about open files, raise the broker's limit (ulimit -n, LimitNOFILE)", "", true},
		"cannot accept connections")
	add(rule{note, "find the client that connects without logging in; the limit is a quarter of max.connections", "", true},
		"connection closed: too many connections have not authenticated")
	add(rule{fix: "raise the quota of that entity, or the default that applies to it, with `skiff quota set`, or reduce the client's load", command: "skiff quota list"}, "client throttled", "THROTTLING_QUOTA_EXCEEDED")
	add(rule{fix: "send smaller requests; socket.request.max.bytes limits Produce, and other requests also have a fixed limit"}, "connection closed: bad frame size")
	add(rule{fix: "correct what the error names, in the client's credentials and truststore or in the listener's settings"}, "authentication failed")
	add(rule{fix: "use a client version and a feature that docs/reference/protocol.md lists"},
		"connection closed: API or version is not supported")
	add(rule{level: problem, fix: "stop the clients with the most or the largest members, or " + moreMemory, command: "skiff group list"},
		"group request rejected: members use too much memory")
	add(rule{level: problem, fix: "use fewer transactional ids, or " + moreMemory, command: "skiff txn list"},
		"new transactional id rejected: ids use too much memory; lower transactional.id.expiration.ms",
		"transaction request rejected: open transactions use too much memory")
	add(rule{level: routine, fix: "look for clients that transfer slowly, raise queued.max.request.bytes if it is set, or " + moreMemory}, "request waits for memory")
	add(rule{level: routine, fix: "unless the client was stopped, compare that wait with its request timeout, and with the idle timeout of any proxy"},
		"the other side closed the connection while its request waited")
	add(rule{level: routine, fix: "check its CPU limit, and the load and the swapping of its machine"},
		"the process does not get the CPU in time")
	add(rule{fix: "consumers still work, with larger requests; " + moreMemory}, "no memory for a fetch session")
	add(rule{fix: "check that the producer runs; let it end transactions sooner, or raise its transaction.timeout.ms"},
		"aborting a transaction after its timeout")
	add(rule{level: problem}, "cannot flush a log; writes to its partition wait",
		"cannot write the high watermark checkpoint")
}

func addErrorCodes(add func(rule, ...string)) {
	add(rule{fix: "if the principal should have that right, grant it with `skiff acl add`, or remove the ACL that denies it. A consumer needs Read and a producer Write; both include Describe. If it is a super user, compare super.users of all nodes instead", command: "skiff acl list"},
		"TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED",
		"CLUSTER_AUTHORIZATION_FAILED", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED")
	add(rule{level: routine, fix: "unless another note says why its creation fails, create the topic or the partition, or correct the client; auto.create.topics.enable decides whether clients can create topics by using them", command: "skiff topic list"},
		"UNKNOWN_TOPIC_OR_PARTITION")
	add(rule{level: routine, fix: "if the partition has a leader, check that the advertised.listeners of each broker lead to that broker"}, "NOT_LEADER_OR_FOLLOWER")
	add(rule{level: routine, fix: "compare the ISR with the topic's min.insync.replicas"},
		"NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
	add(rule{
		fix:     "give each producer its own transactional.id, and end each transaction within transaction.timeout.ms",
		command: "skiff txn list",
	},
		"PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH")
	add(rule{fix: "give each consumer its own group.instance.id"}, "FENCED_INSTANCE_ID", "UNRELEASED_INSTANCE_ID")
	for code, fix := range map[string]string{
		"MESSAGE_TOO_LARGE":           "send smaller batches, or raise the topic's max.message.bytes (default: message.max.bytes); it also applies after the topic's compression.type, and a batch may decompress to a sixteenth of the broker's memory, at most 128 MiB; a JoinGroup may have 1 MiB of metadata",
		"INVALID_TIMESTAMP":           "check the producer's clock, and the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms",
		"INVALID_RECORD":              "correct the producer's records; its error has the reason, such as a malformed batch, max.decompressed.message.bytes, or no key with cleanup.policy=compact",
		"OFFSET_OUT_OF_RANGE":         "the offset is not in the log, for example after retention (retention.ms, retention.bytes), a trim or a new topic of that name; if the retention is too short, raise it; then reset the consumer's offset, or check its auto.offset.reset",
		"OFFSET_METADATA_TOO_LARGE":   "commit less metadata, or raise offset.metadata.max.bytes",
		"INVALID_SESSION_TIMEOUT":     "set the consumer's session.timeout.ms between group.min.session.timeout.ms and group.max.session.timeout.ms",
		"GROUP_MAX_SIZE_REACHED":      "use fewer or smaller members, or check group.max.size (group.consumer.max.size with group.protocol=consumer)",
		"INCONSISTENT_GROUP_PROTOCOL": "give the members of the group a common partition.assignment.strategy and group.protocol",
		"UNSUPPORTED_ASSIGNOR":        "set the consumer's group.remote.assignor to one of group.consumer.assignors",
		"UNKNOWN_MEMBER_ID":           "the client is not a member of the group; if it was one, check its session.timeout.ms and max.poll.interval.ms",
		"INVALID_TRANSACTION_TIMEOUT": "lower the producer's transaction.timeout.ms, or raise transaction.max.timeout.ms",
		"INVALID_PRODUCER_ID_MAPPING": "restart the producer; an unused transactional id expires after transactional.id.expiration.ms",
		"ILLEGAL_SASL_STATE":          "if the principal is ANONYMOUS, check that the listener uses SASL, as the client does; otherwise the client has repeated its login, so check connections.max.reauth.ms",
		"LISTENER_NOT_FOUND":          "the leader of that partition lacks the listener; add it to listeners and advertised.listeners of all brokers",
		"REQUEST_TIMED_OUT":           "for Produce, an in-sync follower took longer than the client's request timeout, so check the network between the brokers and the followers' disks and load; for an admin request, check the quorum",
		"TOPIC_DELETION_DISABLED":     "set delete.topic.enable=true on the quorum nodes if topics may be deleted",
		"SECURITY_DISABLED":           "set authorizer.class.name on the brokers to use ACLs",
	} {
		add(rule{fix: fix}, code)
	}
}

func addExceptions(add func(rule, ...string)) {
	add(rule{level: routine},
		"LEADER_NOT_AVAILABLE", "FENCED_LEADER_EPOCH", "UNKNOWN_LEADER_EPOCH",
		"OFFSET_NOT_AVAILABLE", "UNKNOWN_TOPIC_ID", "NOT_CONTROLLER",
		"NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS",
		"REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "STALE_MEMBER_EPOCH",
		"UNSTABLE_OFFSET_COMMIT", "FETCH_SESSION_ID_NOT_FOUND", "INVALID_FETCH_SESSION_EPOCH",
		"FETCH_SESSION_TOPIC_ID_ERROR", "PREFERRED_LEADER_NOT_AVAILABLE",
		"connection closed: the client uses HTTP, but this is a Kafka listener", "connection closed: the login took too long",
		"heartbeat stream to the controller failed; reconnecting",
		"cannot reach the active controller, trying again", "registration failed; retrying",
		"broker epoch is stale; registering again", "ISR change request failed; retrying",
		"ISR change failed; retrying", "cannot close the connection to the leader",
		"cannot report the disk usage to the controller; retrying",
		"cannot report replica directories to the controller; retrying",
		"cannot write a transaction marker; retrying",
		"cannot verify transactions with their coordinator", "cannot load coordinator state")
	// These are steps of the protocol, answers to a question, or no failure.
	add(rule{level: omitted},
		"MEMBER_ID_REQUIRED", "CONCURRENT_TRANSACTIONS", "OPERATION_NOT_ATTEMPTED",
		"TOPIC_ALREADY_EXISTS", "ELECTION_NOT_NEEDED", "NO_REASSIGNMENT_IN_PROGRESS",
		"TRANSACTIONAL_ID_NOT_FOUND", "RESOURCE_NOT_FOUND", "an operator writes transaction markers",
		"controller.tls=accept gives no protection",
		"log truncated during recovery", "the quorum was restored: dropping partition roles, keeping logs, registering again")
	// Another reason has the same event with more detail.
	add(rule{level: omitted}, "SASL_AUTHENTICATION_FAILED", "UNSUPPORTED_SASL_MECHANISM", "connection refused",
		"connection closed: a Produce request with acks=0 failed")
	// Doctor reads these from the present state, which also shows when they end.
	add(rule{level: omitted},
		"cannot fetch from the leader", "cannot fetch the signing keys for OAUTHBEARER",
		"TLS certificate or its CA expires soon", "TLS reload failed, keeping the previous certificates",
		"log directory is full; refusing records until space is freed",
		"log directory failed; its replicas are offline", "log directory is unusable; starting without it",
		"a disk hangs; reporting all log directories as unwritable", "the quorum has lost committed metadata",
		"mirror has a problem")
	// The broker repairs these errors, or doctor reports what remains of them.
	add(rule{level: note},
		"replica is damaged; check the disk", "skipping damaged metadata snapshot",
		"cannot load a coordinator record", "cannot write replicated records",
		"log has lost records before those in the journal",
		"journal could not restore all records; after a power failure, this broker's replicas may lack some")
}
