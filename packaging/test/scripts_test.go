package test_test

import (
	"os"
	"strings"
	"testing"
)

// Each start command is a kind that compose files for other Kafka images have. All of them set num.partitions to 3.
func TestStartCommandsOfOtherImages(t *testing.T) {
	setUp(t)
	for name, c := range map[string]struct{ user, command string }{
		"apache": {"appuser", `exec /__cacert_entrypoint.sh /etc/kafka/docker/run KAFKA_NUM_PARTITIONS=3`},
		"apache in steps": {"1000:1000", `export KAFKA_NUM_PARTITIONS=3; . /etc/kafka/docker/configure
			/opt/kafka/bin/kafka-run-class.sh kafka.docker.KafkaDockerWrapper setup --final-configs-dir /opt/kafka/config
			exec opt/kafka/bin/kafka-server-start.sh /opt/kafka/config/server.properties`},
		"confluent": {"1001:0", `sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
			echo 'export KAFKA_NUM_PARTITIONS=3' >>/etc/confluent/docker/bash-config
			echo "kafka-storage format --ignore-formatted -t $(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" >>/etc/confluent/docker/ensure
			exec /etc/confluent/docker/run`},
		"bitnami": {"1001:0", `. /opt/bitnami/scripts/libkafka.sh; retry_while "info setup"
			/opt/bitnami/scripts/kafka/setup.sh; echo num.partitions=3 >>/opt/bitnami/kafka/config/server.properties
			/entrypoint.sh /run.sh & wait`},
		"strimzi": {"kafka",
			`./bin/kafka-storage.sh format --standalone -t $(./bin/kafka-storage.sh random-uuid) -c ./config/server.properties
			exec bin/kafka-server-start.sh config/kraft/server.properties --override num.partitions=3`},
		"own file, started twice": {"root",
			`printf 'num.partitions=3\nlog.dirs=/data' >/tmp/own.properties; export KAFKA_NUM_PARTITIONS=5
			kafka-server-start -daemon /tmp/own.properties; cub kafka-ready -b localhost:9092 1 60; kafka-server-stop
			while pgrep -f '^skiff container'; do sleep 0.1; done
			kafka-storage info -c /tmp/own.properties; touch /tmp/ready; exec kafka-server-start /tmp/own.properties`},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(c.command, "/tmp/ready") {
				c.command = "touch /tmp/ready; " + c.command
			}
			name := start(t, "--user", c.user, image, "sh", "-ec", c.command)
			eventually(t, "podman", "exec", name, "test", "-f", "/tmp/ready")
			out := run(t, "podman", "exec", name, "sh", "-ec", `kafka-topics --bootstrap-server localhost:9092 --create --topic t
				/opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --describe`)
			if !strings.Contains(out, "PartitionCount: 3") {
				t.Errorf("the start command did not set num.partitions: %s", out)
			}
			awaitHealthy(t, name)
		})
	}
}

// Each check passes with an open port, and fails with a closed one.
func TestHealthChecksOfOtherImages(t *testing.T) {
	setUp(t)
	network := create(t, "network")
	name := start(t, "--network", network, "--network-alias", "kafka", image)
	awaitHealthy(t, name)
	for check, port := range map[string]string{
		`nc -z localhost PORT`:                                 "9092",
		`echo | nc -w 1 localhost PORT`:                        "9092",
		`timeout 5 nc -vz kafka PORT 2>&1 | grep -q succeeded`: "9092",
		`env A=1 sh -c '[[ 1 ]] && </dev/tcp/kafka/PORT'`:      "9092",
		`echo PORT | xargs -I{} nc -z localhost {}`:            "9092",
		`timeout 3 kafka-cluster.sh list-endpoints --bootstrap-controller localhost:PORT | grep -q '^1 .* controller'`: "9093",
		`timeout 3 kafka-topics.sh --bootstrap-server=:PORT --list`:                                                    "9092",
		`netstat -ltn | grep -q :PORT`:                                                                                     "9092",
		`netstat -ltn | grep --line-buffered -oP ':\K\d+(?= )' | grep --quiet PORT`:                                        "9092",
		`nohup wait-for-port --host $(getent hosts kafka | cut -d' ' -f1) --timeout 1 PORT`:                                "9092",
		`timeout 3 ./opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:PORT | grep -q 'id: 1'`:       "9092",
		`timeout 3 kafka-metadata-quorum --bootstrap-controller localhost:PORT describe --status | grep -q 'LeaderId: *1'`: "9093",
	} {
		run(t, "podman", "exec", name, "sh", "-c", strings.ReplaceAll(check, "PORT", port))
		if _, err := try("", "podman", "exec", name, "sh", "-c", strings.ReplaceAll(check, "PORT", "9099")); err == nil {
			t.Errorf("%s passes with a closed port", check)
		}
	}
}

// Each check passes beside a node, and fails in a container that only runs clients.
// The image's own check passes in both.
func TestChecksForTheJavaProcess(t *testing.T) {
	setUp(t)
	node, client := start(t, image), start(t, image, "sleep", "infinity")
	awaitHealthy(t, node)
	for _, check := range []string{
		`pgrep -x [j]ava`, `pgrep -f '[k]afka\.Kafka'`, `jps -l | grep -q '[k]afka.Kafka'`,
		`ps aux | grep -q '[j]ava'`, `ps -ef | grep -q '[k]afka.Kafka'`,
	} {
		run(t, "podman", "exec", node, "sh", "-c", check)
		if _, err := try("", "podman", "exec", client, "sh", "-c", check); err == nil {
			t.Errorf("%s passes without a node", check)
		}
	}
	run(t, "podman", "exec", client, "skiff", "health", "--if-node")
	waiting := start(t, "-e", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093,2@localhost:9094", image)
	if _, err := try("", "podman", "exec", waiting, "skiff", "health", "--if-node"); err == nil {
		t.Error("a node without a quorum is healthy")
	}
}

// Root prepares the volume for user 1000 and formats it, as in setups for Apache's image.
func TestFormatInAnotherContainerCreatesTheUserOnce(t *testing.T) {
	setUp(t)
	volume := []string{"-v", create(t, "volume") + ":/data", "-e", "KAFKA_LOG_DIRS=/data"}
	format := start(t, append(volume, "--user", "root", image, "sh", "-ec", `chown 1000:1000 /data; chmod 700 /data
		kafka-storage format -t x -c /opt/kafka/config/server.properties --add-scram 'SCRAM-SHA-512=[name=ann,password=pw]'`)...)
	expectExit(t, format, "0", "Formatting")
	name := start(t, append(volume, image)...)
	awaitHealthy(t, name)
	run(t, "podman", "exec", name, "sh", "-c", "skiff user list | grep -q ann && ! test -e /data/initial-users")
}

// Apache's image ignores a volume at Confluent's path, so its users do not make it writable.
func TestEmptyVolumeOfRootIsPassedOver(t *testing.T) {
	setUp(t)
	dir := t.TempDir()
	must(t, os.Chmod(dir, 0o555))
	name := start(t, "-v", dir+":/var/lib/kafka/data", image)
	awaitHealthy(t, name)
	if !strings.Contains(logs(t, name), "/var/lib/kafka/data gets no data") {
		t.Error("no warning names the volume")
	}
}

// The first script changes the configuration, and the second leaves a job that waits for the broker.
func TestInitScriptsRunBeforeTheFirstStart(t *testing.T) {
	setUp(t)
	name := start(t, "--tmpfs", "/docker-entrypoint-initdb.d:mode=1777", "-e",
		"KAFKA_CFG_NODE_ID=1", image, "sh", "-ec", `cd /docker-entrypoint-initdb.d
		echo 'echo num.partitions=3 >>/opt/bitnami/kafka/config/server.properties' >1.sh
		echo 'kafka-topics.sh --bootstrap-server localhost:9092 --create --topic t &' >2.sh
		exec skiff container`)
	eventually(t, "podman", "exec", name, "sh", "-c",
		"kafka-topics --bootstrap-server localhost:9092 --describe --topic t | grep 'PartitionCount: 3'")
	failing := start(t, "--tmpfs", "/docker-entrypoint-initdb.d:mode=1777", "-e", "KAFKA_CFG_NODE_ID=1", image, "sh", "-c",
		"echo false >/docker-entrypoint-initdb.d/1.sh; exec skiff container")
	expectExit(t, failing, "1", "run /docker-entrypoint-initdb.d/1.sh: exit status 1")
}

func TestInitContainerWaitsForTheBroker(t *testing.T) {
	setUp(t)
	network := create(t, "network")
	setup := start(t, "--network", network, "--entrypoint", "/bin/sh", image, "-c", `set -euo pipefail
		topics=(a b{1..2})
		for topic in "${topics[@]}"; do kafka-topics --bootstrap-server kafka:19092 --create --if-not-exists --topic "$topic"; done
		seq 3 | kafka-console-producer --bootstrap-server kafka:19092 --topic b2
		echo -e "read\t$(kafka-console-consumer --bootstrap-server kafka:19092 --topic b2 --from-beginning --max-messages 3 | xargs)"`)
	start(t, "--network", network, "--network-alias", "kafka", image)
	expectExit(t, setup, "0", "read\t1 2 3")
}

func TestScriptsLogInAsTheUserOfTheFormat(t *testing.T) {
	setUp(t)
	name := start(t, "-e", "KAFKA_LISTENERS=SASL_PLAINTEXT://:9092", "-e",
		"KAFKA_INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT", "-e", "KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512",
		"-e", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512", "-e",
		"KAFKA_OPTS=-Djava.security.auth.login.config=/tmp/jaas.conf", image, "sh", "-ec", `
		login='{ org.apache.kafka.common.security.scram.ScramLoginModule required username="ann" password="pw"; };'
		echo "KafkaServer $login KafkaClient $login" >/tmp/jaas.conf
		kafka-storage format -t x -c /etc/kafka/kafka.properties --add-scram 'SCRAM-SHA-512=[name=ann,password=pw]'
		exec /etc/confluent/docker/run`)
	eventually(t, "sh", "-c", "podman logs "+name+" 2>&1 | grep 'Kafka Server started'")
	const list = `kafka-topics --bootstrap-server localhost:9092 --list --command-config <(printf 'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512')`
	run(t, "podman", "exec", name, "sh", "-c", list)
	_, err := try("", "podman", "exec", name, "sh", "-c", "sed -i s/pw/wrong/g /tmp/jaas.conf; "+list)
	if err == nil || !strings.Contains(err.Error(), "SASL_AUTHENTICATION_FAILED") {
		t.Errorf("with a wrong password: %v", err)
	}
}
