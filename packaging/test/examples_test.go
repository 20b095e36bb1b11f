package test_test

import (
	"fmt"
	"strings"
	"testing"
)

const clusterID = "c2tpZmYtZXhhbXBsZS1pZA"

// These are the settings of the examples in the documentation of apache/kafka and bitnami/kafka. Node N has the host
// name nN, and "#" stands for N.
const (
	apache = ` CLUSTER_ID=` + clusterID +
		` KAFKA_NODE_ID=# KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_LOG_DIRS=/tmp/logs
		KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
		KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1 KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1
		KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1 KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR=1 `
	apacheController = apache + ` KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=CONTROLLER://:9093 `
	apacheBroker     = apache + ` KAFKA_PROCESS_ROLES=broker KAFKA_LISTENERS=PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
		KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://n#:19092,PLAINTEXT_HOST://localhost:2#092 KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
		KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT `
	apacheCombined = apacheBroker + ` KAFKA_PROCESS_ROLES=broker,controller KAFKA_LISTENERS=PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092 `
	apacheSingle   = apacheCombined + ` KAFKA_CONTROLLER_QUORUM_VOTERS=0@n0:9093 `
	apacheVoters   = ` KAFKA_CONTROLLER_QUORUM_VOTERS=0@n0:9093,1@n1:9093,2@n2:9093 `

	bitnami = ` KAFKA_CFG_NODE_ID=# KAFKA_CFG_PROCESS_ROLES=controller,broker KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
		KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093 KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092
		KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT KAFKA_CFG_INTER_BROKER_LISTENER_NAME=PLAINTEXT `
	bitnamiSingle  = bitnami + ` KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@n0:9093 `
	bitnamiCluster = bitnami +
		` KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@n0:9093,1@n1:9093,2@n2:9093 KAFKA_KRAFT_CLUSTER_ID=abcdefghijklmnopqrstuv
		KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR=3 KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3 KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR=2 `
)

func three(node string) []string { return []string{node, node, node} }

// nodeArgs returns the arguments of `podman run` for a node. A later variable overrides an earlier one.
func nodeArgs(id int, variables string) []string {
	var args []string
	for variable := range strings.FieldsSeq(strings.ReplaceAll(variables, "#", fmt.Sprint(id))) {
		args = append(args, "-e", variable)
	}
	return append(args, image)
}

func TestExamplesOfOtherImagesStart(t *testing.T) {
	setUp(t)
	for name, example := range map[string]struct {
		nodes         []string
		server, mount string
		brokers       int
	}{
		"apache single": {[]string{apacheSingle}, "n0:19092", "/var/lib/kafka/data", 1},
		"apache wildcard": {
			[]string{apacheCombined + "KAFKA_CONTROLLER_QUORUM_VOTERS=0@0.0.0.0:9093"}, "n0:19092", "/var/lib/kafka/data", 1,
		},
		"debezium":        {[]string{"BROKER_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@n0:9093"}, "n0:9092", "/kafka/data", 1},
		"apache file":     {[]string{"KAFKA_NODE_ID=0"}, "n0:7092", absolute(t, "testdata/config") + ":/mnt/shared/config:ro", 1},
		"apache combined": {three(apacheCombined + apacheVoters), "n0:19092", "/var/lib/kafka/data", 3},
		"apache isolated": {append(three(apacheController+apacheVoters),
			three(apacheBroker+apacheVoters)...), "n3:19092", "/var/lib/kafka/data", 3},
		"bitnami single": {[]string{
			bitnamiSingle + "KAFKA_ENABLE_KRAFT=yes KAFKA_BROKER_ID=0 ALLOW_PLAINTEXT_LISTENER=yes",
		}, "n0:9092", "/bitnami", 1},
		"bitnami cluster": {three(bitnamiCluster), "n0:9092", "/bitnami/kafka", 3},
		"bitnami dynamic": {[]string{bitnami + "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=n0:9093"}, "n0:9092", "/bitnami/kafka", 1},
		"bitnami external": {[]string{bitnamiSingle + `KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://0.0.0.0:9094
			KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://n0:9092,EXTERNAL://n0:9094
			KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT`},
			"n0:9094", "/bitnami/kafka", 1},
	} {
		t.Run(name, func(t *testing.T) {
			network := create(t, "network")
			var names []string
			for id, variables := range example.nodes {
				args := []string{"--network", network, "--network-alias", fmt.Sprintf("n%d", id), "-v", example.mount}
				if strings.Contains(variables, "BOOTSTRAP_SERVERS") { // without voters, a network alias does not create a quorum
					args = append(args, "--hostname", fmt.Sprintf("n%d", id))
				}
				names = append(names, start(t, append(args, nodeArgs(id, variables)...)...))
			}
			awaitHealthy(t, names...)
			client := kcatInNetwork(t, network, example.server)
			client.produce(t, "hello")
			client.expect(t, "hello")
			metadata := run(t, client.with("-L")...)
			if !strings.Contains(metadata, fmt.Sprintf(" %d brokers:", example.brokers)) {
				t.Errorf("want %d brokers:\n%s", example.brokers, metadata)
			}
		})
	}
}

func TestUnsupportedExamplesNameTheDifference(t *testing.T) {
	setUp(t)
	for message, variables := range map[string]string{
		"/etc/kafka/secrets/credentials": apacheSingle +
			`KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:SSL
			KAFKA_SSL_KEYSTORE_FILENAME=keystore.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=credentials`,
		"has no certificate": bitnamiSingle +
			`KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_SSL
			KAFKA_CLIENT_USERS=user KAFKA_CLIENT_PASSWORDS=secret KAFKA_TLS_TYPE=JKS KAFKA_CERTIFICATE_PASSWORD=secret`,
		"ZooKeeper": `KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181 ALLOW_PLAINTEXT_LISTENER=yes`,
	} {
		t.Run(message, func(t *testing.T) { expectExit(t, start(t, nodeArgs(0, variables)...), "2", message) })
	}
}
