#!/usr/bin/env bash
# Records what kafka-metadata-quorum.sh prints for Apache Kafka into testdata. Kafka runs on loopback with a dynamic quorum
# (KIP-853): three voters, a controller that does not vote yet, and a broker.
# Usage: record.sh JARS ROUTE. JARS is the directory with Kafka and its tools, which `make record-kafka` provides. ROUTE is
# broker or controller: the kind of node that the tool connects to.
set -euo pipefail
route=${2:?usage: record.sh JARS broker|controller}
libs=$(realpath "$1")
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'kill -KILL $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"' EXIT

jvm=(java -Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$libs/*")
port=${PORT:-29292}
voters=
for i in 1 2 3; do
	voters+="${voters:+,}10$i@127.0.0.1:$((port + i)):directory-of-node-10${i}A"
done

start() { # start NAME ID ROLE LISTENER FORMAT_FLAG
	cat >"$work/$1.properties" <<-END
		node.id=$2
		process.roles=$3
		listeners=$4
		log.dirs=$work/$1
		controller.listener.names=CONTROLLER
		controller.quorum.bootstrap.servers=127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2)),127.0.0.1:$((port + 3))
	END
	"${jvm[@]}" kafka.tools.StorageTool format -t c2tpZmYtY29tcGFyaXNvbg -c "$work/$1.properties" "$5" >/dev/null
	"${jvm[@]}" kafka.Kafka "$work/$1.properties" >"$work/$1.log" 2>&1 &
}

for i in 1 2 3; do
	start "c$i" "10$i" controller "CONTROLLER://127.0.0.1:$((port + i))" "--initial-controllers=$voters"
done
start c4 104 controller "CONTROLLER://127.0.0.1:$((port + 4))" --no-initial-controllers
start b1 1 broker "PLAINTEXT://127.0.0.1:$port" --no-initial-controllers
go test -tags invariants -count=1 -vet=off -v -run 'TestRecordQuorumTool$' . -args -kafka-tools "$libs" -record "$work" -record-via "$route" || {
	tail -n 20 "$work"/*.log
	exit 1
}
