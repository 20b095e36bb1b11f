# Run make without arguments to list the targets. Developers and .ci/run use the same targets.
# The flags are part of SHELL, because the make 3.81 of macOS ignores .SHELLFLAGS.
SHELL := /usr/bin/env bash -euo pipefail
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules --warn-undefined-variables

# Pinned tools. They stay out of go.mod: golangci-lint alone would add hundreds of lines to go.sum.
BUF_VERSION := v1.59.0
PROTOC_GEN_GO_VERSION := v1.36.10
PROTOC_GEN_GO_GRPC_VERSION := v1.5.1
GOLANGCI_VERSION := v2.12.2
GOVULNCHECK_VERSION := v1.11.0
GOTESTSUM_VERSION := v1.13.0
export BENCHSTAT_VERSION := v0.0.0-20260908200009-22c9c6c9d4da
export TOOLS ?= $(CURDIR)/bin/tools
export PATH := $(TOOLS):$(PATH)

# Most targets take variables, such as `make test PKG=./fsm`. test/run.sh reads more of them.
PKG ?=
RUN ?=
SUITE ?=
ARGS ?=
SEED ?= 0
SEEDS ?= 100
STEPS ?= 0
LEVEL ?=
export RELEASE ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {print substr($$0, 5)} /^[a-z-]+:.*## / {printf "  %-9s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# go build -v prints a line for each package. The loop counts these lines and passes all others on.
# The flags are those of test/run.sh, so that both share compiled packages. For a debugger, use `go build`.
define go_build
@echo 'building $(notdir $(1)); the first build takes a few minutes'
@export CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -gcflags=all=-dwarf=false"; total=$$(go list -deps $(1) | wc -l); count=0; \
go build -v -trimpath $(2) $(1) 2>&1 | while IFS= read -r line; do \
	if [[ $$line == *[[:space:]]* ]]; then echo "$$line" >&2; \
	elif ((++count % 20 == 0)); then echo "  compiled $$count of at most $$((total)) packages"; fi; \
done
endef

INTO_BIN = -ldflags '-X github.com/skiffmq/skiff/cmd/app/node/daemon.release=$(RELEASE)' -o bin/

##@ Run

.PHONY: build
build: ## build skiff, quorumd and brokerd into bin/, static
	$(call go_build,./cmd/skiff ./cmd/quorumd ./cmd/brokerd,$(INTO_BIN))

.PHONY: up
up: ## run three quorum nodes and three brokers on this machine until Ctrl-C (ARGS="--brokers 1")
	$(call go_build,./cmd/skiff,$(INTO_BIN))
	@exec bin/skiff up $(ARGS)

# packaging/go.mod pins nfpm and the other libraries of the release tool.
export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 946684800)
REPOSITORY ?= localhost/skiff
RELEASE_TOOL = CGO_ENABLED=0 go run -C packaging -trimpath ./release -version '$(RELEASE)' -time '$(SOURCE_DATE_EPOCH)' \
	-repository '$(REPOSITORY)'

.PHONY: image
image: ## build the container image for amd64 and arm64 into dist/skiff-image.tar
	$(RELEASE_TOOL) -image

.PHONY: release
release: ## build binaries, packages, the image, the chart, licences and checksums into dist/ (REPOSITORY of the image)
	rm -rf dist
	$(RELEASE_TOOL)

.PHONY: clean
clean: ## remove bin/ and dist/
	rm -rf bin dist

##@ Test

GOTESTSUM = $(TOOLS)/.gotestsum@$(GOTESTSUM_VERSION)

.PHONY: test
test: $(GOTESTSUM) ## run the short tests of all packages, then the smoke tests; a few minutes (PKG=./fsm RUN=TestX RACE=1)
ifeq ($(PKG)$(RUN),)
	$(call go_build,./cmd/skiff,-tags invariants -o bin/skiff-test)
endif
	@test/run.sh test

.PHONY: stress
stress: $(GOTESTSUM) ## run one test many times (PKG=./fsm RUN=TestX COUNT=100 RACE=1)
	@test/run.sh stress

.PHONY: rewrite
rewrite: ## update the expected output of script tests; read the diff (RUN)
	go test -run '$(RUN)' $$(grep -rlE --include='*_test.go' '"github.com/cockroachdb/datadriven"' . | xargs -n1 dirname | sort -u) -rewrite

.PHONY: sim
sim: ## simulate whole clusters in virtual time: fresh seeds (SEEDS=1000) or one (SEED=42 STEPS=20000)
	go run -tags invariants ./test/sim -seed '$(SEED)' -seeds '$(SEEDS)' -steps '$(STEPS)' $(ARGS)

.PHONY: verify
verify: ## inject faults into real nodes for a minute, then check every acknowledged record (SEED=42 SECURE=1 DURABLE=1)
	@DURATION=60 test/run.sh long torture

.PHONY: long
long: $(GOTESTSUM) ## run a long suite (SUITE=torture), or list the suites
	@test/run.sh long '$(SUITE)'

.PHONY: bench
bench: ## run a benchmark (SUITE=brokers), or list the benchmarks
	@test/run.sh bench '$(SUITE)'

##@ Check

.PHONY: lint
lint: tools ## run the linters, and check that the schema can still read existing logs and snapshots
	golangci-lint run ./...
	go vet -C packaging -trimpath ./...
	go test -C packaging -trimpath ./release
	buf lint
	buf breaking --against proto/baseline.binpb

.PHONY: generate
generate: tools ## generate Go from the schema and docs/reference from the code; format; tidy go.mod
	buf format -w
	buf generate --template proto/buf.gen.yaml
	CGO_ENABLED=0 go test -trimpath -tags invariants -run '^TestReferenceOf' ./cmd/app/node/config ./cmd/app/node/daemon ./cmd/app/cli ./test/deploy/monitoring ./test/deploy/helm -rewrite
	golangci-lint fmt ./...
	go mod tidy

.PHONY: ci
ci: ## run everything that a change must pass; about 30 minutes
	@.ci/run

# Rare chores. HACKING.md says when they are needed.

.PHONY: baseline
baseline: tools
	buf breaking --against proto/baseline.binpb
	buf build --as-file-descriptor-set -o proto/baseline.binpb

.PHONY: level-schema
level-schema: tools
	test -n '$(LEVEL)' -a ! -e fsm/leveltest/testdata/level$(LEVEL).binpb
	buf build --path proto/metadata --exclude-source-info --as-file-descriptor-set -o fsm/leveltest/testdata/level$(LEVEL).binpb

.PHONY: record-kafka
record-kafka: clients
	test/compat/conformance/record.sh
	test/compat/conformance/record-access.sh
	test/e2e/operations/record.sh '$(CLIENTS)/java' broker
	test/e2e/operations/record.sh '$(CLIENTS)/java' controller

# The directory is named after the pinned versions, so changing one reinstalls the clients.
CLIENT_PINS := test/e2e/security/testdata/clients
CLIENTS = $(TOOLS)/clients-$(shell { cat $(CLIENT_PINS)/pom.xml $(CLIENT_PINS)/requirements.txt $(CLIENT_PINS)/package-lock.json; python3 -V 2>&1; } | cksum | cut -d' ' -f1)

# clients installs the Python and Java clients, and prints their directory. It needs pip, java 17 and mvn.
# With npm, it also installs kafkajs.
.PHONY: clients
clients:
	@dir='$(CLIENTS)'; if [ ! -e "$$dir/installed" ]; then \
		python3 -m pip install -q --upgrade --no-deps --only-binary :all: --target "$$dir/python" -r $(CLIENT_PINS)/requirements.txt; \
		mvn -q -B -f $(CLIENT_PINS)/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$$dir/java"; \
		touch "$$dir/installed"; \
	fi >&2; if [ ! -e "$$dir/node/node_modules/kafkajs" ] && command -v npm >/dev/null; then \
		mkdir -p "$$dir/node" && cp $(CLIENT_PINS)/package*.json "$$dir/node"; \
		(cd "$$dir/node" && npm ci --loglevel error --ignore-scripts --no-audit --no-fund); \
	fi >&2; echo "$$dir"

# Each tool has a stamp file named after its version, so changing the version reinstalls the tool.
define tool
$(TOOLS)/.$(1)@$(3):
	@mkdir -p $(TOOLS)
	GOBIN=$(TOOLS) CGO_ENABLED=0 GOFLAGS='-buildvcs=false -trimpath -gcflags=all=-dwarf=false' go install $(2)@$(3)
	@rm -f $(TOOLS)/.$(1)@* && touch $$@
tools: $(TOOLS)/.$(1)@$(3)
endef

.PHONY: tools
$(eval $(call tool,buf,github.com/bufbuild/buf/cmd/buf,$(BUF_VERSION)))
$(eval $(call tool,protoc-gen-go,google.golang.org/protobuf/cmd/protoc-gen-go,$(PROTOC_GEN_GO_VERSION)))
$(eval $(call tool,protoc-gen-go-grpc,google.golang.org/grpc/cmd/protoc-gen-go-grpc,$(PROTOC_GEN_GO_GRPC_VERSION)))
$(eval $(call tool,golangci-lint,github.com/golangci/golangci-lint/v2/cmd/golangci-lint,$(GOLANGCI_VERSION)))
$(eval $(call tool,govulncheck,golang.org/x/vuln/cmd/govulncheck,$(GOVULNCHECK_VERSION)))
$(eval $(call tool,gotestsum,gotest.tools/gotestsum,$(GOTESTSUM_VERSION)))
