#!/usr/bin/env bash
# Compares Kafka's metadata code with Skiff's on a million partitions with three replicas. Kafka's code runs under JMH from
# its published jars, Skiff's as Go benchmarks. Each runs ROUNDS times (default 3) in the order A B B A, and every run is printed. It needs Go,
# mvn and a JDK of 17 or later, 6 GB of free memory and, with two free cores, about ten minutes. KAFKA_JVM_OPTS overrides the flags of
# the JVM.
set -euo pipefail
cd "$(dirname "$0")/../.."
rounds=${1:-3}
# The JVM flags that Kafka 4.1's documentation recommends, plus a pre-touched heap, because a page fault costs more than
# some of the measured operations.
jvm=${KAFKA_JVM_OPTS:--Xms4g -Xmx4g -XX:+AlwaysPreTouch -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:G1HeapRegionSize=16M}

for tool in go mvn java javac; do
	command -v "$tool" >/dev/null || { echo "$tool is not installed: this needs Go, Maven (mvn) and a JDK of 17 or later" >&2; exit 1; }
done
version=$(javac -version 2>&1 | grep -oE '[0-9]+' | head -n 1)
((version >= 17)) || { echo "found JDK $version, but 17 or later is required" >&2; exit 1; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mvn -q -B -f test/bench/kafka/pom.xml compile dependency:copy-dependencies -Dout="$work/kafka" -DincludeScope=runtime \
	-DoutputDirectory="$work/libs" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
go test -c -o "$work/fsm" ./fsm
go test -c -o "$work/controller" ./quorum/controller

kafka() { # kafka BENCHMARK ARG...: prints "ns N", "cpu N" and "heap N"
	java -cp "$work/kafka/classes:$work/libs/*" org.openjdk.jmh.Main "\\.$1\$" -prof org.apache.kafka.controller.Measured \
		-tu ns -f 1 -foe true -rf csv -rff "$work/csv" -jvmArgs "$jvm" "${@:2}" >"$work/log" 2>&1 || {
		cat "$work/log" >&2
		return 1
	}
	awk -F, 'NR > 1 {gsub(/"/, ""); what = "ns"; if (split($1, name, ":") == 2) what = name[2]; print what, $5}' "$work/csv"
}

skiff() { # skiff PACKAGE BENCHMARK BENCHTIME: same output as kafka(); uses quorumd's GOGC
	GOGC=${GOGC:-200} "$work/$1" -test.run '^$' -test.bench "^Benchmark$2\$" -test.benchtime "$3" >"$work/log" 2>&1 && grep -q 'ns/op' "$work/log" || {
		cat "$work/log" >&2
		return 1
	}
	awk '/ns\/op/ {for (i = 3; i < NF; i += 2) {
		if ($(i + 1) == "ns/op") print "ns", $i
		if ($(i + 1) == "cpu-ns/op") print "cpu", $i
		if ($(i + 1) == "cpu-us/op") print "cpu", $i * 1e3
		if ($(i + 1) == "cpu-ms/op") print "cpu", $i * 1e6
		if ($(i + 1) == "B/partition") print "heap", $i
	}}' "$work/log"
}

row() { # row FIGURE UNIT NANOSECONDS TEXT: all runs of one figure, and the ratios of the medians and of the rounds
	paste <(awk -v f="$1" '$1 == f {print $2}' "$work/a") <(awk -v f="$1" '$1 == f {print $2}' "$work/b") | awk -v unit="$2" -v per="$3" -v text="$4" '
		function median(v, n,   i, j, t) {
			for (i = 2; i <= n; i++) for (j = i; j > 1 && v[j - 1] > v[j]; j--) {t = v[j]; v[j] = v[j - 1]; v[j - 1] = t}
			return n % 2 ? v[(n + 1) / 2] : (v[n / 2] + v[n / 2 + 1]) / 2
		}
		function short(x) {return sprintf(x < 10 ? "%.2f" : x < 100 ? "%.1f" : "%.0f", x)}
		{
			a[NR] = $1; b[NR] = $2; ratio = $1 / $2
			as = as " " short($1 / per); bs = bs " " short($2 / per)
			if (NR == 1 || ratio < min) min = ratio
			if (NR == 1 || ratio > max) max = ratio
		}
		END {printf "  %-15s Kafka%s | Skiff%s %s | %.2f (%.2f to %.2f)\n", text, as, bs, unit, median(a, NR) / median(b, NR), min, max}'
}

compare() { # compare TEXT UNIT NANOSECONDS KAFKA-COMMAND SKIFF-COMMAND
	: >"$work/a"; : >"$work/b"
	for ((round = 0; round < rounds; round++)); do
		if ((round % 2 == 0)); then $4 >>"$work/a"; $5 >>"$work/b"; else $5 >>"$work/b"; $4 >>"$work/a"; fi
	done
	echo "$1"
	row cpu "$2" "$3" "processor time"
	row ns "$2" "$3" "wall time"
}

# Fast operations run for a fixed time, slow ones for a fixed number of iterations.
steady="-bm avgt -wi 4 -w 2 -i 2 -r 2"
echo "Kafka $(basename "$work"/libs/kafka-metadata-*.jar .jar | grep -oE '[0-9.]+$'), $(java -version 2>&1 | sed -n 2p), $jvm"
echo "Skiff $(git describe --tags --always --dirty), $(go version | cut -d' ' -f3); $(nproc) cores, load average $(cut -d' ' -f1-3 /proc/loadavg)"
echo "ratio of the medians (smallest and greatest of a round); 1 or more: Skiff is better"
compare "one ISR change becomes a new image" us 1e3 "kafka changeIsr $steady" "skiff fsm ApplyMillion/^topics=10000\$ 100000x"
row heap "B a partition" 1 "image heap"
compare "a broker is lost that leads 100,000 partitions and follows 200,000: the active controller" ms 1e6 "kafka loseBroker -bm ss -wi 1 -i 2" "skiff controller LoseBroker/^topics=10000\$ 3x"
echo "  Kafka's controller keeps$(awk '$1 == "heap" {printf " %.0f", $2}' "$work/a") B a partition for this, besides the image; Skiff's decides on the image"
compare "the same, if no partition named the directories of its replicas; Kafka's do since 3.7" ms 1e6 "kafka loseBroker -bm ss -wi 1 -i 2 -p directories=false" "skiff controller LoseBroker/^topics=10000\$ 3x"
compare "the same loss: every other node" ms 1e6 "kafka followLoss -bm ss -wi 5 -i 3" "skiff controller FollowLoss/^topics=10000\$ 3x"
compare "a snapshot is written" ms 1e6 "kafka writeSnapshot -bm ss -wi 5 -i 3" "skiff fsm SnapshotMillion/write 3x"
compare "a snapshot is read" ms 1e6 "kafka readSnapshot -bm ss -wi 3 -i 2" "skiff fsm SnapshotMillion/read 3x"
compare "a heartbeat that changes nothing" us 1e3 "kafka heartbeat $steady -p topics=10 -p partitions=1000" "skiff controller SteadyHeartbeat 1s"
echo "load average $(cut -d' ' -f1-3 /proc/loadavg)"
