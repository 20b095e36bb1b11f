package env

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// singleBrokerVariable confirms that a container with zookeeper.connect is the only broker of its cluster.
const singleBrokerVariable = "SKIFF_SINGLE_BROKER"

// resolveZooKeeper rejects zookeeper.connect unless another setting says which nodes form the cluster. If the key were
// just ignored, three brokers that shared a ZooKeeper would silently start three separate clusters.
func (l *loader) resolveZooKeeper() error {
	if l.value("zookeeper.connect") == "" {
		return nil
	}
	if strings.EqualFold(l.value("zookeeper.metadata.migration.enable"), "true") {
		return l.invalid("zookeeper.metadata.migration.enable", "Skiff cannot migrate metadata from ZooKeeper",
			"start a new cluster, and copy the topics with a Kafka client")
	}
	if l.value("node.id") == "-1" { // ZooKeeper would generate an id
		delete(l.settings, "node.id")
	}
	text, _ := l.environ.lookup(singleBrokerVariable)
	hasQuorum := l.value("controller.quorum.voters") != "" ||
		l.value("process.roles") != "" && l.value("controller.quorum.bootstrap.servers") != ""
	if single, _ := strconv.ParseBool(text); !single && !hasQuorum {
		return l.invalid("zookeeper.connect", "Skiff does not use ZooKeeper", fmt.Sprintf(
			"if this is the only broker, set %s=true. For several brokers, set KAFKA_NODE_ID=%s (another id on each), "+
				"KAFKA_PROCESS_ROLES=broker,controller and KAFKA_CONTROLLER_QUORUM_VOTERS=1@HOST1:29093,2@HOST2:29093,3@HOST3:29093 (the same on each). "+
				"Protect that port with KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=...,CONTROLLER:SSL and the certificates of `skiff pki create`, unless you trust the network",
			singleBrokerVariable, cmp.Or(l.value("node.id"), "1")))
	}
	// Kafka before 3.0 had two keys for the advertised address.
	if l.value("advertised.host.name") != "" && l.value("advertised.listeners") == "" && l.value("listeners") == "" {
		l.set("advertised.listeners",
			"PLAINTEXT://"+net.JoinHostPort(l.take("advertised.host.name"), cmp.Or(l.take("advertised.port"), "9092")))
	}
	return nil
}
