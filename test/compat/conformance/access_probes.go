package conformance

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Probe is a request that every user sends. Probes leave the cluster as they found it, or come after all probes that
// could see their effect.
type Probe struct {
	Key kmsg.Key
	// Variant distinguishes the probes of one API.
	Variant string
	// Versions are the oldest and the newest version that both Kafka and Skiff serve, and some that changed the format.
	Versions []int16
	// Body has the fields of the kmsg request as JSON. See fixture.values for the ${variables}.
	Body string
}

// Name returns the API and the variant, for example "Fetch by id".
func (p Probe) Name() string { return strings.TrimSpace(p.Key.Name() + " " + p.Variant) }

// each returns a JSON list with one copy of item for each name, which replaces the @.
func each(item string, names ...string) string {
	var items []string
	for _, name := range names {
		items = append(items, strings.ReplaceAll(item, "@", name))
	}
	return "[" + strings.Join(items, ",") + "]"
}

// The users' rights cover the prefix "my-". The "other" topic and group exist, but only the super user may use them.
func eachName(item string) string { return each(item, "my-known", "my-missing", "other") }

func eachTopic(item string) string { return `"Topics":` + eachName(item) }

func v(versions ...int16) []int16 { return versions }

// Probes returns the requests of the comparison, in order.
func Probes() []Probe {
	return slices.Concat(readProbes(), clusterProbes(), securityProbes(),
		groupProbes(), consumerProbes(), transactionProbes(), writeProbes())
}

// fetchedPartition sets the defaults of Fetch, because JSON leaves zeros in list items.
const fetchedPartition = `"Partitions":[{"CurrentLeaderEpoch":-1,"LastFetchedEpoch":-1,"HighWatermark":9223372036854775807,"PartitionMaxBytes":1000}]`

func readProbes() []Probe {
	const (
		operations = `"IncludeTopicAuthorizedOperations":true,"IncludeClusterAuthorizedOperations":true`
		fetch      = `"MaxBytes":1000,"SessionEpoch":-1,`
	)
	return []Probe{
		{kmsg.Metadata, "of all topics", v(0, 10, 13), operations},
		{kmsg.Metadata, "by name", v(4, 10, 13), operations + "," + eachTopic(`{"Topic":"@"}`)},
		{kmsg.Metadata, "by id", v(13), operations + "," + eachTopic(`{"TopicID":${@}}`)},
		{kmsg.Metadata, "of an internal topic", v(13), `"Topics":[{"Topic":"__consumer_offsets"}]`},
		// The invalid name makes the result independent of how fast a creation is.
		{kmsg.Metadata, "with auto-creation", v(1, 13), operations +
			`,"AllowAutoTopicCreation":true,"Topics":` + each(`{"Topic":"@"}`, "my-known", "my-?", "?")},
		{kmsg.DescribeTopicPartitions, "of all topics", v(0), `"ResponsePartitionLimit":1`},
		{kmsg.DescribeTopicPartitions, "by name", v(0), eachTopic(`{"Topic":"@"}`)},
		{kmsg.Fetch, "by name", v(4, 12), fetch + eachTopic(`{"Topic":"@",`+fetchedPartition+`}`)},
		{kmsg.Fetch, "by id", v(13, 17), fetch + eachTopic(`{"TopicID":${@},`+fetchedPartition+`}`)},
		{kmsg.Fetch, "as a follower", v(17), fetch + `"ReplicaState":{"ID":7,"Epoch":1},` +
			eachTopic(`{"TopicID":${@},`+fetchedPartition+`}`)},
		{kmsg.ListOffsets, "", v(1, 11), `"ReplicaID":-1,` +
			eachTopic(`{"Topic":"@","Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-1}]}`)},
		{kmsg.OffsetForLeaderEpoch, "", v(2, 4), eachTopic(`{"Topic":"@","Partitions":[{"CurrentLeaderEpoch":-1}]}`)},
		{kmsg.DescribeProducers, "", v(0), eachTopic(`{"Topic":"@","Partitions":[0]}`)},
		{kmsg.DescribeConfigs, "of topics", v(1, 4), `"Resources":` +
			eachName(`{"ResourceType":"TOPIC","ResourceName":"@","ConfigNames":["retention.ms"]}`)},
		{kmsg.DescribeConfigs, "of groups", v(4), `"Resources":` +
			eachName(`{"ResourceType":"GROUP_CONFIG","ResourceName":"@","ConfigNames":["none"]}`)},
		{kmsg.DescribeConfigs, "of the broker", v(4), `"Resources":` +
			each(`{"ResourceType":"@","ResourceName":"1","ConfigNames":["none"]}`, "BROKER", "BROKER_LOGGER", "CLIENT_METRICS")},
	}
}

func clusterProbes() []Probe {
	const entity = `"Entity":[{"Type":"user","Name":"owner"}]`
	partitions := eachTopic(`{"Topic":"@","Partitions":[0]}`)
	return []Probe{
		{kmsg.DescribeCluster, "", v(0, 2), `"IncludeClusterAuthorizedOperations":true`},
		{kmsg.DescribeLogDirs, "", v(1, 5), partitions},
		{kmsg.ElectLeaders, "", v(0, 2), partitions},
		{kmsg.AlterPartitionAssignments, "", v(0, 1), eachTopic(`{"Topic":"@","Partitions":[{}]}`)},
		{kmsg.ListPartitionReassignments, "", v(0), partitions},
		{kmsg.DescribeClientQuotas, "", v(0, 1), ``},
		{kmsg.AlterClientQuotas, "", v(0, 1), `"ValidateOnly":true,"Entries":[{` +
			entity + `,"Ops":[{"Key":"producer_byte_rate","Value":1000}]}]`},
		{kmsg.DescribeQuorum, "", v(0, 2), `"Topics":[{"Topic":"my-missing","Partitions":[{}]}]`},
		{kmsg.UpdateFeatures, "", v(0, 2), `"FeatureUpdates":[{"Feature":"missing","MaxVersionLevel":1,"UpgradeType":1}]`},
		{kmsg.UnregisterBroker, "", v(0), `"BrokerID":7`},
		{kmsg.ListConfigResources, "", v(0, 1), `"ResourceTypes":[2]`},
		{kmsg.AddRaftVoter, "", v(0), `"ClusterID":"other","TimeoutMillis":30000,"VoterID":7,"VoterDirectoryID":${my-missing},"Listeners":[{"Name":"CONTROLLER","Host":"localhost","Port":1}]`},
		{kmsg.RemoveRaftVoter, "", v(0), `"ClusterID":"other","VoterID":7,"VoterDirectoryID":${my-missing}`},
	}
}

func securityProbes() []Probe {
	const (
		anyACL = `"ResourceType":"ANY","ResourcePatternType":"ANY","Operation":"ANY","PermissionType":"ANY"`
		acl    = `{"ResourceType":"@","ResourceName":"unused","ResourcePatternType":"LITERAL","Principal":"User:owner","Host":"*","Operation":"READ","PermissionType":"ALLOW"}`
	)
	return []Probe{
		{kmsg.DescribeACLs, "by principal", v(1, 3), anyACL + `,"Principal":"User:Topic.All+deny.Topic.Describe"`},
		{kmsg.DescribeACLs, "by match", v(3), anyACL +
			`,"ResourceName":"my-known","ResourcePatternType":"MATCH","Operation":"DELETE"`},
		{kmsg.CreateACLs, "", v(1, 3), `"Creations":` + each(acl, "TOPIC", "CLUSTER")},
		{kmsg.DeleteACLs, "", v(1, 3), `"Filters":` + each(`{`+anyACL+`,"Principal":"User:@"}`, "owner", "missing")},
		{kmsg.DescribeUserSCRAMCredentials, "", v(0), `"Users":[{"Name":"none"},{"Name":"missing"}]`},
		{kmsg.AlterUserSCRAMCredentials, "", v(0), `"Deletions":` + each(`{"Name":"@","Mechanism":1}`, "none", "missing")},
		{kmsg.DescribeDelegationToken, "", v(1, 3), ``},
		{kmsg.RenewDelegationToken, "of another user", v(1, 2), `"HMAC":${hmac},"RenewTimeMillis":3600000`},
		{kmsg.RenewDelegationToken, "that is missing", v(2), `"HMAC":"AAAA","RenewTimeMillis":3600000`},
		{kmsg.ExpireDelegationToken, "of another user", v(1, 2), `"HMAC":${hmac},"ExpiryPeriodMillis":3600000`},
		{kmsg.ExpireDelegationToken, "that is missing", v(2), `"HMAC":"AAAA","ExpiryPeriodMillis":3600000`},
		{kmsg.CreateDelegationToken, "for oneself", v(1), `"MaxLifetimeMillis":-1`},
		{kmsg.CreateDelegationToken, "for another user", v(3), tokenForOwner},
	}
}

const tokenForOwner = `"OwnerPrincipalType":"User","OwnerPrincipalName":"owner","MaxLifetimeMillis":-1`

const committedTopic = `{"Topic":"@","Partitions":[{"Offset":1,"LeaderEpoch":-1,"Metadata":""}]}`

func groupProbes() []Probe {
	partitions := eachTopic(`{"Topic":"@","Partitions":[0]}`)
	probes := []Probe{
		{kmsg.FindCoordinator, "of groups", v(0, 3, 6), `"CoordinatorKey":"my-known","CoordinatorKeys":` + eachName(`"@"`)},
		{kmsg.ListGroups, "", v(0, 5), ``},
		{kmsg.DescribeGroups, "", v(0, 5, 6), `"IncludeAuthorizedOperations":true,"Groups":` + eachName(`"@"`)},
		{kmsg.OffsetFetch, "by name", v(1, 7, 8), `"Group":"my-known",` +
			partitions + `,"Groups":` + eachName(`{"Group":"@",`+partitions+`}`)},
		{kmsg.OffsetFetch, "of all topics", v(2, 8), `"Group":"my-known","Groups":` + eachName(`{"Group":"@"}`)},
	}
	for _, group := range []string{"my-known", "my-missing"} {
		member := `"Group":"` + group + `","MemberID":"m"`
		probes = append(probes,
			Probe{kmsg.JoinGroup, group, v(2, 9), member +
				`,"SessionTimeoutMillis":30000,"RebalanceTimeoutMillis":30000,"ProtocolType":"p","Protocols":[{"Name":"p"}]`},
			Probe{kmsg.Heartbeat, group, v(0, 4), member},
			Probe{kmsg.SyncGroup, group, v(0, 5), member + `,"ProtocolType":"p","Protocol":"p"`},
			Probe{kmsg.LeaveGroup, group, v(0, 5), member + `,"Members":[{"MemberID":"m"}]`},
			Probe{kmsg.OffsetDelete, group, v(0), `"Group":"` + group + `",` + eachTopic(`{"Topic":"@","Partitions":[{}]}`)},
		)
	}
	return append(probes,
		Probe{kmsg.DeleteGroups, "", v(0, 3), `"Groups":` + eachName(`"@"`)},
		Probe{kmsg.OffsetCommit, "my-known", v(2, 8), `"Group":"my-known",` + eachTopic(committedTopic)},
		Probe{kmsg.OffsetCommit, "my-missing", v(8), `"Group":"my-missing",` + eachTopic(committedTopic)},
	)
}

// consumerProbes make one KIP-848 group for each topic. All users join as the same member, so a repeat changes nothing.
func consumerProbes() []Probe {
	var probes []Probe
	for _, topic := range []string{"my-known", "my-missing", "other"} {
		probes = append(probes, Probe{kmsg.ConsumerGroupHeartbeat, topic, v(0, 1),
			`"Group":"my-readers-of-` + topic +
				`","MemberID":"m","RebalanceTimeoutMillis":30000,"Topics":[],"SubscribedTopicNames":["` + topic + `"]`})
	}
	return append(probes,
		Probe{kmsg.ConsumerGroupDescribe, "of consumer groups", v(0,
			1), `"IncludeAuthorizedOperations":true,"Groups":` + eachName(`"my-readers-of-@"`)},
		Probe{kmsg.ConsumerGroupDescribe, "of other groups", v(1), `"Groups":` + eachName(`"@"`)},
		Probe{kmsg.OffsetCommit, "by id", v(10), `"Group":"my-known",` + eachTopic(`{"TopicID":${@},"Partitions":[{"Offset":1}]}`)},
		Probe{kmsg.OffsetFetch, "by id", v(10), `"Groups":[{"Group":"my-known",` +
			eachTopic(`{"TopicID":${@},"Partitions":[0]}`) + `}]`},
		Probe{kmsg.OffsetFetch, "of all topic ids", v(10), `"Groups":` + eachName(`{"Group":"@"}`)},
	)
}

// transactionProbes mostly use an unknown id, so the coordinator refuses the requests that pass the authorizer.
func transactionProbes() []Probe {
	const id, produce, batch = `"TransactionalID":"my-missing",`, `"TransactionID":"my-missing","Acks":-1,`, `"Partitions":[{"Records":${transactional}}]`
	partitions := func(names ...string) string { return `"Topics":` + each(`{"Topic":"@","Partitions":[0]}`, names...) }
	return []Probe{
		{kmsg.FindCoordinator, "of transactions", v(1,
			6), `"CoordinatorType":1,"CoordinatorKey":"my-known","CoordinatorKeys":` + eachName(`"@"`)},
		{kmsg.DescribeTransactions, "", v(0), `"TransactionalIDs":["","my-known","my-missing","other"]`},
		{kmsg.ListTransactions, "", v(0, 2), ``},
		{kmsg.InitProducerID, "for transactions", v(0, 5), `"TransactionalID":"my-producer","TransactionTimeoutMillis":1000`},
		{kmsg.AddPartitionsToTxn, "of one topic", v(0, 3), id + partitions("my-known")},
		{kmsg.AddPartitionsToTxn, "of several topics", v(3), id +
			partitions("my-known", "my-missing", "other", "__consumer_offsets")},
		{kmsg.AddPartitionsToTxn, "as a broker", v(4, 5), `"Transactions":[{` + id + partitions("my-known") + `}]`},
		{kmsg.AddOffsetsToTxn, "", v(0, 4), id + `"Group":"my-known"`},
		{kmsg.TxnOffsetCommit, "by name", v(0, 5), id + `"Group":"my-known",` + eachTopic(committedTopic)},
		{kmsg.TxnOffsetCommit, "by id", v(6), id + `"Group":"my-known",` +
			eachTopic(`{"TopicID":${@},"Partitions":[{"Offset":1}]}`)},
		{kmsg.EndTxn, "", v(0, 5), id + `"Commit":true`},
		{kmsg.WriteTxnMarkers, "", v(1, 2), `"Markers":[{` + partitions("my-missing") + `}]`},
		{kmsg.Produce, "in a transaction", v(3, 12), produce + eachTopic(`{"Topic":"@",`+batch+`}`)},
	}
}

func writeProbes() []Probe {
	const dryRun, produce, batch = `"ValidateOnly":true,`, `"Acks":1,`, `"Partitions":[{"Records":${batch}}]`
	topicConfigs := dryRun + `"Resources":` +
		eachName(`{"ResourceType":"TOPIC","ResourceName":"@","Configs":[{"Name":"retention.ms","Value":"9000000"}]}`)
	groupConfigs := dryRun + `"Resources":` + eachName(`{"ResourceType":"GROUP_CONFIG","ResourceName":"@","Configs":[{"Name":"consumer.session.timeout.ms","Value":"50000"}]}`)
	brokerConfigs := dryRun + `"Resources":[{"ResourceType":"BROKER","ResourceName":"1","Configs":[{"Name":"log.retention.ms","Value":"9000000"}]}]`
	return []Probe{
		{kmsg.AlterConfigs, "of topics", v(0, 2), topicConfigs},
		{kmsg.AlterConfigs, "of the broker", v(2), brokerConfigs},
		{kmsg.IncrementalAlterConfigs, "of topics", v(0, 1), topicConfigs},
		{kmsg.IncrementalAlterConfigs, "of groups", v(1), groupConfigs},
		{kmsg.IncrementalAlterConfigs, "of the broker", v(1), brokerConfigs},
		{kmsg.InitProducerID, "for idempotence", v(0, 5), ``},
		{kmsg.DeleteRecords, "", v(0, 2), eachTopic(`{"Topic":"@","Partitions":[{}]}`)},
		{kmsg.Produce, "by name", v(3, 12), produce + eachTopic(`{"Topic":"@",`+batch+`}`)},
		{kmsg.Produce, "by id", v(13), produce + eachTopic(`{"TopicID":${@},`+batch+`}`)},
		{kmsg.Produce, "to an internal topic", v(7), produce + `"Topics":[{"Topic":"__consumer_offsets",` + batch + `}]`},
		{kmsg.CreatePartitions, "", v(0, 3), dryRun + eachTopic(`{"Topic":"@","Count":2}`)},
		{kmsg.CreateTopics, "", v(2, 6), dryRun +
			eachTopic(
				`{"Topic":"@","NumPartitions":1,"ReplicationFactor":1,"Configs":[{"Name":"retention.ms","Value":"9000000"}]}`)},
		{kmsg.DeleteTopics, "by name", v(1, 6), `"TopicNames":` + eachName(`"@"`) + "," + eachTopic(`{"Topic":"@"}`)},
		{kmsg.DeleteTopics, "by id", v(6), eachTopic(`{"TopicID":${@}}`)},
	}
}
