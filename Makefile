# Regent. A bare `make` lists the main targets. Every target runs from the directory of this file
# (`make -C DIR TARGET` from elsewhere) and needs nothing but Go, make and, for the tests
# and the demo, PostgreSQL, which `make setup` installs on Debian when run by root.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# How many packages the go command builds and tests at once.
P ?= 2
# Arguments for the binary behind demo, chaos, soak and bench: `make demo ARGS=--exit`.
ARGS ?=
# Where the demo's agents keep their state: raft (in themselves), etcd3 or consul.
DCS ?= raft
# Where programs are built.
BIN ?= bin
# What Patroni and Regent are compared on, and where storms and walks are.
STORE ?= etcd3
FUZZTIME ?= 10s
MINUTES ?= 60
SEEDS ?= 100
# The tests of the simulator that take seeds.
SIMULATIONS := ^Test(TheClusterSurvives.*|MovesSurvive|NothingAcknowledgedIsLost.*|AStandbyCluster.*|APromotedClusterStaysOne|PlannedChangesOfALargeDatabaseLoseNothing|TheForecastIsWhatHappens|AnyStoryIsHandled)$$

# The version of the binaries and the packages.
ifeq ($(VERSION),)
override VERSION := $(shell scripts/version.sh)
endif

# What the linker strips isn't compiled first.
GOBUILD := CGO_ENABLED=0 go build -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags '-s -w -X main.linkedVersion=$(VERSION)'
STATICCHECK := go tool -modfile=internal/tools/go.mod staticcheck
# Only the commands that exist.
COMMANDS := $(patsubst cmd/%/main.go,%,$(wildcard cmd/*/main.go))

ifeq ($(wildcard go.mod),)
$(error run this as `make -C FOLDER-OF-THE-MAKEFILE TARGET`)
endif

##@ Use
.PHONY: help help-all
help: ## the ten targets that a contributor needs first
	@awk -v only='setup build demo fmt generate lint check test test-all stress' -f scripts/help.awk Makefile
help-all: ## all targets
	@awk -f scripts/help.awk Makefile

.PHONY: demo
demo: setup build ## three nodes, a killed primary, a failover before your eyes (ARGS=--exit ends by itself; DCS=etcd3, DCS=consul)
	@$(call have,regent); store=(); \
	case '$(DCS)' in \
	etcd3) program=$$(scripts/etcd-server.sh); store=(--dcs etcd3 --dcs-program "$$program");; \
	consul) program=$$(scripts/consul-server.sh); store=(--dcs consul --dcs-program "$$program");; \
	*) store=(--dcs '$(DCS)');; \
	esac; exec bin/regent demo "$${store[@]}" $(ARGS)

.PHONY: build
build: $(COMMANDS:%=$(BIN)/%) ## static, stripped binaries into bin/

.PHONY: packages
packages: ## a deb and an rpm into dist/ (GOARCH=arm64: for that architecture)
	@scripts/packages.sh '$(VERSION)' dist

.PHONY: release
release: ## debs, rpms and archives for amd64 and arm64, the Helm chart and their checksums, into dist/release/
	@scripts/release.sh '$(VERSION)' dist/release

# The go command knows what is stale, so every binary is asked for each time.
$(BIN)/%: FORCE
	@mkdir -p $(BIN)
	@$(GOBUILD) -o $@ ./cmd/$*

.PHONY: setup
setup: ## install PostgreSQL and a C compiler (Debian, as root), or say exactly what is missing
	@scripts/setup.sh

##@ Check
.PHONY: check
check: ## for everyday work: formatting, go vet, the architecture, and the fast tests of the packages changed since main (BASE=commit)
	@P=$(P) scripts/test.sh --check

.PHONY: test
test: ## the gate, which CI runs: lint, the fast tests, and some real clusters, one at a time (ARGS=section…, VERBOSE=1)
	@P=$(P) scripts/test.sh $(ARGS)

.PHONY: test-all
test-all: ## every test, for hours, in parts whose results are remembered (ARGS=part…, ARGS="--stalest MINUTES", ARGS=--list)
	@P=$(P) scripts/test-all.sh $(ARGS)

.PHONY: qualify
qualify: ## the parts of test-all that a release must pass on one commit; resumable (ARGS=--list)
	@P=$(P) scripts/test-all.sh --qualify $(ARGS)

.PHONY: stress
stress: ## search for races with overload and random seeds; judges only safety (ARGS=package…)
	@P=$(P) scripts/test.sh --stress $(ARGS)

.PHONY: unit
unit: ## the fast tests only
	@go test -short -p $(P) ./...

.PHONY: race
race: ## tests under the race detector
	@CGO_ENABLED=1 go test -race -p $(P) -timeout 90m $(ARGS) ./...

.PHONY: lint
lint: fmt-check vet staticcheck actionlint ## formatting, go vet, staticcheck, actionlint

.PHONY: fmt
fmt: ## format all Go files
	@scripts/gofiles.sh | xargs -0 gofmt -w

.PHONY: fmt-check
fmt-check:
	@bad="$$(scripts/gofiles.sh | xargs -0 gofmt -l)"; \
	if [[ -n "$$bad" ]]; then printf 'not formatted (run `make fmt`):\n%s\n' "$$bad" >&2; exit 1; fi

.PHONY: vet
vet: ## go vet
	@go vet ./...

.PHONY: staticcheck
staticcheck: ## staticcheck, at the version pinned in internal/tools/go.mod
	@$(STATICCHECK) ./...

.PHONY: actionlint
actionlint:
	@scripts/build-foreign.sh internal/tools/actionlint -mod=readonly -o '$(abspath $(BIN))/tools/' tool
	@$(BIN)/tools/actionlint -shellcheck= -pyflakes= .github/workflows/*.yml

.PHONY: govulncheck
govulncheck: ## known vulnerabilities that the programs can reach; it asks Go's database (ARGS=-db=URL: another)
	@scripts/build-foreign.sh internal/tools/govulncheck -mod=readonly -o '$(abspath $(BIN))/tools/' tool
	@CGO_ENABLED=0 $(BIN)/tools/govulncheck $(ARGS) ./cmd/...

.PHONY: archtest
archtest: ## the rules of the architecture: who may import what, purity, size, documentation
	@go test -count=1 ./chaos/archtest/

.PHONY: generate
generate: ## rewrite the generated files (documents, tables, diagrams)
	@go generate ./...

.PHONY: picture
picture: ## the web page of a real cluster just after a failover, into docs/web-page.png (needs chromium-driver)
	@mkdir -p bin
	@REGENT_TEST_ALL=yes CI=1 go test -count=1 -v ./chaos/e2e/web -run '^TestThePageAfterAFailoverMakesAPicture$$' -picture \
		> bin/picture.log || { grep -v '^picture ' bin/picture.log >&2; exit 1; }
	@sed -n 's/^picture //p' bin/picture.log | base64 -d > docs/web-page.png

.PHONY: check-generated
check-generated: ## regenerate, and fail if anything changed
	@scripts/check-generated.sh

.PHONY: mutants
mutants: ## do the fast tests notice a wrong condition in the safety rules? Resumable (ARGS=FILE…, ARGS=-sample, ARGS=-list)
	@go run ./scripts/mutants $(ARGS)

.PHONY: fuzz
fuzz: ## each fuzz target for FUZZTIME (10s)
	@scripts/fuzz.sh $(FUZZTIME)

.PHONY: cover
cover: ## coverage of the fast tests into bin/cover.html
	@mkdir -p bin
	@go test -short -p $(P) -coverprofile=bin/cover.out ./...
	@go tool cover -html=bin/cover.out -o bin/cover.html
	@go tool cover -func=bin/cover.out | tail -n 1

##@ Prove
.PHONY: sim chaos chaos-disturbances chaos-modes chaos-production chaos-sites chaos-slow chaos-patroni soak storm walk figures bench bench-why bench-rest bench-pooler bench-pool bench-sites bench-chart bench-lost-rows bench-backup bench-import bench-archive
sim: ## the simulator: SEEDS (100) worlds of each kind in virtual time, and as many random stories
	@go test -count=1 -timeout 0 -run '$(SIMULATIONS)' ./fsm -seeds $(SEEDS) -rapid.checks=$(SEEDS) $(ARGS)
chaos: build ## the failure table, on real clusters and all stores, into docs/reference/failures.md
	@$(call failures,table,,docs/reference/failures.md)
chaos-disturbances: build ## what must cause no failover, by Regent and by Patroni, into docs/reference/disturbances.md (as root)
	@scripts/setup.sh servers
	@disturb=(bin/regent-chaos disturb --agent regent,patroni --server etcd3="$$(scripts/etcd-server.sh)" \
		--server consul="$$(scripts/consul-server.sh)" --json bin/disturbances.json); code=0; rm -f bin/disturbances.json; \
	"$${disturb[@]}" --links --report 'docs/reference/disturbances.md#links' $(ARGS) || code=1; \
	"$${disturb[@]}" --volumes || code=1; \
	"$${disturb[@]}" --add-to bin/disturbances.json --report 'docs/reference/disturbances.md#table' $(ARGS) && exit "$$code"
chaos-modes: build ## each mode of replication under each fault, on etcd, into bin/failures-modes.md
	@$(call failures,modes,--modes --store etcd3)
chaos-production: build ## the failure table on the short production profile, on etcd, into bin/failures-production.md
	@$(call failures,production,--profile production-short --store etcd3)
chaos-sites: build ## the loss of a site, over links with delay and loss, on the embedded store and etcd, into bin/failures-sites.md
	@$(call failures,sites,--sites --store raft --store etcd3)
chaos-slow: build ## the failure table with Patroni's default timeouts, ttl 30: hours, into bin/failure-table-slow.md
	@scripts/setup.sh servers
	@$(call have,regent-chaos); etcd=$$(scripts/etcd-server.sh); consul=$$(scripts/consul-server.sh); \
	exec bin/regent-chaos live --slow --server etcd3="$$etcd" --server consul="$$consul" \
		--report bin/failure-table-slow.md --json bin/failure-table-slow.json $(ARGS)
chaos-patroni: build ## its rows on etcd by Regent and by Patroni, side by side, into bin/failure-table-patroni.md
	@scripts/setup.sh servers
	@$(call have,regent-chaos); exec bin/regent-chaos live --beside "$$(command -v patroni)" --server etcd3="$$(scripts/etcd-server.sh)" \
		--report bin/failure-table-patroni.md --json bin/failure-table-patroni.json $(ARGS)
soak: setup build ## random faults for MINUTES (60) under a writer and a judge, into bin/soak.md
	@$(call have,regent-chaos); exec bin/regent-chaos soak --minutes $(MINUTES) --report bin/soak.md $(ARGS)
storm: setup build ## random faults that overlap, on network hosts, for MINUTES (60; STORE=raft, etcd3, consul)
	@scripts/setup.sh servers
	@$(call have,regent-chaos); server=(); \
	case '$(STORE)' in \
	etcd3) server=(--server "etcd3=$$(scripts/etcd-server.sh)");; \
	consul) server=(--server "consul=$$(scripts/consul-server.sh)");; \
	esac; exec bin/regent-chaos storm --store '$(STORE)' --minutes $(MINUTES) "$${server[@]}" $(ARGS)
walk: setup build ## an operator's ordinary steps in every sensible order, for MINUTES (60; STORE=raft, etcd3, consul)
	@scripts/setup.sh servers
	@$(call have,regent-chaos); server=(); \
	case '$(STORE)' in \
	etcd3) server=(--server "$$(scripts/etcd-server.sh)");; \
	consul) server=(--server "$$(scripts/consul-server.sh)");; \
	esac; exec bin/regent-chaos walk --store '$(STORE)' --for $(MINUTES)m "$${server[@]}" $(ARGS)
# --again builds nothing: the pages that the run has written would give the binaries another version.
figures: $(if $(findstring --again,$(ARGS)),,build) ## Regent, Patroni and bare PostgreSQL, into docs/reference/performance.md and the README (ARGS=--render)
	@scripts/setup.sh servers
	@exec bin/regent-chaos figures --server "$$(scripts/etcd-server.sh)" --write . --runs 3 --long-runs 1 --hurry-after 43m $(ARGS)
bench: setup build ## outage and loss of every kind of failover, and an idle agent's memory and CPU, beside their goals, into bin/bench.md
	@$(call have,regent-chaos); exec bin/regent-chaos bench --report bin/bench.md $(ARGS)
bench-sites: setup build ## 30 minutes of the production profile across sites without a fault, into bin/bench-sites-production.md
	@$(call have,regent-chaos); exec bin/regent-chaos bench --profile production --only sites --runs 1 \
		--report bin/bench-sites.md $(ARGS)
bench-rest: setup ## health checks a second, beside their goal of 20,000 with a p99 of 5 ms
	@go test -run '^$$' -bench HealthChecks -benchtime 5s ./chaos/e2e/web
bench-pooler: ## errors and longest wait of 32 clients behind PgBouncer in 50 switchovers; the goal: none, and 1 s
	@go test ./chaos/e2e/cli -count=1 -v -run '^TestPlannedChangesFailNoTransaction$$' -switchovers 50
bench-pool: ## the pool of `regent init` in 200 switchovers, rolling restarts and reboots; the goal: no error, and 1.2 x the router's outage
	@REGENT_TEST_ALL=yes go test ./chaos/e2e/manual -count=1 -timeout 3h -v -run '^TestAPoolHidesPlannedChanges$$' -changes 200
bench-chart: ## the Helm chart's defaults with a slow or absent API server, and when the primary's pod is lost
	@REGENT_TEST_ALL=yes go test -v -run '^$$' -bench . -benchtime 1x -timeout 1h ./chaos/e2e/chart $(ARGS)
bench-lost-rows: setup ## by how much saving the rows of 10,000 lost commits delays a rejoin, beside its goal of 5 s
	@go test -run '^$$' -bench '^BenchmarkLostRows$$' -benchtime 1x -count 3 -timeout 30m ./pgmgr
bench-backup: ## the goals: a night's backup reads a tenth of a full one's bytes; CPU time within 1.1 x a hand-tuned pgBackRest's
	@REGENT_TEST_ALL=yes go test ./chaos/e2e/manual -count=1 -timeout 1h -v -table-mb 50 -backup-costs $(CURDIR)/docs/reference/performance.md \
		-run '^(TestANightsBackupCopiesWhatHasChanged|TestBackupsFitAHandTunedPgBackRest)$$'
bench-import: ## `regent import` beside pg_dump with pg_restore, and pgcopydb: the copy, the comparison and the outage
	@scripts/setup.sh servers
	@go test -v -run '^$$' -bench '^BenchmarkImport$$' -benchtime 1x -timeout 1h ./chaos/e2e/imports
bench-archive: setup ## outage and calls of restore_command with a slow, failing or hanging archive, beside Patroni; 100 s means no end
	@go test -run '^$$' -bench '^Benchmark(SickArchive|Quorum)$$' -benchtime 1x -timeout 2h ./chaos/e2e/archive $(ARGS)
bench-why: ## what an answer of `regent why` takes among a million events, beside its goal of 200 ms
	@go test -run '^$$' -bench '^BenchmarkWhyAmongAMillionEvents$$' -benchtime 36x -timeout 0 ./internal/explain/story

.PHONY: compare
compare: build ## the same faults done to Patroni and to Regent (STORE=etcd3, consul, kubernetes), into bin/compare-STORE.md
	@scripts/setup.sh servers
	@$(call have,regent-chaos); \
	case '$(STORE)' in consul) server=$$(scripts/consul-server.sh);; *) server=$$(scripts/etcd-server.sh);; esac; \
	exec bin/regent-chaos compare --store '$(STORE)' --server "$$server" --report 'bin/compare-$(STORE).md' $(ARGS)

.PHONY: compare-takeover
compare-takeover: ## a dead, a frozen and a cut-off primary in synchronous mode at ttl 30, into bin/compare-takeover.md
	@$(MAKE) compare ARGS='--takeover --report bin/compare-takeover.md $(ARGS)'

.PHONY: versions
versions: setup build ## an operator's story on every PostgreSQL from 12 on that can be had, into docs/reference/versions.md (ARGS="12 17": these, printed)
	@$(call have,regent); scripts/versions.sh $(ARGS)

.PHONY: conformance
conformance: ## the store's contract on every backend, as a table (REGENT_CONFORMANCE_STORM=60s: longer faults)
	@dir=$$(mktemp -d); mkdir -m 1777 "$$dir/conformance"; chmod 755 "$$dir"; trap 'rm -rf "$$dir"' EXIT; code=0; \
	REGENT_TEST_ALL=yes REGENT_CONFORMANCE="$$dir/conformance" go test -count=1 -p 1 -run '^Test(Conformance|Logins$$|Tokens$$|TLS$$|EtcdOverTLS$$)' \
		./dcs/... ./internal/config/stores || code=1; \
	scripts/tables.sh "$$dir" && exit "$$code"

.PHONY: timing
timing: ## record again how late real etcd and Consul are, which the model's timing is compared with
	@scripts/setup.sh servers
	@mkdir -p dcs/dcstest/testdata/timing
	@REGENT_TIMING="$(CURDIR)/dcs/dcstest/testdata/timing" go test -count=1 -p 1 -v -run '^TestTimingOf' ./dcs/etcd3 ./dcs/consul
	@go test -count=1 -v -run '^TestModelsTiming' ./dcs/dcstest

.PHONY: interop
interop: ## clusters shared with Patroni, on etcd and Consul: who leads, what is done, what comes of it, as a table; all moves between stores
	@REGENT_TEST_ALL=yes scripts/setup.sh servers
	@dir=$$(mktemp -d); mkdir -m 1777 "$$dir/interop"; chmod 755 "$$dir"; trap 'rm -rf "$$dir"' EXIT; code=0; \
	REGENT_TEST_ALL=yes REGENT_INTEROP_TABLE="$$dir/interop" \
		go test -count=1 -timeout 4h $(ARGS) ./chaos/e2e/interop || code=1; \
	$(if $(ARGS),,REGENT_TEST_ALL=yes go test -count=1 -timeout 60m -v -run '^TestAMoveBetweenStores' ./chaos/e2e/stores || code=1;) \
	scripts/tables.sh "$$dir" && exit "$$code"

##@ Tidy
.PHONY: clean
clean: ## remove what the build wrote
	@rm -rf bin dist

.PHONY: FORCE
FORCE:

# failures: play rows with the flags $(2), and put the figures into the section $(1) of the page $(3), or of one in bin/.
failures = scripts/setup.sh servers; etcd=$$(scripts/etcd-server.sh); consul=$$(scripts/consul-server.sh); \
	exec bin/regent-chaos live $(2) --server etcd3="$$etcd" --server consul="$$consul" \
	--report '$(or $(3),bin/failures-$(1).md)\#$(1)' --json bin/failures-$(1).json $(ARGS)

# have: fail with a sentence when a command hasn't been written yet.
have = [[ -x bin/$(1) ]] || { echo 'cmd/$(1) is not part of this tree yet' >&2; exit 1; }
