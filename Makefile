# barnabas: what a developer does, one word each. `make` prints this list.

GO      ?= go
BIN     := bin/barnabas
TOOLS   := $(or $(BARNABAS_TOOLS),$(CURDIR)/.tools)
VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
FUZZ    ?= 20s
export BARNABAS_TOOLS := $(TOOLS)

# CI runs every Go test with the race detector, but the simulator's.
RACE := $(if $(filter true,$(CI)),-race)
# And with the same seeds each time: property tests by this, others by testtool.Seed.
ifeq ($(CI),true)
export RAPID_SEED ?= 1
endif
# Everything but the tests of whole clusters, which follow it.
UNIT = $(shell $(GO) list ./... | grep -v /integration)
# A history has one thread, and the race detector would make it ten times slower.
SIMULATOR := ./integration/simulate
CLUSTERS = $(shell $(GO) list ./integration/... | grep -v /simulate)
# Benchmarks of whole clusters run once, and print their own tables.
ONCE := -v -run '^$$' -bench . -benchtime 1x -timeout 60m

# PLANT=name: chaos, simulate and unit run with a fault in the code, which they should find (docs/RELIABILITY.md).
ifneq ($(and $(PLANT),$(filter chaos simulate unit,$(MAKECMDGOALS))),)
OVERLAY := $(or $(shell $(GO) run ./integration/plants $(PLANT)),$(error nothing was planted))
export GOFLAGS := $(shell $(GO) env GOFLAGS) -count=1 -overlay=$(OVERLAY)
endif

.DEFAULT_GOAL := help
.PHONY: help build run demo tools unit test race lint chaos simulate scenarios compat fuzz bench bench-go bench-znodes bench-idle bench-failover bench-size bench-groups dist generate clean

help: ## print this list
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/barnabas, one static binary
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN) ./cmd/barnabas

run: build ## start a three-node cluster on this machine (Kafka 9092-9094, ZooKeeper 2181-2183)
	$(BIN) dev --nodes 3

demo: build ## feed the Go sources through old consumers while a broker is killed, and count what was lost
	@if command -v java >/dev/null && command -v mvn >/dev/null; then tools/fetch.sh kafka-0.8.2.2 classes; fi
	$(GO) run ./cli/demo -bin $(BIN) -tools $(TOOLS)

tools: ## fetch what the tests need and no Go module brings (Kafka and ZooKeeper jars, kcat, ...)
	@tools/fetch.sh

unit: ## the pure Go tests, under two minutes
	$(GO) test -short $(UNIT)

# -count=1: tests of whole clusters start the broker as a process, so that Go's cache does not see when it changed.
test: tools ## all tests: pure Go first, then, whatever that found, two minutes of simulation, and whole clusters with real clients
	@status=0; \
	$(GO) run ./tools/gotest $(RACE) -count=1 -timeout 30m $(UNIT) || status=1; \
	$(GO) run ./tools/gotest -count=1 -timeout 30m $(SIMULATOR) || status=1; \
	$(GO) run ./tools/gotest $(RACE) -count=1 -timeout 80m -p 1 -parallel 3 $(CLUSTERS) || status=1; \
	exit $$status

race: ## the pure Go tests with the race detector
	$(GO) test -race -short $(UNIT)

lint: ## gofmt, vet, staticcheck, known vulnerabilities, import arrows, purity, builds for macOS and Windows; lists the largest functions and files
	@tools/fetch.sh modules staticcheck govulncheck
	@out=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go')); if [ -n "$$out" ]; then echo "gofmt needed:"; echo "$$out"; exit 1; fi
	$(GO) vet ./...
	$(GO) vet -tags chaos ./internal/...
	$(TOOLS)/bin/staticcheck ./...
	cd tools/dist && $(GO) vet ./... && $(TOOLS)/bin/staticcheck ./... && $(GO) test ./...
	tools/vulnerabilities.sh
	$(GO) test ./internal/lint
	GOOS=darwin $(GO) build -o /dev/null ./cmd/barnabas
	GOOS=windows $(GO) build -o /dev/null ./cmd/barnabas
	@if [ "$(CI)" = true ]; then $(GO) generate ./... && git diff --exit-code; fi
	@$(GO) run ./tools/largest

chaos: ## three brokers under faults, judged by clients of every kind (SEED=1 TIME=10m FAULTS=kill,freeze SCENARIO=S09 or all, RATE=200, KAFKA=1)
	$(if $(KAFKA),@tools/fetch.sh kafka-4.4)
	$(GO) run -ldflags '-X main.version=$(VERSION)' ./integration/chaos $(if $(SEED),-seed $(SEED)) $(if $(TIME),-time $(TIME)) $(if $(FAULTS),-faults $(FAULTS)) $(if $(SCENARIO),-scenario $(SCENARIO)) $(if $(RATE),-rate $(RATE)) $(if $(KAFKA),-kafka)

simulate: ## histories of whole clusters in one thread, until a rule breaks (SEED=1 TIME=10m; FAULTS=3,8 of one seed)
	$(GO) run ./integration/simulate $(if $(SEED),-seed $(SEED)) $(if $(TIME),-time $(TIME)) $(if $(FAULTS),-faults $(FAULTS))

scenarios: tools ## the fault scenarios of groups, transactions, retention and upgrades at full length
	BARNABAS_LONG=1 $(GO) run ./tools/gotest -timeout 60m -p 1 -run 'TestCoordinatorLost|TestClassicGroupLosesItsCoordinator|TestConsumerGroupLosesItsCoordinator|TestRollingMove|TestSessionsOverKilledLeaders|TestZombieCommit|TestThawedCoordinator|TestOldMember|TestCopiersUnderFaults|TestOutcomesOverKilledLeaders|TestRetentionKeepsItsBounds|TestUpgradeNodeByNodeAndBack' ./integration

compat: tools ## other projects' programs, and the test suites of their clients, unmodified, against three nodes (over an hour; RUN=TestFranzGo: one of them)
	@tools/fetch.sh kafka-streams-3.9.1 kafka-connect-4.3.1 storm-1.2.2 spark-3.5.10 flink-2.2 librdkafka kazoo-tests curator-2.12 curator-4.2 curator-5.9 kafka-2.8.2 kafka-3.9.1
	$(GO) vet -tags compat ./integration/suites
	$(GO) test -tags compat -count=1 -timeout 120m -v -p 1 $(if $(RUN),-run '$(RUN)') ./integration/suites

fuzz: ## run each fuzz target for a while (FUZZ=20s)
	@tools/fuzz.sh $(FUZZ)

bench: build ## the log beside Apache Kafka 4.4: rates, latencies, CPU and memory, into bench/RESULTS.md (BENCH="-lines ... -rounds ...": less of it)
	@tools/fetch.sh kafka-4.4
	$(GO) run ./bench/log -bin $(BIN) -kafka $(TOOLS)/kafka-4.4/lib -results bench/RESULTS.md $(BENCH)

bench-go: ## run the Go benchmarks
	$(GO) test -run '^$$' -bench . -benchmem $(filter-out %/bench/groups %/bench/failover %/bench/size,$(UNIT))

bench-znodes: build ## ordered writes per second beside a real ZooKeeper, in one run
	@tools/fetch.sh zookeeper-3.9.5
	$(GO) run ./bench/znodes -bin $(BIN) -zookeeper $(TOOLS)/zookeeper-3.9.5/lib

bench-idle: build ## size of the binary, time to the first topic, CPU and memory of an idle cluster (Linux)
	$(GO) run ./bench/idle -bin $(BIN) $(BENCH)

bench-failover: ## how long producers stand still when a broker is killed, frozen or restarted, beside Apache Kafka 4.4 (BENCH="-kinds kill -runs 10")
	@tools/fetch.sh kafka-4.4
	$(GO) test ./bench/failover $(ONCE) $(BENCH)

bench-size: ## what grows with brokers, partitions, groups and sessions (Linux; BENCH="-brokers 5 -partitions 2000")
	$(GO) test ./bench/size $(ONCE) $(BENCH)

bench-groups: build ## groups of old and new members, joins and kills, beside Kafka 1.1.1 with ZooKeeper and Kafka 4.4
	@tools/fetch.sh kafka-0.8.2.2 kafka-1.1.1 kafka-4.4 zookeeper-3.9.5 classes
	$(GO) test ./bench/groups $(ONCE)

dist: ## what people install, into dist/: archives, deb, rpm, container images, a Helm chart, a bill of materials, checksums (docs/guide/installation.md; ONLY=linux/amd64)
	@tools/fetch.sh helm
	cd tools/dist && $(GO) run . -helm $(TOOLS)/bin/helm $(if $(ONLY),-only $(ONLY))

generate: ## write generated code again; CI fails when that changes anything
	$(GO) generate ./...

clean: ## remove what was built (not what make tools fetched)
	rm -rf bin dist
