package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

// The settings of Kafka 4's example files. kafkaAll is the part that they share.
const (
	kafkaBroker = `process.roles=broker
node.id=2
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://localhost:9092
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
log.dirs=/tmp/kraft-broker-logs
`
	kafkaController = `process.roles=controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=CONTROLLER://:9093
advertised.listeners=CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
log.dirs=/tmp/kraft-controller-logs
`
	kafkaServer = `process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
log.dirs=/tmp/kraft-combined-logs
`
	kafkaAll = `num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
`
)

func kafkaFile(t *testing.T, text string, flags ...Setting) Input {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kafka.properties")
	if err := os.WriteFile(path, []byte(text+kafkaAll), 0o600); err != nil {
		t.Fatal(err)
	}
	return Input{File: path, FileGiven: true, Flags: flags}
}

// Kafka's broker and controller files work unchanged. The combined file works once a flag selects one role.
func TestKafkasFilesAreTakenUnchanged(t *testing.T) {
	b, err := LoadBroker(kafkaFile(t, kafkaBroker))
	if err != nil {
		t.Fatal(err)
	}
	if b.NodeID != 2 || !slices.Equal(b.BootstrapServers, []string{"localhost:9093"}) ||
		b.Advertised[0].String() != "PLAINTEXT://localhost:9092" || len(b.Warnings) != 1 || b.SendBufferBytes != 102400 {
		t.Errorf("%+v", b)
	}
	q, err := LoadQuorum(kafkaFile(t, kafkaController))
	if err != nil {
		t.Fatal(err)
	}
	if q.NodeID != 1 || q.Advertised.String() != "CONTROLLER://localhost:9093" ||
		q.DataDir != "/tmp/kraft-controller-logs" {
		t.Errorf("%+v", q)
	}
	_, err = LoadBroker(kafkaFile(t, kafkaServer))
	refused(t, err, exit.CodeUsage, "only one role")
	_, err = LoadQuorum(kafkaFile(t, kafkaServer))
	refused(t, err, exit.CodeUsage, "only one role")
	b, err = LoadBroker(kafkaFile(t, kafkaServer, flagged("process.roles", "broker")))
	if err != nil || len(b.Listeners) != 1 || b.Advertised[0].String() != "PLAINTEXT://localhost:9092" {
		t.Errorf("%+v, %v", b, err)
	}
	q, err = LoadQuorum(kafkaFile(t, kafkaServer, flagged("process.roles", "controller")))
	if err != nil || q.Listener.String() != "CONTROLLER://:9093" ||
		q.Advertised.String() != "CONTROLLER://localhost:9093" {
		t.Errorf("%+v, %v", q, err)
	}
}

// Without bootstrap servers, the addresses in controller.quorum.voters are used.
func TestTheQuorumIsFoundByKafkasVoters(t *testing.T) {
	static := strings.Replace(kafkaBroker, "controller.quorum.bootstrap.servers=localhost:9093",
		"controller.quorum.voters=1@a:9093, 2@b:9093", 1)
	b, err := LoadBroker(kafkaFile(t, static))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(b.BootstrapServers, []string{"a:9093", "b:9093"}) ||
		b.Values.Source("controller.quorum.bootstrap.servers").Line != 3 {
		t.Errorf("%v from %s", b.BootstrapServers, b.Values.Source("controller.quorum.bootstrap.servers"))
	}
	b, err = LoadBroker(kafkaFile(t, static, flagged("controller.quorum.bootstrap.servers", "c:1")))
	if err != nil || !slices.Equal(b.BootstrapServers, []string{"c:1"}) {
		t.Errorf("bootstrap servers did not take precedence: %v, %v", b.BootstrapServers, err)
	}
	_, err = LoadBroker(kafkaFile(t, strings.Replace(static, "1@a:9093", "a:9093", 1)))
	refused(t, err, exit.CodeUsage, "controller.quorum.voters", "id@host:port")
}
