#!/usr/bin/env bash
# Records how a secured Apache Kafka responds to the probes of this package. Kafka runs on loopback as one process, with
# SCRAM and the StandardAuthorizer. The script needs Java 17 or later, and mvn unless KAFKA_LIBS names Kafka's jars.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'kill -KILL $(jobs -p) 2>/dev/null || true; wait; rm -rf "$work"' EXIT

libs=${KAFKA_LIBS:-$work/libs}
[[ -d $libs ]] || mvn -q -B -f testdata/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$libs"
jvm=(java -Xmx512m -XX:TieredStopAtLevel=1 -cp "$libs/*")
port=${PORT:-29192}

# Kafka's own connections use plain text and are ANONYMOUS.
cat >"$work/server.properties" <<END
node.id=1
process.roles=broker,controller
log.dirs=$work/data
listeners=SASL_PLAINTEXT://127.0.0.1:$port,PLAINTEXT://127.0.0.1:$((port + 1)),CONTROLLER://127.0.0.1:$((port + 2))
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$((port + 2))
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
delegation.token.secret.key=secret of the comparison
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
END
"${jvm[@]}" kafka.tools.StorageTool format -t c2tpZmYtY29tcGFyaXNvbg -c "$work/server.properties" \
	--add-scram 'SCRAM-SHA-512=[name=admin,password=admin-password]' >/dev/null
"${jvm[@]}" kafka.Kafka "$work/server.properties" >"$work/kafka.log" 2>&1 &
go test -count=1 -vet=off -run 'TestRecordAccess$' . -args -record-access "127.0.0.1:$port" || {
	tail -n 40 "$work/kafka.log"
	exit 1
}
