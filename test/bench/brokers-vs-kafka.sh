#!/usr/bin/env bash
# Compares Skiff's brokers with Apache Kafka's: produce, consume, latency and 1,000 partitions, on three brokers with three
# replicas. Usage: brokers-vs-kafka.sh [ROUNDS]. Each round starts both clusters on empty disks, one after the other, and
# the order alternates. It prints every run, then the medians and their ratios.
#
# Needs Linux, Go, Maven, Java 17 or later, 6 GB of memory and 15 GB of disk. A round takes about twelve minutes.
#
#   DURABLE=1        compare Skiff with flush.messages=1 to Kafka without it. As root, each broker gets its own XFS
#   TRANSACTIONS=1   compare small transactions with and without a flush of __transaction_state; WARM_SECONDS is 360
#   CHART=1          replace the chart of docs/operate/performance.md, and the results that it is drawn from
#   SHORT=1          shorter warm-up and runs: a round takes about half as long
#   WARM_SECONDS=90  load on Kafka before measuring, so that the JVM compiles its code; Skiff gets a third of it
#   RUN_SECONDS=5    maximum duration of one run
#   RUN_MB=600       maximum megabytes that one run produces
#   RUNS=3           runs of each workload in a round
#   KAFKA_LIBS=DIR   use these jars instead of downloading the version that the conformance tests use
#   BIN=DIR          use the skiff and load binaries in DIR instead of building them
#   PORT=29192       first of Kafka's four ports
set -euo pipefail
cd "$(dirname "$0")/../.."
rounds=${1:-2} port=${PORT:-29192}
# Each phase starts new clusters, because a load slows down the next one. Even idle, a topic of 1,000 partitions delays
# every fetch of Kafka's followers. And large batches leave the page cache full.
phases=('produce consume latency' partitions) table=compare
if [[ -n ${DURABLE:-} ]]; then phases=('batches-16k producers-48' batches-256k partitions-1k) table=compare-durable; fi
if [[ -n ${TRANSACTIONS:-} ]]; then phases=('transactions-32 transactions-1') table=compare-transactions WARM_SECONDS=${WARM_SECONDS:-360}; fi
if [[ -n ${SHORT:-} ]]; then : "${WARM_SECONDS:=45}" "${RUN_SECONDS:=3}" "${RUN_MB:=400}" "${RUNS:=2}"; fi
work=$(mktemp -d)
bin=${BIN:-$work/bin} libs=${KAFKA_LIBS:-$work/libs}
pids=() mounts=() target=() signal=TERM

stop_cluster() {
	if ((${#pids[@]})); then { kill "-$signal" "${pids[@]}" && wait "${pids[@]}"; } 2>/dev/null || true; fi
	if ((${#mounts[@]})); then umount "${mounts[@]}"; fi
	pids=() mounts=()
	rm -rf "$work/data"
}
trap 'stop_cluster; rm -rf "$work"' EXIT

fail() {
	echo "$1" >&2
	tail -n 20 "$work"/data/*.log >&2
	exit 1
}

# make_disks gives each directory its own file system, so that a broker's syncs do not wait for the others' data.
make_disks() { # make_disks DIRECTORY...
	[[ -n ${DURABLE:-} ]] || return 0
	mkdir -p "$@"
	if ((EUID != 0)) || ! command -v mkfs.xfs >/dev/null; then
		echo "the brokers share one file system; run as root, with mkfs.xfs, to give each its own" >&2
		return
	fi
	for dir; do
		truncate -s 64G "$dir.xfs"
		mkfs.xfs -q "$dir.xfs"
		mount -o loop "$dir.xfs" "$dir"
		mounts+=("$dir")
	done
}

# probe_disks prints the time of a small sync, and the rate at which all directories together take synced copies.
probe_disks() { # probe_disks DIRECTORY...
	local began synced writers=()
	began=$(date +%s%N)
	dd if=/dev/zero of="$1/probe" bs=1k count=500 oflag=dsync status=none
	synced=$(date +%s%N)
	for dir; do
		dd if=/dev/zero of="$dir/probe" bs=1M count=400 conv=fdatasync status=none &
		writers+=($!)
	done
	wait "${writers[@]}"
	echo "disks: a sync takes $(((synced - began) / 500000)) microseconds; $# copies at $((419 * 10 ** 9 / ($(date +%s%N) - synced))) MB/s each" |
		tee -a "$work/disks" >&2
	rm "${@/%//probe}"
}

start_skiff() {
	make_disks "$work"/data/skiff/b{1,2,3}
	[[ -z ${DURABLE:-} ]] || probe_disks "$work"/data/skiff/b{1,2,3}
	"$bin/skiff" up --port 0 --data "$work/data/skiff" --ready-file "$work/data/ready" >"$work/data/skiff.log" 2>&1 &
	pids=($!) signal=TERM target=(-data "$work/data/skiff")
	until [[ -s $work/data/ready ]]; do
		kill -0 "${pids[0]}" 2>/dev/null || fail "skiff up exited"
		sleep 0.2
	done
}

start_kafka_node() { # start_kafka_node ID ROLE LISTENER HEAP
	local config=$work/data/$1.properties
	cat >"$config" <<-END
		node.id=$1
		process.roles=$2
		listeners=$3://127.0.0.1:$((port + $1))
		controller.quorum.voters=0@127.0.0.1:$port
		controller.listener.names=CONTROLLER
		log.dirs=$work/data/$1
	END
	{
		java -cp "$libs/*" kafka.tools.StorageTool format -t c2tpZmYtYmVuY2gtMDAwMQ -c "$config"
		# The JVM settings of Kafka's start script.
		exec java "-Xms$4" "-Xmx$4" -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 \
			-cp "$libs/*" kafka.Kafka "$config"
	} >"$work/data/$1.log" 2>&1 &
	pids+=($!)
}

start_kafka() {
	signal=KILL # a broker whose controller has exited takes minutes to shut down
	make_disks "$work"/data/{1,2,3}
	start_kafka_node 0 controller CONTROLLER 512m
	for id in 1 2 3; do start_kafka_node "$id" broker PLAINTEXT 1g; done
	target=(-brokers "127.0.0.1:$((port + 1))" -pids "$(IFS=,; echo "${pids[*]}")")
}

load() { # load LABEL WARM_SECONDS ARGUMENT...
	"$bin/load" "${target[@]}" -label "$1" -warm "$2s" -seconds "${RUN_SECONDS:-5}" -mb "${RUN_MB:-600}" \
		-rounds "${RUNS:-3}" "${@:3}" | tee -a "$work/results" || fail "the workloads failed on $1"
}

measure() { # measure kafka|skiff PHASE
	local warm=${WARM_SECONDS:-90} label=$1 flags=() workloads
	[[ $1 == kafka ]] || warm=$((warm / 3))
	read -ra workloads <<<"$2"
	mkdir "$work/data"
	"start_$1"
	if [[ $1 == skiff && -n ${DURABLE:-} ]]; then label=durable flags=(-durable); fi
	if [[ $label == durable && $2 == batches-16k* ]]; then
		load skiff 0 producers-1 beside
		load durable 0 -durable producers-1 beside
		load skiff-100/s 0 -rate 100 beside
		load durable-100/s 0 -rate 100 -durable beside
	fi
	echo "$1: warming up for $2" >&2
	if [[ -n ${TRANSACTIONS:-} ]]; then
		# The JVM compiles by the number of calls, and only many clients reach enough. The runs show when the rate stops rising.
		flags=(-state-flush 9223372036854775807)
		[[ $1 == kafka ]] || warm=20
		load "$1-warming" 0 "${flags[@]}" -seconds 20 -rounds $((warm / 20)) transactions-32
		warm=5
	fi
	load "$label" "$warm" "${flags[@]}" "${workloads[@]}"
	[[ -z ${TRANSACTIONS:-} ]] || load "$label-flush" 5 -state-flush 1 "${workloads[@]}"
	stop_cluster
}

[[ -n ${BIN:-} ]] || go build -o "$bin/" ./cmd/skiff ./test/bench/load
[[ -n ${KAFKA_LIBS:-} ]] || mvn -q -B -f test/conformance/testdata/pom.xml dependency:copy-dependencies \
	-DincludeScope=runtime -DoutputDirectory="$libs"
echo "$(basename "$libs"/kafka_2.*[0-9].jar .jar), Skiff $(git describe --tags --always --dirty), $(nproc) cores," \
	"load average $(cut -d' ' -f1-3 /proc/loadavg)"
for ((round = 0; round < rounds; round++)); do
	order=(kafka skiff)
	if ((round % 2)); then order=(skiff kafka); fi
	for phase in "${phases[@]}"; do
		for product in "${order[@]}"; do measure "$product" "$phase"; done
	done
done
"$bin/load" "$table" <"$work/results"
[[ -z ${DURABLE:-} ]] || cat "$work/disks"
if [[ -n ${CHART:-} ]]; then
	"$bin/load" chart <"$work/results" >"$work/chart.svg"
	cp "$work/chart.svg" docs/images/brokers.svg
	cp "$work/results" test/bench/load/testdata/brokers.jsonl
fi
