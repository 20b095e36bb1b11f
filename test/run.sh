#!/usr/bin/env bash
# Runs the tests of one tier. The Makefile and .ci/run call it; docs/internals/testing.md explains the tiers.
#
#   test/run.sh test          tier 1: the packages with -short, without the suites of real clusters; and the smoke tests
#   test/run.sh computing     tier 2: the tests that only compute; those outside test/ under the race detector
#   test/run.sh race          tier 2: the other packages outside test/, under the race detector
#   test/run.sh clusters      tier 2: the other suites of test/, which start processes
#   test/run.sh long [NAME]   tier 3: one long suite, or their list
#   test/run.sh bench [NAME]  one benchmark, or their list
#
# Settings come from the environment, which is where make puts the variables of its command line.
set -euo pipefail
cd "$(dirname "$0")/.."

# The smoke tests start real processes. Together with test/compat/conformance, they are the end of tier 1.
smoke_tests=(
	TestOperatorsWalk
	TestKcatListsThreeBrokers
	TestEveryClientReadsBackTenThousandKeyedMessagesInOrder
	TestAKilledBrokerLosesItsLeaderships
	TestCommittedOffsetsOutliveTheirCoordinator
	TestAClusterWhoseProcessesAreAllKilledAtOnceContinuesWithTheSameTopicsAndRecords
	TestAdminAnswersEqualKafkas
	TestEveryRightHasTheSameEffectAsInKafka
)
smoke_packages=(./cmd/skiff ./test/compat/conformance ./test/e2e)
smoke="^($(IFS='|' && echo "${smoke_tests[*]}"))\$"

# The long suites and the benchmarks. The text after ## is the description in their list.
suite() {
	case $1 in
	long/torture) ## inject faults for DURATION=900 seconds, and check every acknowledged record (SEED, SECURE=1, DURABLE=1, OUT=report.md)
		local seconds=${DURATION:-900}
		verbose $((seconds / 50 + 30))m TestNothingAcknowledgedIsLostUnderTorture ./test/faults/torture -seconds "$seconds" \
			-secure="${SECURE:-0}" -durable="${DURABLE:-0}" -seed "${SEED:-0}" -out "$(report_file)"
		;;
	long/transactions) ## inject faults and late requests for DURATION=900 seconds, and check every transaction (SEED, DURABLE=1, OUT=report.md)
		local seconds=${DURATION:-900}
		verbose $((seconds / 50 + 30))m TestTransactionsHaveNoAnomalyUnderTorture ./test/faults/torture -seconds "$seconds" \
			-durable="${DURABLE:-0}" -seed "${SEED:-0}" -out "$(report_file)"
		;;
	long/txn-seeds) ## check transactions in virtual time, under SEEDS=100 random orders of faults that include a restore (SEED)
		verbose $((${SEEDS:=100} + 10))m TestTransactionsHaveNoAnomalyInVirtualTime ./test/faults/transactions -seeds "$SEEDS" -seed "${SEED:-1}"
		;;
	long/torn-kafka) ## check that the checker of transactions finds KAFKA-17754 on Apache Kafka (needs java 17 and mvn, or JARS=directory)
		[[ -n ${JARS:-} ]] || mvn -q -B -f test/compat/kafka/pom.xml dependency:copy-dependencies -DoutputDirectory="${JARS:=$PWD/bin/kafka-jars}"
		verbose 20m TestCheckerFindsTheTornTransactionOfApacheKafka ./test/faults/transactions -kafka "$JARS"
		;;
	long/power-cuts) ## cut the power of brokers on ext4 and XFS, and keep the only complete copy away for five minutes (needs root)
		verbose 20m 'PowerCut|LostPower|OnlyCompleteLog|ABrokerThatNeverReturns' ./test/faults/torture -absence 310s
		;;
	long/blackouts) ## cut the power of all brokers CUTS=100 times on ext4 and on XFS, under transactions, compaction and moves (needs root)
		verbose $((${CUTS:=100} + 10))m TestDurableTopicsSurviveManyBlackouts ./test/faults/torture -blackouts "$CUTS" -seed "${SEED:-0}"
		;;
	long/bit-flips) ## flip a random bit in a file of one broker and kill all brokers, in SEEDS=100 clusters
		verbose $((${SEEDS:=100} + 10))m TestAFlippedBitInAnyFileLosesNothing ./test/e2e -test.parallel 4 -flip-seeds "$SEEDS"
		;;
	long/txn-blackouts) ## cut the power of all brokers CUTS=50 times, and check every transaction in topics without flush settings (needs root)
		verbose $((${CUTS:=50} + 10))m TestTransactionsSurviveBlackoutsWithoutFlushSettings ./test/faults/torture -blackouts "$CUTS" -seed "${SEED:-0}"
		;;
	long/journal) ## crash SEEDS=100 random stories of a journal at every write, and fail each write
		verbose $((${SEEDS:=100} + 10))m 'JournalSurvives' ./brokerd/partlog -journal-seeds "$SEEDS"
		;;
	long/apply) ## export, apply and undo SEEDS=100 random clusters, and compare their exports
		verbose $((${SEEDS:=100} + 10))m TestRandomClustersSurviveExportApplyAndUndo ./cmd/app/cli -apply-seeds "$SEEDS"
		;;
	long/outages) ## hold each kind of outage for 40 s under load, and check that doctor, explain and the console name it alike (needs root; RUN=disk)
		verbose 20m TestDoctorNamesWhatMakesAClientFail ./test/faults/torture -hold 40s -outages "${RUN:-.}"
		;;
	long/one-fault) ## give one broker of three each kind of fault, and time until applications work again (needs root; RUN=disk)
		verbose 30m TestApplicationsWorkDuringAnyOneFault ./test/faults/torture -timed -faults "${RUN:-.}"
		;;
	long/mistakes) ## make MISTAKES=200 random operator mistakes on a real cluster, and check each recovery (SEED)
		verbose $((${MISTAKES:=200} + 10))m TestClusterRecoversFromOperatorMistakes ./test/faults/torture -mistakes "$MISTAKES" -seed "${SEED:-0}"
		;;
	long/matrix) ## kill processes at every write, sync, rename and removal of a file, and check the recovery (RUN)
		SKIFF_TEST_POWERCUT=all verbose 120m "${RUN:-.}" ./test/faults/crash
		;;
	long/moves) ## restart every node and reassign 100 partitions under load, and check the history (OUT=report.md)
		verbose 60m "${RUN:-.}" ./test/e2e/moves -full -out "$(report_file)"
		;;
	long/balance) ## add, kill, fill, restart and remove brokers under load with balance.mode=auto (needs root; RUN)
		verbose 20m "${RUN:-^TestBalancer}" ./test/e2e/moves -balance
		;;
	long/models) ## run the packages with model tests on CHECKS=1000 new random cases each (SEED repeats a failure; RUN)
		SHUFFLE=on RAPID_SEED=${SEED:-0} RAPID_CHECKS=${CHECKS:-1000} TIMEOUT=60m report go_test_in_memory -run "${RUN:-.}" \
			$(go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | awk '/pgregory.net\/rapid/ {print $1}')
		;;
	long/hour) ## simulate an hour of five quorum nodes and ten brokers
		verbose 60m TestAnHourOfALargeCluster ./test/sim -sim.hour
		;;
	long/fuzz) ## run each fuzz target on new inputs for FUZZTIME=20s (PKG, RUN)
		test/fuzz.sh "${FUZZTIME:-20s}" "${RUN:-}" "${PKG:-}"
		;;
	long/mutants) ## disable one safety check at a time, and check that a test fails (ARGS="-suite guard")
		go run ./test/faults/mutants "${args[@]:1}"
		;;
	long/membership) ## explore the model of voter changes with three requests, and change real voters under 50 fault seeds
		verbose 60m TestEveryReachableStateIsSafeAndRecoverable ./quorum/membership -requests 3
		verbose 60m TestMembersChangeUnderFaults ./quorum -membership-seeds 50
		;;
	long/aborts) ## read 3,000 random logs with transactions as a read_committed consumer, and crash 300 of them at every write
		verbose 60m 'ASimpleFilter|SurvivesACrashAtEveryWrite' ./brokerd/partlog -txn-seeds 3000
		;;
	long/upgrades) ## upgrade a cluster to the next level node by node, in all 20 orders (UPGRADES=60 also moves the controller; SEED)
		verbose $((${UPGRADES:=20} * 2 + 10))m TestRollingUpgrade ./test/e2e/operations -test.parallel 4 \
			-upgrade-restore -upgrades "$UPGRADES" -upgrade-seed "${SEED:-0}"
		;;
	long/recoveries) ## destroy two of three quorum disks in 20 random runs, and check each recovery report
		verbose 20m TestTwoOfThreeDisksAreDestroyed ./test/e2e/operations -test.parallel 4 -recoveries 20
		;;
	long/balancing) ## balance STARTS=1000 random clusters in virtual time, and compare the copied bytes with a lower bound (SEED)
		verbose 60m TestBalancerEndsSafelyAndCopiesLittle ./test/sim/balancing -starts "${STARTS:-1000}" -first "${SEED:-0}"
		;;
	long/autojoin) ## wipe a quorum disk in 50 random runs, and check that the node votes again by itself
		verbose 20m TestWipedNodeVotesAgainByItself ./quorum -join-seeds 50
		verbose 20m TestWipedControllerJoinsByItselfOverTLS ./test/e2e/operations -test.count 3 -join-limit 30s
		;;
	long/sessions) ## check that no broker is fenced by TURN=10m of full load, or by starts with SIZES=50000 partitions (needs Linux)
		SYSTEMS=skiff LOADS=${LOADS:-produce-16k} ROUNDS=1 TURN=${TURN:-10m} compare_brokers brokers
		SIZES=${SIZES:-50000} MEASURE=failover,restart RECORDS=1 OUT= suite bench/growth
		;;
	long/race) ## run the suites of test/ under the race detector (needs a C compiler)
		build_skiff
		PKG=./test/... report with_race -p 1 -timeout 60m
		;;
	long/clients) ## run the Python and Java clients and Kafka's tools, as CI does (needs pip, java 17, mvn and prometheus)
		SKIFF_TEST_CLIENTS=$(make --no-print-directory clients)
		export SKIFF_TEST_CLIENTS
		verbose 20m TestPythonAndJavaClients ./test/e2e/security
		verbose 20m 'TestOperationsPage/kafka|TestQuorumTool' ./test/e2e/operations
		verbose 20m TestPrometheusScrapesACluster ./test/deploy/monitoring
		;;
	long/kafka) ## run Apache Kafka's own integration tests (needs a JDK and mvn; RUN=Class or Class#method, ARGS=-help)
		build_skiff
		go run ./test/compat/kafka -skiff "$SKIFF_BIN" -tools "${TOOLS:-bin/tools}" -run "${RUN:-}" "${args[@]:1}"
		[[ -n ${RUN:-}${ARGS:-} ]] || suite long/kafka-export
		;;
	long/kafka-export) ## apply an export of Apache Kafka to Skiff; the suite kafka includes it (needs java 17 and mvn, or JARS=directory)
		[[ -n ${JARS:-} ]] || mvn -q -B -f test/compat/kafka/pom.xml dependency:copy-dependencies -DoutputDirectory="${JARS:=$PWD/bin/kafka-jars}"
		verbose 10m TestExportOfApacheKafkaAppliesToSkiff ./test/e2e/security -kafka "$JARS"
		;;
	long/programs) ## run Kafka Streams, Flink, franz-go's tests and six client libraries with transactions (RUN; needs pip, npm, a JDK and mvn)
		SKIFF_TEST_CLIENTS=$(make --no-print-directory clients)
		export SKIFF_TEST_CLIENTS
		verbose 60m "${RUN:-.}" ./test/compat/programs -slow
		;;
	long/mirror) ## mirror Apache Kafka with KRaft and with ZooKeeper, and move applications under load (RUN; needs pip, kcat, a JDK and mvn)
		SKIFF_TEST_CLIENTS=$(make --no-print-directory clients)
		export SKIFF_TEST_CLIENTS
		mirror_jars kraft zookeeper
		verbose 60m "${RUN:-.}" ./test/compat/mirror -jars "$JARS"
		;;
	long/mirror-bench) ## compare a mirror with MirrorMaker 2, on MB=4000 of records and in rounds of TURN=10s (needs Linux, java 17 and mvn)
		mirror_jars kraft mirrormaker
		TAGS= verbose 60m TestBenchmarkBesideMirrorMaker ./test/compat/mirror -jars "$JARS" -mb "${MB:-4000}" -turn "${TURN:-10s}"
		;;
	long/registry) ## write and read Avro with the schema registry Karapace (needs pip and KARAPACE=docker, podman, or a Python that has it)
		verbose 20m TestTheExampleOfTheSchemaRegistryPage ./test/compat/programs -karapace "${KARAPACE:-docker}"
		;;
	long/screenshots) ## replace the screenshots in docs/images, and write one of every page of the console into bin/screenshots (needs chromium)
		mkdir -p bin/screenshots
		SKIFF_CI=1 verbose 20m . ./test/e2e/console -images "$PWD/docs/images" -screenshots "$PWD/bin/screenshots"
		;;
	long/testssl) ## scan every port of the production setup (needs testssl.sh)
		verbose 20m TestProductionSetup ./test/e2e/security -testssl "$(command -v testssl.sh || echo testssl)"
		;;
	long/image) ## test the container image (needs root, podman, docker-compose 2, kcat, a JDK, mvn and port 9092)
		make --no-print-directory image
		go test -C packaging -count=1 -v -timeout 20m -run "${RUN:-.}" -skip '^TestRelease' ./test
		;;
	long/kubernetes) ## install, update, damage and scale the Helm chart on a real kubelet, under load (needs root; see docs/internals/testing.md; RUN)
		[[ -n ${IMAGE:-} ]] || make --no-print-directory image
		mkdir -p bin
		go test -c -tags "$TAGS" -o bin/kubernetes.test ./test/deploy/kubernetes
		test/deploy/kubernetes/cluster.sh "${IMAGE:-dist/skiff-image.tar}" \
			env -C test/deploy/kubernetes ../../../bin/kubernetes.test -test.v -test.timeout 60m -test.run "${RUN:-.}"
		;;
	long/release) ## install the packages under systemd, and compare two builds (needs root, podman, debootstrap and kcat)
		make --no-print-directory release
		go test -C packaging -count=1 -v -timeout 20m -run '^TestRelease' ./test
		;;
	bench/go) ## run the Go benchmarks into bin/bench.new, and compare them with bin/bench.old if it exists (PKG, RUN)
		mkdir -p bin
		go test -run '^$' -bench "${RUN:-.}" -benchmem -count 10 -timeout 60m ${PKG:-./...} | tee bin/bench.new
		[[ ! -e bin/bench.old ]] || go run "golang.org/x/perf/cmd/benchstat@$BENCHSTAT_VERSION" bin/bench.old bin/bench.new
		;;
	bench/brokers) ## compare produce, consume and latency with Apache Kafka and the bare copies (DURABLE=1, LOADS, TURN=10s, OUT, PAGE=1, ARGS=-help; needs java and mvn)
		if [[ ${DURABLE:-0} == 1 ]]; then compare_brokers durable; else compare_brokers brokers; fi
		;;
	bench/failures) ## compare how long a killed or frozen broker or controller stops clients, beside Apache Kafka (LOADS, ROUNDS=3, OUT, PAGE=1; needs java and mvn)
		compare_brokers failures
		;;
	bench/growth) ## measure what 1,000 to 50,000 partitions cost a broker (SIZES=1000,10000, MEASURE=topic, RECORDS=0, SKIFF_BIN, OUT=page.md; needs Linux)
		TAGS= verbose 120m TestGrowth ./test/bench/growth -sizes "${SIZES:-1000,10000,50000}" -measure "${MEASURE:-}" \
			-records "${RECORDS:-0,1}" -page "$(report_file)"
		;;
	bench/fleet) ## start 1,000 simulated brokers together and 5 ms apart, and time until all are unfenced (SKIFF_BIN; needs Linux)
		go test -run '^$' -bench Start -benchtime 1x -count 3 ./test/bench/fleet
		;;
	bench/transactions) ## compare small transactions with Apache Kafka (the variables of brokers; needs java and mvn)
		compare_brokers transactions
		;;
	bench/moves) ## compare the latency of a producer with and without moves (ARGS="-copy-rate BYTES")
		TAGS= verbose 20m TestProduceLatencyDuringMoves ./test/e2e/moves -latency
		;;
	bench/metadata) ## run Kafka's own metadata code and Skiff's side by side (ROUNDS=3; needs a JDK and mvn)
		test/bench/metadata-vs-kafka.sh "${ROUNDS:-3}"
		;;
	bench/scale) ## measure the metadata image and the snapshots of a million partitions
		TAGS= verbose 20m '^TestScale$' ./fsm -scale
		SKIFF_TEST_SCALE=1 TAGS= verbose 20m TestLargeSnapshotsAreQuickAndSmall ./test/e2e
		;;
	bench/replace) ## measure `skiff quorum replace` with a million partitions
		SKIFF_TEST_SCALE=1 TAGS= verbose 20m TestReplacingANodeOfALargeQuorumIsQuick ./test/e2e
		;;
	bench/recover) ## measure `skiff quorum recover` with a million partitions
		SKIFF_TEST_SCALE=1 TAGS= verbose 20m TestLargeQuorumIsRecovered ./test/e2e
		;;
	bench/pipe) ## compare `skiff topic produce` and `consume` with kcat (needs kcat)
		go test -run '^$' -bench PipeAgainstKcat -benchtime 5x ./test/e2e
		;;
	bench/console) ## measure `skiff console` with 10,000 partitions and 100,000 changes (needs Linux and 20,000 open files)
		TMPDIR=/dev/shm SKIFF_TEST_SCALE=1 TAGS= verbose 20m TestConsoleOfALargeClusterIsQuickAndCheap ./test/e2e
		;;
	bench/tls) ## compare the CPU time of the servers for each GB, with and without TLS
		go test -run '^$' -bench TLSOverhead -benchtime 5x ./test/e2e/security
		;;
	long/ | bench/) list "${1%/}" ;;
	*)
		echo "there is no suite \"${1#*/}\"" >&2
		list "${1%%/*}" >&2
		return 2
		;;
	esac
}

list() {
	echo "make $1 SUITE=NAME, where NAME is one of:"
	sed -nE "s|^[[:space:]]*$1/([a-z-]+)\) ## |\1 |p" test/run.sh | while read -r name text; do printf '  %-12s %s\n' "$name" "$text"; done
}

# The tag "invariants" turns on run-time checks. Releases and benchmarks never have it.
: "${TAGS=invariants}"
# args[0] is a placeholder, because the bash of macOS cannot expand an empty array under `set -u`.
read -ra args <<<"ARGS ${ARGS:-}"
# With these settings, the tests share compiled packages with `make build`. Only the race detector needs cgo. Only
# debuggers need DWARF, and compiling is faster without it.
GOFLAGS="$(go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false"
export CGO_ENABLED=0 GOFLAGS
# The race detector waits for a second at the end of every process, and some tests start many.
export GORACE=atexit_sleep_ms=100
# The model tests draw the same cases in every run, so that a change cannot fail by chance. 0 draws new ones.
export RAPID_SEED=${RAPID_SEED:-1}

# verbose TIMEOUT TESTS PACKAGE [FLAG...] runs tests and shows their log.
verbose() { go test -tags "$TAGS" -count=1 -v -timeout "$1" -run "$2" "$3" -args "${@:4}" "${args[@]:1}"; }

# compare_brokers SUITE runs test/bench/load. "Brokers" in test/bench/RESULTS.md lists the variables.
compare_brokers() {
	local systems=${SYSTEMS:-skiff,kafka,limit} jars=${KAFKA_LIBS:-}
	go build -o bin/bench/ ./cmd/skiff ./test/bench/load
	if [[ $systems == *kafka* && -z $jars ]]; then
		jars=$PWD/bin/bench/kafka
		rm -rf "$jars"
		mvn -q -B -f test/bench/load/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$jars"
	fi
	local out=${OUT:-bin/bench/$1-$(date +%Y%m%d-%H%M%S).jsonl}
	echo "the results go to $out; OUT=$out continues this run"
	test/bench/cubic.sh bin/bench/load -suite "$1" -skiff bin/bench/skiff -before "${BEFORE:-}" -systems "$systems" -kafka "$jars" -loads "${LOADS:-}" \
		-out "$out" -page="${PAGE:-0}" ${ROUNDS:+-rounds "$ROUNDS"} ${TURN:+-turn "$TURN"} ${WARM:+-warm "$WARM"} "${args[@]:1}"
}

# mirror_jars NAME... downloads the jars of test/compat/mirror/testdata/NAME into $JARS/NAME, unless JARS is set.
mirror_jars() {
	[[ -z ${JARS:-} ]] || return 0
	JARS=$PWD/bin/mirror-jars
	for name; do
		rm -rf "${JARS:?}/$name"
		mvn -q -B -f "test/compat/mirror/testdata/$name/pom.xml" dependency:copy-dependencies -DoutputDirectory="$JARS/$name"
	done
}

# report_file prints the absolute path of OUT, because a test runs in the directory of its package.
report_file() { [[ ${OUT:-/} == /* ]] && echo "${OUT:-}" || echo "$PWD/$OUT"; }

# go_test runs tests for report, in a shuffled but fixed order. `make lint` runs vet.
go_test() { go test -json -vet=off -tags "$TAGS" -shuffle="${SHUFFLE:-1}" -timeout "${TIMEOUT:-20m}" "$@"; }

# report FUNCTION [ARG...] prints a line for each package that FUNCTION tests, then the failures and the count.
report() { gotestsum --format pkgname --format-icons text --format-hide-empty-pkg --hide-summary skipped --raw-command -- test/run.sh --call "$@"; }

# go_test_in_memory keeps the files of the tests in memory if 4 GiB are free there. A test inside one process cannot
# observe an fsync, but it would wait for thousands. Tests of real processes use the disk.
go_test_in_memory() (
	if [[ -w /dev/shm ]] && (($(df -Pk /dev/shm | awk 'NR == 2 {print $4}') > 4 << 20)); then
		dir=$(mktemp -d /dev/shm/skiff.XXXX)
		trap 'rm -rf "$dir"' EXIT
		set -- -exec "env TMPDIR=$dir" "$@"
	fi
	go_test "$@"
)

# build_skiff builds the binary that all tests of real processes share.
build_skiff() {
	[[ -z ${SKIFF_BIN:-} ]] || return 0
	export SKIFF_BIN=$PWD/bin/skiff-test
	go build -tags "$TAGS" -o "$SKIFF_BIN" ./cmd/skiff
}

# Nearly all tests of these suites start processes, which -short forbids. Tier 1 leaves the suites to tier 2, because
# linking them would take a tenth of its time.
cluster_suites=(./test/{bench,compat,deploy,e2e}/... ./test/faults/{crash,torture} ./test/harness)

# The smoke tests mostly wait, so they run beside the short tests. Their results follow at the end.
tier1() {
	local status=0 results
	results=$(mktemp)
	go_test -p 1 -run "$smoke" "${smoke_packages[@]}" >"$results" &
	# Under -short, package rapid divides the 100 cases of a model test by 5 and their 30 steps by 2. That misses faults.
	# The linker and these tests spend much of their time in the garbage collector. Real nodes keep their own setting.
	# One more package than processors runs at a time, because some tests wait.
	GOGC=400 RAPID_CHECKS=500 RAPID_STEPS=60 go_test_in_memory -short -skip "$smoke" \
		-p $(($(getconf _NPROCESSORS_ONLN) + 1)) $(except ./... "${cluster_suites[@]}") || status=1
	wait $! || status=1
	cat "$results" && rm "$results"
	return "$status"
}

# with_race ARG... tests the packages in PKG under the race detector. That can crash when two threads fire timers of one
# synctest bubble (Go 1.26; golang/go#78156), so those packages get one processor. Tier 1 runs them on all processors.
with_race() {
	local status=0 imports bubbles others
	imports=$(go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' $PKG)
	bubbles=$(awk '/testing\/synctest/ {print $1}' <<<"$imports")
	others=$(awk '!/testing\/synctest/ {print $1}' <<<"$imports")
	export CGO_ENABLED=1
	[[ -z $bubbles ]] || go_test_in_memory -race -cpu 1 "$@" $bubbles || status=1
	[[ -z $others ]] || go_test -race "$@" $others || status=1
	return "$status"
}

# selected [ARG...] runs what PKG, RUN and RACE select. A test that RUN names runs even if -short would skip it.
selected() {
	export PKG=${PKG:-./...}
	if [[ -n ${RUN:-} ]]; then set -- -run "$RUN" -p 1 "$@"; else set -- -short "$@"; fi
	if [[ ${RACE:-0} == 1 ]]; then with_race "$@"; else go_test "$@" $PKG; fi
}

# These packages only compute, and no test of theirs has a real timeout. So CI can run them at the lowest priority.
computing_suites=(./test/sim ./test/sim/balancing ./test/harness/records ./test/faults/transactions ./test/rules)
computing_packages=(./brokerd/brokerdtest ./brokerd/recordbatch ./fsm ./quorum/active ./quorum/controller ./quorum/planner)

computing() {
	local status=0
	go_test "${computing_suites[@]}" || status=1
	PKG=${computing_packages[*]} with_race || status=1
	return "$status"
}

# except PATTERN PATTERN... lists the packages of the first pattern that are in no other.
except() { go list "$1" | grep -vxF "$(go list "${@:2}")"; }

case ${1:-} in
--call) "${@:2}" ;;
test)
	if [[ -n ${PKG:-}${RUN:-} || ${RACE:-0} == 1 ]]; then
		report selected
		exit
	fi
	build_skiff
	export GOTESTSUM_JSONFILE=${GOTESTSUM_JSONFILE:-bin/test.json}
	status=0
	report tier1 || status=$?
	go run ./test/harness/skipped "${cluster_suites[@]}" <"$GOTESTSUM_JSONFILE"
	exit "$status"
	;;
stress) SHUFFLE=on report selected -failfast -count "${COUNT:-100}" ;;
computing) report computing ;;
race) PKG=$(except ./... ./test/... "${computing_packages[@]}") report with_race ;;
clusters)
	build_skiff
	report go_test -p 1 -skip "$smoke" $(except ./test/... "${computing_suites[@]}")
	;;
long | bench) suite "$1/${2:-}" ;;
*)
	sed -n 's/^#   //p' test/run.sh >&2
	exit 2
	;;
esac
