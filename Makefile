# Run make without arguments to list the targets. Developers and .ci/run use the same targets.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules --warn-undefined-variables

# Pinned tools. They stay out of go.mod: golangci-lint alone would add hundreds of lines to go.sum.
BUF_VERSION := v1.59.0
PROTOC_GEN_GO_VERSION := v1.36.10
PROTOC_GEN_GO_GRPC_VERSION := v1.5.1
GOLANGCI_VERSION := v2.12.2
GOVULNCHECK_VERSION := v1.11.0
BENCHSTAT_VERSION := v0.0.0-20260908200009-22c9c6c9d4da
TOOLS ?= $(CURDIR)/bin/tools
export PATH := $(TOOLS):$(PATH)

# PKG and RUN select the packages and the tests.
PKG ?= ./...
RUN ?= .
COUNT ?= 100
FUZZTIME ?= 20s
BENCH ?= .
ROUNDS ?= 3
TIMEOUT ?= 20m
ARGS ?=
# Build tags of tests and of the simulator. "invariants" turns on run-time checks; releases and benchmarks never have it.
TAGS ?= invariants
# Simulator settings: SEED repeats one run, SEEDS is the number of random runs, and STEPS limits each run.
SEED ?= 0
SEEDS ?= 100
STEPS ?= 0
RELEASE ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)

# The race detector needs cgo, which needs a C compiler.
HAVE_CC := $(shell [ "$$(go env CGO_ENABLED)" = 1 ] && command -v $$(go env CC) >/dev/null 2>&1 && echo yes)
RACE := $(if $(HAVE_CC),-race,)

# Packages that start real clusters run last and one at a time, because two clusters on a small machine slow each other down.
# The simulator runs in parallel with the other packages. It has one goroutine, so the race detector would only slow it down.
# Every part runs even if another one has failed.
PROCESS_TESTS := /(cmd/(skiff|localcluster)|test/(harness|conformance|crash|restore|moves|torture|e2e|operations|security))$$
SIMULATOR := /test/sim$$
# `make test` must stay under 15 minutes on two cores. So the longer suites have their own targets, and their own steps in CI.
FAULT_TESTS := ./test/sim ./test/crash ./test/mutants ./test/torture
# The race detector would check only this package's clients and checkers, because the nodes are separate processes. It
# makes the package three times slower.
TORTURE_TESTS := ./test/torture
OPERATIONS_TESTS := ./test/operations
SECURITY_TESTS := ./test/security
# The race detector's runtime waits for a second at the end of every process, and some tests start many.
export GORACE := atexit_sleep_ms=100
# The race detector can crash when two threads fire timers of one synctest bubble (Go 1.26; see golang/go#78156). So it
# checks these packages with one processor, and `make test-parallel` runs them again with all processors.
LIST_SYNCTEST = go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' $(PKG) | awk '/testing\/synctest/ {print $$1}'
define go_test
@packages=$$(go list $(PKG) $(if $(3),| grep -vxF "$$(go list $(3))")); status=0; simulator=; \
run() { go test -tags '$(TAGS)' -shuffle=on -timeout $(TIMEOUT) -run '$(RUN)' "$$@"; }; \
simulated=$$(grep -E '$(SIMULATOR)' <<<"$$packages" || true); \
processes=$$(grep -E '$(PROCESS_TESTS)' <<<"$$packages" || true); \
bubbles=$$($(LIST_SYNCTEST)); \
plain=$$(grep -vE '$(PROCESS_TESTS)|$(SIMULATOR)' <<<"$$packages" | grep -vxF "$$bubbles" || true); \
if [ -n "$$simulated" ]; then $(if $(2),,CGO_ENABLED=0) run $(2) $$simulated & simulator=$$!; fi; \
if [ -n "$$bubbles" ]; then run $(if $(1),$(1) -cpu 1) $$bubbles || status=1; fi; \
if [ -n "$$plain" ]; then run $(1) $$plain || status=1; fi; \
if [ -n "$$simulator" ]; then wait $$simulator || status=1; fi; \
if [ -n "$$processes" ]; then run $(1) -p 1 $$processes || status=1; fi; \
exit $$status
endef

.PHONY: help
help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/\1\t\2/' | while IFS=$$'\t' read -r name text; do printf '  %-20s %s\n' "$$name" "$$text"; done

# go build -v prints a line for each package. The loop counts these lines and passes all others on.
define go_build
@echo 'building $(notdir $(1)); the first build takes a few minutes'
@export CGO_ENABLED=0; total=$$(go list -deps $(1) | wc -l); count=0; \
go build -v -trimpath -ldflags '-X github.com/skiffmq/skiff/cmd/daemon.release=$(RELEASE)' -o bin/ $(1) 2>&1 | while IFS= read -r line; do \
	if [[ $$line == *[[:space:]]* ]]; then echo "$$line" >&2; \
	elif ((++count % 20 == 0)); then echo "  compiled $$count of at most $$((total)) packages"; fi; \
done
endef

.PHONY: build
build: ## build skiff, quorumd and brokerd into bin/, static
	$(call go_build,./cmd/skiff ./cmd/quorumd ./cmd/brokerd)

.PHONY: up
up: ## run three quorum nodes and three brokers on this machine until Ctrl-C (ARGS="--brokers 1")
	$(call go_build,./cmd/skiff)
	@exec bin/skiff up $(ARGS)

# packaging/go.mod pins nfpm and the other libraries of the release tool.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 946684800)
RELEASE_TOOL = CGO_ENABLED=0 go run -C packaging -trimpath ./release -version '$(RELEASE)' -time '$(SOURCE_DATE_EPOCH)'

.PHONY: image
image: ## build the container image for amd64 and arm64 into dist/skiff-image.tar
	$(RELEASE_TOOL) -image

.PHONY: release
release: ## build binaries, deb and rpm packages, the image, SBOMs and checksums into dist/
	rm -rf dist
	$(RELEASE_TOOL)

.PHONY: test-image
test-image: image ## test the image (needs root, podman, docker-compose, kcat, a JDK, mvn and port 9092)
	go test -C packaging -count=1 -v -timeout $(TIMEOUT) -run '$(RUN)' -skip '^TestRelease' ./test

.PHONY: test-release
test-release: release ## install the packages under systemd, and compare two builds (needs root, podman, debootstrap and kcat)
	RELEASE='$(RELEASE)' SOURCE_DATE_EPOCH='$(SOURCE_DATE_EPOCH)' go test -C packaging -count=1 -v -timeout $(TIMEOUT) -run '^TestRelease' ./test

.PHONY: test
test: ## run all tests except those of the next three targets, under the race detector where there is a C compiler (PKG, RUN narrow it)
	@[ -n "$(RACE)" ] || { echo 'test: no C compiler found, so the race detector is off'; [ -z "$${SKIFF_CI:-}" ]; }
	$(call go_test,$(RACE),,$(if $(filter file,$(origin PKG)),$(FAULT_TESTS) $(OPERATIONS_TESTS) $(SECURITY_TESTS)))

.PHONY: test-faults
test-faults: ## run the tests of the simulator, and short crash, mutation and torture runs
	@$(MAKE) --no-print-directory test PKG='$(filter-out $(TORTURE_TESTS),$(FAULT_TESTS))'
	@CGO_ENABLED=0 go test -tags '$(TAGS)' -shuffle=on -timeout $(TIMEOUT) -run '$(RUN)' $(TORTURE_TESTS)

.PHONY: test-operations
test-operations: ## replace, move, recover and upgrade the quorum nodes of real clusters
	@$(MAKE) --no-print-directory test PKG='$(OPERATIONS_TESTS)'

.PHONY: recoveries
recoveries: ## destroy two of three quorum disks in 20 random runs, and check each recovery report (about 3 minutes)
	go test -tags '$(TAGS)' -count=1 -v -timeout 20m -parallel 4 -run TestTwoOfThreeDisksAreDestroyed $(OPERATIONS_TESTS) -recoveries 20

.PHONY: test-security
test-security: ## test TLS, SASL, ACLs and quotas on real clusters
	@$(MAKE) --no-print-directory test PKG='$(SECURITY_TESTS)'

# The directory is named after the pinned versions, so changing one reinstalls the clients.
CLIENT_PINS := test/security/testdata/clients
CLIENTS = $(TOOLS)/clients-$(shell { cat $(CLIENT_PINS)/pom.xml $(CLIENT_PINS)/requirements.txt; python3 -V 2>&1; } | cksum | cut -d' ' -f1)

.PHONY: clients
clients:
	@dir='$(CLIENTS)'; if [ ! -e "$$dir/installed" ]; then \
		python3 -m pip install -q --upgrade --no-deps --only-binary :all: --target "$$dir/python" -r $(CLIENT_PINS)/requirements.txt; \
		mvn -q -B -f $(CLIENT_PINS)/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$$dir/java"; \
		touch "$$dir/installed"; \
	fi

.PHONY: test-clients
test-clients: clients ## run the Python clients and Kafka's Java tools over TLS and SASL (needs pip, java 17 and mvn)
	@SKIFF_TEST_CLIENTS='$(CLIENTS)' $(MAKE) --no-print-directory test PKG='$(SECURITY_TESTS)' RUN=TestPythonAndJavaClients

.PHONY: testssl
testssl: ## scan every port of the production setup with testssl.sh; a few minutes (needs testssl.sh)
	go test -tags '$(TAGS)' -count=1 -v -timeout $(TIMEOUT) -run TestProductionSetup $(SECURITY_TESTS) -args -testssl "$$(command -v testssl.sh || echo testssl)"

.PHONY: race
race: ## run every test under the race detector, or fail when there is no C compiler
	@[ -n "$(RACE)" ] || { echo 'race: no C compiler found' >&2; exit 1; }
	$(call go_test,-race,-race,)

.PHONY: test-parallel
test-parallel: ## run the packages that use synctest on all processors, without the race detector
	@go test -tags '$(TAGS)' -shuffle=on -timeout $(TIMEOUT) -run '$(RUN)' $$($(LIST_SYNCTEST))

.PHONY: stress
stress: ## run one test many times: make stress RUN=TestX PKG=./fsm COUNT=200
	go test -tags '$(TAGS)' $(RACE) $(if $(RACE),$$([ -z "$$($(LIST_SYNCTEST))" ] || echo -cpu 1)) -shuffle=on -failfast -timeout $(TIMEOUT) -count $(COUNT) -run '$(RUN)' $(PKG)

.PHONY: sim
sim: ## simulate whole clusters in virtual time: fresh seeds (SEEDS=1000) or one (SEED=42 STEPS=20000)
	go run -tags '$(TAGS)' ./test/sim -seed '$(SEED)' -seeds '$(SEEDS)' -steps '$(STEPS)' $(ARGS)

# Fault injection on a real cluster. SECONDS is the duration, OUT the report file, and SEED repeats an earlier run.
SECONDS ?= 900
OUT ?=
# SECURE=1 turns on TLS, SASL and ACLs, renews all certificates every 10 s and replaces the CA once.
SECURE ?= 0
# DURABLE=1 sets flush.messages=1, and also cuts the power of several brokers at once.
DURABLE ?= 0
TORTURE = go test -tags '$(TAGS)' -count=1 -v -timeout $$(($(1) * 7 / 6 + 1800))s -run TestNothingAcknowledgedIsLostUnderTorture ./test/torture -args -seconds '$(1)' -secure='$(SECURE)' -durable='$(DURABLE)' -seed '$(SEED)' -out '$(abspath $(OUT))' $(ARGS)

.PHONY: verify
verify: ## kill, pause and starve real nodes for a minute while records flow, then check every acknowledged one (SEED=42 SECURE=1 DURABLE=1)
	$(call TORTURE,60)

.PHONY: torture
torture: ## run `make verify` for SECONDS=900 (SEED=42 OUT=report.md), then `make outages` and `make power-cuts`
	$(call TORTURE,$(SECONDS))
	@$(MAKE) --no-print-directory outages power-cuts ARGS=

.PHONY: power-cuts
power-cuts: ## cut the power of brokers on ext4 and XFS, and keep the only complete copy away for over five minutes (needs root)
	go test -tags '$(TAGS)' -count=1 -v -timeout $(TIMEOUT) -run 'PowerCut|LostPower|OnlyCompleteLog' ./test/torture -args -absence 310s

.PHONY: outages
outages: ## hold each kind of outage for 40 s under load, and check that `skiff doctor` names it; about 6 minutes (needs root; RUN=disk narrows it)
	go test -tags '$(TAGS)' -count=1 -v -timeout $(TIMEOUT) -run TestDoctorNamesWhatMakesAClientFail ./test/torture -args -hold 40s -outages '$(RUN)' $(ARGS)

MISTAKES ?= 200

.PHONY: mistakes
mistakes: ## make random operator mistakes on a real cluster and check each recovery; about 10 minutes (MISTAKES=200 SEED=42)
	go test -tags '$(TAGS)' -count=1 -v -timeout $$(($(MISTAKES) + 10))m -run TestClusterRecoversFromOperatorMistakes ./test/torture -args -mistakes '$(MISTAKES)' -seed '$(SEED)' $(ARGS)

.PHONY: mutants
mutants: ## disable one safety check at a time and verify that a test fails (ARGS="-suite guard")
	go run ./test/mutants $(ARGS)

.PHONY: matrix
matrix: ## kill processes at every write, sync, rename and removal of a file, and check the recovery (RUN narrows it)
	SKIFF_TEST_POWERCUT=all go test -tags '$(TAGS)' -count=1 -v -timeout 120m -run '$(RUN)' ./test/crash

.PHONY: moves
moves: ## restart every node and reassign 100 partitions under load, and check the history (OUT=report.md)
	go test -tags '$(TAGS)' -count=1 -v -timeout 60m -run '$(RUN)' ./test/moves -args -full -out '$(abspath $(OUT))'

.PHONY: record-kafka
record-kafka: clients ## record the responses of Apache Kafka for the tests again (needs pip, java 17 and mvn)
	test/conformance/record.sh
	test/conformance/record-access.sh
	test/operations/record.sh '$(CLIENTS)/java' broker
	test/operations/record.sh '$(CLIENTS)/java' controller

.PHONY: membership
membership: ## explore the model of membership changes with three requests, and change real voters under 50 fault seeds
	go test -tags '$(TAGS)' -count=1 -v -timeout 60m -run TestEveryReachableState ./quorum/membership -args -requests 3
	go test -tags '$(TAGS)' -count=1 -timeout 60m -run TestMembersChangeUnderFaults ./quorum -args -membership-seeds 50

# 20 runs cover every interleaving of quorum nodes and brokers. 60 combine each with every position of the active controller.
UPGRADES ?= 20

.PHONY: upgrades
upgrades: ## upgrade a cluster of the previous level node by node, in all 20 interleavings (UPGRADES=60; SEED=42 is the first)
	go test -tags '$(TAGS)' -count=1 -v -parallel 4 -timeout $$(($(UPGRADES) * 2 + 10))m -run TestRollingUpgrade ./test/operations -args -upgrade-restore -upgrades '$(UPGRADES)' -upgrade-seed '$(SEED)'

.PHONY: streams
streams: build ## run a Kafka Streams word count and check that its repartition topic is purged (needs a JDK and mvn)
	test/conformance/streams/run.sh bin/skiff

.PHONY: autojoin
autojoin: ## wipe a quorum disk in 50 random runs, and check that the node votes again by itself
	go test -tags '$(TAGS)' -count=1 -v -run TestWipedNodeVotesAgainByItself ./quorum -args -join-seeds 50
	go test -tags '$(TAGS)' -count=3 -v -run TestWipedControllerJoinsByItself $(OPERATIONS_TESTS) -args -join-limit 30s

.PHONY: quorum-tool
quorum-tool: clients ## compare the output of kafka-metadata-quorum.sh with a recording of Kafka (needs pip, java 17 and mvn)
	go test -tags '$(TAGS)' $(RACE) -count=1 -run 'TestOperationsPage/kafka|TestQuorumTool' $(OPERATIONS_TESTS) -args -kafka-tools '$(CLIENTS)/java'

.PHONY: fuzz
fuzz: ## run each fuzz target in turn for FUZZTIME (PKG, RUN narrow it)
	@.ci/fuzz '$(FUZZTIME)' '$(RUN)' '$(PKG)'

.PHONY: rewrite
rewrite: ## update the expected output of script tests; read the diff
	go test -run '$(RUN)' $$(grep -rlE --include='*_test.go' '"github.com/cockroachdb/datadriven"' . | xargs -n1 dirname | sort -u) -rewrite

.PHONY: bench
bench: ## run the benchmarks into bin/bench.new (BENCH, PKG narrow them)
	@mkdir -p bin
	go test -run '^$$' -bench '$(BENCH)' -benchmem -count 10 -timeout 60m $(PKG) | tee bin/bench.new

.PHONY: bench-replace
bench-replace: ## measure `skiff quorum replace` with a million partitions
	SKIFF_TEST_SCALE=1 go test -count=1 -v -run TestReplacingANodeOfALargeQuorum ./test/e2e

.PHONY: bench-recover
bench-recover: ## measure `skiff quorum recover` with a million partitions
	SKIFF_TEST_SCALE=1 go test -count=1 -v -run TestLargeQuorumIsRecovered ./test/e2e

.PHONY: bench-diff
bench-diff: ## compare bin/bench.old with bin/bench.new
	go run golang.org/x/perf/cmd/benchstat@$(BENCHSTAT_VERSION) bin/bench.old bin/bench.new

.PHONY: bench-kafka
bench-kafka: ## run Kafka's own metadata code and ours side by side for ten minutes (ROUNDS=3; needs a JDK and mvn)
	test/bench/metadata-vs-kafka.sh $(ROUNDS)

.PHONY: bench-brokers
bench-brokers: ## compare produce, consume and latency with Apache Kafka, six minutes a round (ROUNDS=3, DURABLE=1, SHORT=1; needs java and mvn)
	test/bench/brokers-vs-kafka.sh $(ROUNDS)

.PHONY: bench-tls
bench-tls: ## compare the servers' CPU time per GB with and without TLS, about a minute
	go test -run '^$$' -bench TLSOverhead -benchtime 5x ./test/security

.PHONY: check
check: lint breaking race clean-tree ## run the checks of CI, except fuzzing

.PHONY: lint
lint: tools ## run golangci-lint and buf lint
	golangci-lint run ./...
	buf lint

.PHONY: vulncheck
vulncheck: tools ## look for known vulnerabilities in the code that is called (GOVULNDB=URL for a copy of the database)
	@.ci/vulncheck

.PHONY: fmt
fmt: tools ## format Go and protobuf
	golangci-lint fmt ./...
	buf format -w

.PHONY: proto
proto: tools ## lint the schema and generate Go from it
	buf lint
	buf generate --template proto/buf.gen.yaml

.PHONY: breaking
breaking: tools ## check that the schema can still read existing logs and snapshots
	buf breaking --against proto/baseline.binpb

.PHONY: baseline
baseline: tools ## save the current schema as the baseline for `make breaking`
	buf breaking --against proto/baseline.binpb
	buf build --as-file-descriptor-set -o proto/baseline.binpb

LEVEL ?=

.PHONY: level-schema
level-schema: tools ## save the metadata schema of a released level of skiff.version, before adding the next (LEVEL=3)
	test -n '$(LEVEL)' -a ! -e fsm/leveltest/testdata/level$(LEVEL).binpb
	buf build --path proto/metadata --exclude-source-info --as-file-descriptor-set -o fsm/leveltest/testdata/level$(LEVEL).binpb

.PHONY: tidy
tidy: ## go mod tidy
	go mod tidy

.PHONY: clean-tree
clean-tree: proto fmt tidy ## generate, format and tidy must change nothing
	git diff --exit-code

# Each tool has a stamp file named after its version, so changing the version reinstalls the tool.
define tool
$(TOOLS)/.$(1)@$(3):
	@mkdir -p $(TOOLS)
	GOBIN=$(TOOLS) CGO_ENABLED=0 GOFLAGS='-buildvcs=false -trimpath -gcflags=all=-dwarf=false' go install $(2)@$(3)
	@rm -f $(TOOLS)/.$(1)@* && touch $$@
tools: $(TOOLS)/.$(1)@$(3)
endef

.PHONY: tools
tools: ## install buf, the protoc plugins, golangci-lint and govulncheck at their pins into bin/tools
$(eval $(call tool,buf,github.com/bufbuild/buf/cmd/buf,$(BUF_VERSION)))
$(eval $(call tool,protoc-gen-go,google.golang.org/protobuf/cmd/protoc-gen-go,$(PROTOC_GEN_GO_VERSION)))
$(eval $(call tool,protoc-gen-go-grpc,google.golang.org/grpc/cmd/protoc-gen-go-grpc,$(PROTOC_GEN_GO_GRPC_VERSION)))
$(eval $(call tool,golangci-lint,github.com/golangci/golangci-lint/v2/cmd/golangci-lint,$(GOLANGCI_VERSION)))
$(eval $(call tool,govulncheck,golang.org/x/vuln/cmd/govulncheck,$(GOVULNCHECK_VERSION)))

.PHONY: clean
clean: ## remove bin/ and dist/
	rm -rf bin dist
