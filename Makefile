# Regent. A bare `make` lists the targets. Every target runs from the directory of this file
# (`make -C DIR TARGET` from elsewhere) and needs nothing but Go, make and, for the tests
# and the demo, PostgreSQL, which `make setup` installs on Debian when run by root.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# How many packages the go command builds and tests at once.
P ?= 2
# Arguments for the program behind a target: `make demo ARGS=--exit`.
ARGS ?=
# Where the demo's agents keep their state: raft (in themselves), etcd3 or consul.
DCS ?= raft
# Where programs are built.
BIN ?= bin
# What Patroni and Regent are compared on, and where storms and walks are.
STORE ?= etcd3
MINUTES ?= 60

# The version of the binaries and the packages.
ifeq ($(VERSION),)
override VERSION := $(shell scripts/version.sh)
endif

# What the linker strips isn't compiled first.
GOBUILD := CGO_ENABLED=0 go build -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags '-s -w -X main.linkedVersion=$(VERSION)'
COMMANDS := $(patsubst cmd/%/main.go,%,$(wildcard cmd/*/main.go))

ifeq ($(wildcard go.mod),)
$(error run this as `make -C FOLDER-OF-THE-MAKEFILE TARGET`)
endif

# regent-chaos with the servers that it may need, first in PATH.
CHAOS = scripts/setup.sh servers; etcd=$$(scripts/etcd-server.sh); consul=$$(scripts/consul-server.sh); \
	export PATH="$${etcd%/*}:$${consul%/*}:$$PATH"; bin/regent-chaos

.PHONY: help demo build packages release setup check test test-all qualify lint generate mutants picture
.PHONY: chaos figures bench compare compare-takeover versions clean FORCE

help: ## this list
	@echo 'usage: make TARGET [ARGS=…] [P=2]'
	@awk -F ':.*## ' '/^[a-z][a-z%-]*:.*## / { printf "  %-17s %s\n", $$1, $$2 }' Makefile

demo: setup build ## three nodes, a killed primary, a failover before your eyes (ARGS=--exit ends by itself; DCS=etcd3, DCS=consul)
	@case '$(DCS)' in \
	etcd3) program=$$(scripts/etcd-server.sh); store=(--dcs etcd3 --dcs-program "$$program");; \
	consul) program=$$(scripts/consul-server.sh); store=(--dcs consul --dcs-program "$$program");; \
	*) store=(--dcs '$(DCS)');; \
	esac; exec bin/regent demo "$${store[@]}" $(ARGS)

build: $(COMMANDS:%=$(BIN)/%) ## static, stripped binaries into bin/

# The go command knows what is stale, so every binary is asked for each time.
$(BIN)/%: FORCE
	@mkdir -p $(BIN)
	@$(GOBUILD) -o $@ ./cmd/$*

packages: ## a deb and an rpm into dist/ (GOARCH=arm64: for that architecture)
	@scripts/packages.sh '$(VERSION)' dist

release: ## debs, rpms and archives for amd64 and arm64, the Helm chart and their checksums, into dist/release/
	@scripts/release.sh '$(VERSION)' dist/release

setup: ## install PostgreSQL and a C compiler (Debian, as root), or say exactly what is missing
	@scripts/setup.sh

check: ## for everyday work: formatting, go vet, the architecture, and fast tests of changed packages (BASE=commit)
	@P=$(P) scripts/test.sh --check

test: ## the gate, which CI runs: lint, the fast tests, and some real clusters (ARGS=section…, ARGS=--stress, VERBOSE=1)
	@P=$(P) scripts/test.sh $(ARGS)

test-all: ## every test, for hours, in parts whose results are remembered (ARGS=part…, ARGS="--stalest MINUTES", ARGS=--list)
	@P=$(P) scripts/test-all.sh $(ARGS)

qualify: ## the parts of test-all that a release must pass on one commit; resumable (ARGS=--list)
	@P=$(P) scripts/test-all.sh --qualify $(ARGS)

lint: ## formatting, go vet, staticcheck and actionlint
	@scripts/vet.sh
	@go tool -modfile=internal/tools/go.mod staticcheck ./...
	@scripts/build-foreign.sh internal/tools/actionlint -mod=readonly -o '$(abspath $(BIN))/tools/' tool
	@$(BIN)/tools/actionlint -shellcheck= -pyflakes= .github/workflows/*.yml

generate: ## rewrite the generated files
	@go generate ./...

mutants: ## do the fast tests notice a wrong condition in the safety rules? Resumable (ARGS=FILE…, ARGS=-sample, ARGS=-list)
	@go run ./scripts/mutants $(ARGS)

picture: ## the web page of a real cluster just after a failover, into docs/web-page.png (needs chromium-driver)
	@mkdir -p bin
	@REGENT_TEST_ALL=yes CI=1 go test -count=1 -v ./chaos/e2e/web -run '^TestThePageAfterAFailoverMakesAPicture$$' -picture \
		> bin/picture.log || { grep -v '^picture ' bin/picture.log >&2; exit 1; }
	@sed -n 's/^picture //p' bin/picture.log | base64 -d > docs/web-page.png

chaos: build ## the failure table, on real clusters and all stores, into docs/reference/failures.md
	@$(CHAOS) live --report 'docs/reference/failures.md#table' --json bin/failures-table.json $(ARGS)

# The commands of chaos-%. Results go into bin/, except those of the disturbances, which need root and are on a page of the manual.
failures = $(CHAOS) live --report 'bin/failures-$*.md\#$*' --json bin/failures-$*.json
disturb = bin/regent-chaos disturb --agent regent,patroni --json bin/disturbances.json
chaos.modes = $(failures) --modes --store etcd3 $(ARGS)
chaos.production = $(failures) --profile production-short --store etcd3 $(ARGS)
chaos.sites = $(failures) --sites --store raft --store etcd3 $(ARGS)
chaos.slow = $(failures) --slow $(ARGS)
chaos.patroni = $(failures) --beside "$$(command -v patroni)" $(ARGS)
chaos.soak = $(CHAOS) soak --minutes $(MINUTES) --report bin/soak.md $(ARGS)
chaos.storm = $(CHAOS) storm --store '$(STORE)' --minutes $(MINUTES) $(ARGS)
chaos.walk = $(CHAOS) walk --store '$(STORE)' --minutes $(MINUTES) $(ARGS)
chaos.disturbances = $(CHAOS) --version; code=0; rm -f bin/disturbances.json; \
	$(disturb) --links --report 'docs/reference/disturbances.md\#links' $(ARGS) || code=1; \
	$(disturb) --volumes || code=1; \
	$(disturb) --add-to bin/disturbances.json --report 'docs/reference/disturbances.md\#table' $(ARGS) && exit "$$code"

chaos-%: build ## more faults: disturbances, modes, production, sites, slow, patroni; for MINUTES (60): soak, storm, walk (STORE=raft)
	@$(or $(chaos.$*),$(error there is no $@: see `make help`))

# --again builds nothing: the pages that the run has written would give the binaries another version.
figures: $(if $(findstring --again,$(ARGS)),,build) ## the tables of docs/reference/performance.md and the README
	@scripts/setup.sh servers
	@etcd=$$(scripts/etcd-server.sh); PATH="$${etcd%/*}:$$PATH" exec bin/regent-chaos figures --write . --runs 3 --long-runs 1 --hurry-after 43m $(ARGS)

bench: setup build ## the outage of every kind of failover on the embedded store, and what an idle agent uses, into bin/bench.md
	@exec bin/regent-chaos bench --report bin/bench.md $(ARGS)

# The commands of bench-%. The tests say what they measure, and what the goals are.
measure = REGENT_TEST_ALL=yes go test -v -count=1 -timeout 3h
bench.archive = go test -run '^$$' -bench '^Benchmark(SickArchive|Quorum)$$' -benchtime 1x -timeout 2h ./chaos/e2e/archive
bench.backup = $(measure) ./chaos/e2e/manual -table-mb 50 -backup-costs $(CURDIR)/docs/reference/performance.md \
	-run '^(TestANightsBackupCopiesWhatHasChanged|TestBackupsFitAHandTunedPgBackRest)$$'
bench.chart = $(measure) -run '^$$' -bench . -benchtime 1x ./chaos/e2e/chart
bench.import = scripts/setup.sh servers; go test -v -run '^$$' -bench '^BenchmarkImport$$' -benchtime 1x -timeout 1h ./chaos/e2e/imports
bench.lost-rows = go test -run '^$$' -bench '^BenchmarkLostRows$$' -benchtime 1x -count 3 -timeout 30m ./pgmgr/servertest
bench.pool = $(measure) ./chaos/e2e/manual -run '^TestAPoolHidesPlannedChanges$$' -changes 200
bench.pooler = go test ./chaos/e2e/cli -count=1 -v -run '^TestPlannedChangesFailNoTransaction$$' -switchovers 50
bench.rest = go test -run '^$$' -bench HealthChecks -benchtime 5s ./chaos/e2e/web
bench.sites = $(MAKE) build; bin/regent-chaos bench --profile production --only sites --runs 1 --report bin/bench-sites.md

bench-%: setup ## one more measurement: archive, backup, chart, import, lost-rows, pool, pooler, rest, sites
	@$(or $(bench.$*),$(error there is no $@: see `make help`)) $(ARGS)

compare: build ## the same faults done to Patroni and to Regent (STORE=etcd3, consul, kubernetes), into bin/compare-STORE.md
	@$(CHAOS) compare --store '$(STORE)' --report 'bin/compare-$(STORE).md' $(ARGS)

compare-takeover: build ## a dead, a frozen and a cut-off primary in synchronous mode at ttl 30, into bin/compare-takeover.md
	@$(CHAOS) compare --store '$(STORE)' --takeover --report bin/compare-takeover.md $(ARGS)

versions: setup build ## an operator's story on every PostgreSQL from 12 on, into docs/reference/versions.md (ARGS="12 17": these, printed)
	@scripts/versions.sh $(ARGS)

clean: ## remove what the build wrote
	@rm -rf bin dist
