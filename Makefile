# Weir builds and tests with the go command alone. This file adds the flags of the shipped program
# and names the slower tests, which are behind build tags. CONTRIBUTING.md describes each target.

include internal/base/buildflags/flags.mk

# All targets use the flags that `weir run` builds jobs with, so each library is compiled once.
export GOTOOLCHAIN := auto
USER_FLAGS := $(or $(GOFLAGS),$(shell GOTOOLCHAIN=auto go env GOFLAGS))
export override GOFLAGS := $(USER_FLAGS) $(BUILD_FLAGS) -gcflags=all=$(GCFLAGS) -tags=$(BUILD_TAGS)
$(foreach v,$(BUILD_ENV),$(eval export $v))

BUILD = go build -ldflags '$(LDFLAGS)'
# The tag weirinvariants turns on the checks that cost time for each record. It is in GOFLAGS so
# that the programs which tests build have it, too. A target appends its tags to $(TEST).
TAGS = $(BUILD_TAGS),weirinvariants
GO = GOFLAGS="$$GOFLAGS -tags=$(TAGS)" go
TEST = $(GO) test -vet=off -timeout 45m $(TEST_FLAGS) -tags=$(TAGS)

# The go command as a user types it.
PLAIN = GOFLAGS= CGO_ENABLED= go
# Property tests take the same seed in each run. With RAPID_SEED=0 they take new ones.
export RAPID_SEED ?= 1

.NOTPARALLEL:
.PHONY: demo build test test-full test-all lint test-sample test-plain test-race test-servers test-cluster test-deploy \
	test-servers-race fuzz sim mutants chaos chaos-examples operations changes transactions orphans soak example-orders bench bench-wide bench-moves scale tools proto \
	page screenshots fmt clean

demo: build
	@if [ -t 0 ] && [ -t 1 ]; then bin/weir demo $(DEMO_FLAGS); else bin/weir demo --ci $(DEMO_FLAGS); fi

build:
	$(BUILD) -o bin/ ./cmd/weir

# Tests

# test must stay within five minutes on two cores. With -short, tests run fewer seeds and the large ones
# are skipped (internal/testutil/testsize). The packages below FULL_ONLY are left out, except for the
# simulators. Most of them link a whole program, or run for long.
FULL_ONLY = bench|examples|integration|internal/lint|internal/snapshot/flink|savepoint/flink
test:
	$(TEST) -short $$(go list -e -find ./... | grep -vE '/weir/($(FULL_ONLY))(/|$$)') ./integration/sim/...
	$(TEST),cluster -short ./integration/smoke

test-full:
	$(TEST) ./...
	$(TEST),cluster ./integration/smoke

# test-servers comes last, because its tests have by then passed under the race detector.
test-all: test-servers-race test-race test-deploy lint test test-full test-plain test-cluster test-servers

# go vet and staticcheck for all modules and tags, the rules of internal/lint, the web page, and Python.
VET = vet -vettool=$(CURDIR)/bin/tools/vettool
lint: tools
	$(GO) $(VET) -tags=$(TAGS),cluster,servers,deploy,lint ./...
	for m in tools deploy/image deploy/kubernetes/operator; do go -C $$m $(VET) -tags=cluster ./... || exit; done
	for m in tools deploy/image; do go -C $$m test -count=1 -vet=off ./... || exit; done
	$(TEST),lint -count=1 ./internal/lint
	cd jobmanager/rest/page && npm ci --no-audit --no-fund --loglevel=error && npm run --silent check
	python3 -m venv bin/.python && bin/.python/bin/pip install --quiet --disable-pip-version-check -r tools/requirements.txt
	bin/.python/bin/ruff check --no-cache --select E9,F bench
	bin/.python/bin/mypy --cache-dir bin/.python/cache --disallow-untyped-defs --follow-imports silent bench/slow.py bench/cluster.py bench/moves*.py

# The packages that users import, from the table of docs/compatibility.md.
PUBLIC = $(shell sed -n 's,^| `weir\(/[a-z/.]*\)\{0\,1\}` |.*,.\1,p' docs/compatibility.md)
test-plain:
	$(PLAIN) test $(PUBLIC)

# RACE lists the packages whose goroutines share memory. The race detector also checks pointers;
# UNSAFE lists the other packages that need that. internal/lint checks that the lists are complete.
RACE = . ./client ./cmd/weir ./connectors/file ./connectors/http ./connectors/kafka ./connectors/postgres/cdc \
	./connectors/internal/pushed ./connectors/rabbitmq ./connectors/socket ./connectors/sqltable ./coordinator/ha/... ./integration/eventtime ./integration/local \
	./internal/app/chaos ./internal/app/daemon ./internal/app/demo ./internal/cluster/inspect ./internal/app/localcluster ./internal/base/loop ./internal/minicluster ./internal/snapshot ./jobmanager ./jobmanager/history ./jobmanager/jobmaster \
	./jobmanager/profiles ./jobmanager/rest ./jobmanager/session ./jobmanager/submission ./operator ./operator/requests \
	./savepoint ./statebackend/backend ./statebackend/objstore/... ./stores/azure ./taskmanager ./taskmanager/exchange \
	./taskmanager/task ./taskmanager/worker ./weirtest
UNSAFE = ./codec ./connectors/format ./connectors/internal/jsonplan ./internal/base/host ./internal/cluster/poison \
	./operator/windowing ./statebackend/run ./statebackend/table
CHECKPTR = '-gcflags=github.com/weirstream/weir/...=$(GCFLAGS) -d=checkptr'
# Tests start their own binary as a job, and by default each such process would wait a second.
export GORACE ?= atexit_sleep_ms=0
# LARGE lists the tests that move many megabytes, which the race detector makes up to twenty times
# as slow. Only test-all runs them with it.
LARGE = TestColumnsAsValues TestFlagsApplyToPathOfProgram TestLargeOperatorState TestLoadingStopsAtFourFifths TestOddKeys TestOldJob \
	TestParquetMemory TestParquetRollSize TestPlanIsHashedAsSubmitted TestRefusedInConstantMemory TestRestoredIsNotReadWhole \
	TestRowLimit TestRunRestores TestShowReadsOneKeyGroup TestTimersStayWithinBudget
test-all: LARGE =
test-race:
	CGO_ENABLED=1 $(TEST) -race -skip '^($(shell echo $(LARGE) | tr ' ' '|'))$$' $(RACE)
	$(TEST) $(CHECKPTR) $(UNSAFE)

# Only the tests that the tag adds: `make test-full` runs the others of their packages.
# ONLY=./stores/gcs selects packages, also for test-cluster. .ci/packages lists those of both targets.
SERVER_FILES = $(shell grep -rlx --include='*_test.go' '//go:build servers' .)
SERVER_TESTS = -run '^($(shell sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' $(SERVER_FILES) | paste -sd'|' -))$$' \
	$(or $(ONLY),$(sort $(dir $(SERVER_FILES))))
test-servers:
	@$(TEST),servers $(SERVER_TESTS)

test-servers-race:
	@CGO_ENABLED=1 $(TEST),servers -race $(SERVER_TESTS)

# One package at a time: each already runs as many clusters as the cores can serve.
CLUSTER = ./docs ./bench/wide ./integration/cluster ./integration/web ./integration/robustness ./integration/chaos \
	./integration/repair ./integration/deploy ./integration/released
test-cluster: tools
	$(TEST),cluster,servers -p 1 $(or $(ONLY),$(CLUSTER))

test-deploy:
	$(TEST),cluster,servers,deploy -count=1 -p 1 -skip '^Test(Hosts|Image)$$' ./integration/deploy ./integration/flink
	go -C deploy/kubernetes/operator test -count=1 -vet=off -tags=cluster ./...

# The part of the slower targets that the gate always runs. It leaves out the object stores, whose
# servers take many minutes to install. When the gate later runs one of these packages, it skips what -run
# selects here, so each line has the tags of that package's target.
test-sample: tools
	$(TEST),cluster,servers -run '^Test(UserModule|ReleasedGraphs|ReleasedStored.*|ReleasedPrograms)$$' ./integration/released
	$(TEST),servers -run '^TestWithServers$$/^(kafka|postgres)' ./integration/conformance
	$(TEST),cluster,servers -run '^TestHosts$$' ./integration/deploy
	$(MAKE) test-race RACE='./taskmanager/... ./jobmanager/jobmaster ./jobmanager/session ./operator ./operator/requests ./internal/base/loop'

# Longer runs of tests that test-all runs with small counts

# Go fuzzes one function at a time. NAMES is a regular expression.
fuzz:
	@all=$$(grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed 's/:func /:/' | grep -E '$(NAMES)') || \
		{ echo "no fuzz function or file matches NAMES=$(NAMES)"; exit 1; }; \
	for f in $$all; do echo "$$f"; \
		$(TEST) -run '^$$' -fuzz "^$${f#*:}$$" -fuzztime $(or $(FUZZTIME),10s) $${f%/*} || exit; done

sim:
	GOGC=2000 GOMEMLIMIT=3GiB $(GO) run ./integration/sim -seeds $(or $(SEEDS),10000)

mutants: tools
	GOFLAGS="$$GOFLAGS -tags=$(TAGS),servers" bin/tools/mutants $(NAMES)

SOAK = $(TEST),cluster,servers -count=1 -v -timeout 0
chaos:
	$(SOAK) -run 'TestChaos$$' ./integration/robustness -chaos-minutes $(or $(MINUTES),10) -seed $(or $(SEED),0) \
		-chaos-faults "$(NAMES)" -chaos-copies=$(or $(COPIES),1)

chaos-examples:
	$(SOAK) -run 'TestExamples$$' ./integration/chaos -example-seeds $(or $(SEEDS),10)

operations:
	$(SOAK) -run 'TestOperations$$' ./integration/robustness -operations-seeds $(or $(SEEDS),20) -operations-seed $(or $(SEED),0)

changes:
	$(SOAK) -run 'TestChanges$$' ./integration/robustness -changes-seed $(or $(SEED),1) \
		-changes-seeds $(or $(SEEDS),$(if $(SEED),1,20)) -changes-postgres $(or $(POSTGRES),18)

transactions:
	$(SOAK) -run '^Test$(if $(MIB)$(RATE)$(PARTNERS),(LargeTransaction|CommitLatency|ManyPartners),Transactions)$$' ./integration/cluster -parallel 2 \
		-transactions-seed $(or $(SEED),1) -transactions-seeds $(or $(SEEDS),$(if $(SEED),1,20)) \
		-transactions-mib $(or $(MIB),0) -transactions-rate $(or $(RATE),0) -transactions-partners $(or $(PARTNERS),0)

orphans:
	WEIR_TEST_LOSSES=$(or $(LOSSES),84) $(SOAK) -run TestNoOrphans/pebble ./integration/local

soak:
	$(SOAK) -run 'TestSoak$$' ./integration/soak -checkpoints $(or $(CHECKPOINTS),100000) -restarts $(or $(RESTARTS),1000) \
		-upgrades $(or $(UPGRADES),300) -leaders $(or $(LEADERS),36) -copies=$(or $(COPIES),1)

example-orders:
	$(SOAK) -run 'TestOrders$$' ./integration/cluster -seed $(or $(SEED),0)

# Benchmarks

bench: GOGC =
bench:
	$(BUILD) -o bin/ ./bench
	bin/bench --workload count --n 100000000 --keys 1000000 --backend heap --checkpoint-ms 1000
	bin/bench --workload count --n 20000000 --keys 1000000 --backend pebble --checkpoint-ms 1000
	bin/bench --workload words --n 2000000 --keys 10000 --backend heap
	bin/bench --workload latency --n 2500000 --keys 100000 --rate 100000 --backend heap --checkpoint-ms 1000

# Without a package in its arguments, go test prints each row as soon as it is measured.
bench-wide:
	@$(if $(PROFILES),mkdir -p $(PROFILES) &&) go -C bench/wide test -vet=off -timeout 0 -tags=$(BUILD_TAGS),cluster -run '^TestTable$$' \
		-rows '$(or $(ROWS),.)' -rounds $(or $(ROUNDS),1) -scale $(or $(SCALE),1) -profiles '$(abspath $(PROFILES))' -binaries '$(abspath $(BINARIES))' \
		-limit '$(LIMIT)'

# The job is named by its files, so that it also builds with the packages of another CHECKOUT.
MOVES = $(CURDIR)/bin$(if $(CHECKOUT),/other)
bench-moves: GOGC =
bench-moves:
	@$(BUILD) -o bin/ ./bench/bucket
	@cd $(or $(CHECKOUT),.) && $(BUILD) -o $(MOVES)/ ./cmd/weir && $(BUILD) -o $(MOVES)/moves $(CURDIR)/bench/moves/*.go
	@bench/moves.py --weir $(MOVES)/weir --bench $(MOVES)/moves $(ARGS)

scale:
	go run ./bench/scale

# Generated files. Versions of the tools are pinned in tools/go.mod.

tools:
	cd tools && $(BUILD) -o ../bin/tools/ tool ./mutants

proto: tools
	bin/tools/protogen

page: tools
	bin/tools/pagebuild

screenshots:
	WEIR_PICTURES=$(CURDIR)/docs/pictures $(SOAK) -run 'TestPage$$' ./integration/web

fmt:
	$$(go env GOROOT)/bin/gofmt -l -w .

clean:
	rm -rf bin

include deploy/artifacts.mk
