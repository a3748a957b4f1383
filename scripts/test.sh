#!/usr/bin/env bash
# Runs the gate, which is what CI runs: one section after the other, until one fails. With CI set, a skipped test
# counts as a failure, unless only `make test-all` runs it.
#
# Tests get their own temporary directory. Files and processes that they leave in it count as failures, and are
# removed.
#
# Each section prints one line, and keeps its whole output in bin/test. With VERBOSE set, it prints all of it.
#
# The end of the output says why the run failed, how to repeat that, and where the logs were kept. It also names each
# test that was repeated because it was late.
#
# usage: scripts/test.sh [SECTION…]    (default: those of the gate)
#        scripts/test.sh --check    (the check for everyday work, of what has changed since BASE or main)
#        scripts/test.sh --stress [PACKAGE…]    (several packages of cluster tests at once, with random seeds)
#        scripts/test.sh --live-packages    (prints the packages of the section live)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# With its own /dev/shm and System V memory, a run can tell its leftovers from those of other processes, and frees
# them when it ends. That needs root, and must not hide the tree or the caches.
own_memory="mount -t tmpfs -o size=$(df -Pk /dev/shm | awk 'NR == 2 { print $2 }')k regent-tests /dev/shm"
has_own_memory() { grep -q '^regent-tests /dev/shm ' /proc/mounts; }
if ! has_own_memory && [[ "$(pwd -P) ${TMPDIR:-} $(go env GOCACHE GOMODCACHE GOTMPDIR)" != */dev/shm* ]] &&
	unshare --mount --ipc sh -c "$own_memory" 2>/dev/null; then
	exec unshare --mount --ipc bash -c "$own_memory"' && exec scripts/test.sh "$@"' test.sh "$@"
fi

# Everything is compiled with the same flags as the binaries, so it is compiled only once, and Go's cache works for a
# clone in any directory.
GOFLAGS="$(go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false"
export GOFLAGS CGO_ENABLED=0
# The compiler is faster with fewer garbage collections. Tests of agents and servers run without this setting: see
# tests.
export GOGC=400
# No test may find a Kubernetes API server that it did not start.
unset KUBERNETES_SERVICE_HOST KUBERNETES_SERVICE_PORT
export KUBECONFIG=/dev/null

readonly P=${P:-2}
# The cheap sections come first, so that most mistakes show within minutes.
readonly GATE=(setup build architecture generated lint unit compatibility long postgres failures clusters)
# scripts/test-all.sh runs the tests of these, in parts.
readonly BEYOND_THE_GATE=(pure race keeper mutants consumer migration production live versions)
readonly CHECK=(vet architecture changed)
readonly LOGS=bin/test
started=$SECONDS
# The sections that passed although some of their tests could not run on this host.
incomplete=

if [[ ${1:-} == --stress ]]; then
	shift
	export REGENT_TEST_STRESS=yes REGENT_TEST_PACKAGE="$*"
	set -- setup build live
elif [[ "$*" == --check ]]; then
	set -- "${CHECK[@]}"
fi

# The gate gets only the programs that it runs. The other tiers get all, and print their tables and times.
if [[ -n "${REGENT_TEST_ALL:-}${REGENT_TEST_STRESS:-}" || " $* " =~ \ (live|versions)\  ]]; then
	readonly NEEDS=servers VERBOSE=yes
else
	readonly NEEDS=gate VERBOSE=${VERBOSE:-}
fi

# A package ends with a stack dump when it has printed nothing for SILENCE, or has run for TIMEOUT.
readonly SILENCE=${SILENCE:-14m}
if [[ -n "${REGENT_TEST_ALL:-}${REGENT_TEST_STRESS:-}" ]]; then
	readonly TIMEOUT=4h FAIL_FAST=false
else
	readonly TIMEOUT=15m FAIL_FAST=true
	export RAPID_SEED=${RAPID_SEED:-1}
fi

# roomy prints the directory in which the tests work. It prefers memory if that has room and allows executables,
# because on a disk, creating and removing data directories takes most of the tests' time.
roomy() {
	local free
	free=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }')
	if ((${free:-0} > 6 * 1024 * 1024)) && ! grep -q ' /dev/shm .*noexec' /proc/mounts; then
		echo /dev/shm
	else
		echo /tmp
	fi
}

TMPDIR=$(mktemp -d "${TMPDIR:-$(roomy)}/rt.XXXXXX")
chmod 1777 "$TMPDIR" # tests that start PostgreSQL run as another user than root
export TMPDIR

# Why the running section's tests failed, its output, what it left behind, and which tests ran in each section.
NOTES=$(TMPDIR=/tmp mktemp -d)
readonly NOTES REASONS=$NOTES/reasons OUTPUT=$NOTES/output LEFT=$NOTES/left OUTCOMES=$NOTES/outcomes
mkdir "$OUTCOMES"

# free_segments frees the shared memory of killed servers. They leak it unless they keep it in their data directories
# (dynamic_shared_memory_type = mmap). More than two segments are a failure. One or two can come from initdb, whose
# server runs before any configuration exists and which tests also kill.
free_segments() {
	local left=0 path
	has_own_memory || return 0
	for path in /dev/shm/PostgreSQL.*; do
		[[ -e "$path" ]] || continue
		printf 'freed: %s, shared memory of a server that was killed and does not keep it in its folder\n' "$path" >&2
		rm -f "$path"
		left=$((left + 1))
	done
	((left <= 2))
}

# end_processes kills the processes that work in a directory of this run, or were started from it, and fails if there were any.
end_processes() { # end_processes DIRECTORY
	local left=0 dir
	while read -r dir; do
		printf 'left behind: process %s %s\n' "${dir#/proc/}" "$(tr '\0' ' ' <"$dir/cmdline" 2>/dev/null)" >&2
		kill -KILL "${dir#/proc/}" 2>/dev/null || true
		left=1
	done < <(find /proc/[0-9]*/{cwd,exe} -maxdepth 0 \( -lname "$1" -o -lname "$1/*" \) -printf '%h\n' 2>/dev/null | sort -u)
	return "$left"
}

# sweep clears the temporary directory of processes and files, and fails if anything was left.
sweep() {
	local left=0 entry
	end_processes "$TMPDIR" || left=1
	for entry in "$TMPDIR"/* "$TMPDIR"/.[!.]*; do
		[[ -e "$entry" || -L "$entry" ]] || continue
		printf 'left behind: %s\n' "$entry" >&2
		rm -rf "$entry"
		left=1
	done
	free_segments || left=1
	return "$left"
}

# Tests add their parts of the result tables here, the logs of failures, and notes on repeats. They may run as another
# user. It is outside TMPDIR, where nothing may be left.
TABLES=$(TMPDIR=/tmp mktemp -d)
readonly TABLES
chmod 755 "$TABLES"
# scripts/test-all.sh has one directory of repeats for all its parts.
export REGENT_TEST_KEEP=$TABLES/keep REGENT_TEST_REPEATS=${REGENT_TEST_REPEATS:-$TABLES/repeats}
mkdir -m 1777 "$TABLES"/{conformance,interop,keep,repeats}

# start_ticker shows that a quiet section is running: on a terminal by its name, elsewhere by a line every three minutes.
start_ticker() { # start_ticker SECTION
	if [[ -n $VERBOSE ]]; then return; fi
	(
		begun=$SECONDS next=180
		while sleep 1 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do
			if [[ -t 1 ]]; then
				printf '%-14s ... %5d s\r' "$1" $((SECONDS - begun))
			elif ((SECONDS - begun >= next)); then
				printf '%-14s ... %5d s\n' "$1" "$next"
				next=$((next + 180))
			fi
		done
	) &
	ticker=$!
}

stop_ticker() {
	if [[ -z $ticker ]]; then return; fi
	kill "$ticker" 2>/dev/null || true
	wait "$ticker" 2>/dev/null || true
	ticker=
}

# count prints how many tests and subtests passed according to the files, and how many were left out and passed in none.
count() { # count WHO-RUNS-THE-REST FILE…
	awk -v who="$1" '
		{ outcome = $1; $1 = "" }
		outcome == "passed" { passed[$0] }
		outcome == "left" { left[$0] }
		END {
			for (test in passed) ran++
			for (test in left) if (!(test in passed)) rest++
			if (ran + rest) printf ", %d test%s, %d left to %s", ran, ran == 1 ? "" : "s", rest, who
		}' "${@:2}"
}

# summarize names the repeated tests, and saves the logs of failed and repeated ones.
summarize() {
	local kept
	find "$REGENT_TEST_REPEATS" -type f -exec cut -c 1-400 {} +
	[[ -n "$(ls -A "$REGENT_TEST_KEEP")" ]] || return 0
	kept=$PWD/bin/failed/$(date +%Y%m%d-%H%M%S)-$$
	mkdir -p "$kept"
	cp -r "$REGENT_TEST_KEEP"/. "$kept"
	echo "logs and journals: $kept"
}

ticker=
finish() {
	stop_ticker
	sweep 2>/dev/null || true
	rm -rf "$TMPDIR" "$NOTES" "$TABLES"
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# tier prints the variables that a test needs to run as it does here.
tier() { env | sed -nE '/^(CI|RAPID_SEED|REGENT_TEST_ALL|REGENT_TEST_STRESS|REGENT_POSTGRES)=./p' | sort | tr '\n' ' '; }

# The parts of scripts/test-all.sh have one directory for what they link, and two of them may run at once.
readonly LINKED=${REGENT_TEST_SHARED:-$NOTES}

link_once() { # link_once FILE COMMAND…
	{ flock 9 && { [[ -x $1 ]] || "${@:2}"; }; } 9>"$LINKED/lock"
}

build_tools() {
	CGO_ENABLED=0 link_once "$LINKED/testtool" go build -o "$LINKED/" ./scripts/testtool
	CGO_ENABLED=0 link_once "$LINKED/gotestsum" go build -modfile=internal/tools/go.mod -o "$LINKED/" gotest.tools/gotestsum
}

tests() { # tests SKIPS-MODE ARGUMENTS-OF-GO-TEST…
	local skips=$1 repeat flag events code=0
	shift
	build_tools
	repeat="$(tier)CGO_ENABLED=$CGO_ENABLED GOFLAGS='${GOFLAGS# }' go test -count=1 -timeout $TIMEOUT"
	for flag; do case $flag in -race | -race=true | -short) repeat+=" $flag" ;; esac; done
	events=$(mktemp -p "$NOTES")
	# The section lint has go vet look at everything.
	"$LINKED/gotestsum" --format pkgname --format-icons text --format-hide-empty-pkg --no-color --hide-summary skipped \
		--jsonfile "$events" --raw-command -- go test -json -vet=off -p "$P" -failfast="$FAIL_FAST" \
		-exec "env -u GOGC ${WRAPPER:-} $LINKED/testtool watch ${WATCH:-} $SILENCE" "$@" || code=1
	"$LINKED/gotestsum" tool slowest --threshold 15s --jsonfile "$events" | sed 's/^/slow: /' || true
	"$LINKED/testtool" verdict -skips "$skips" -failures "$REASONS" -outcomes "$OUTCOMES/$section" -repeat "$repeat" <"$events" || code=1
	rm -f "$events"
	return "$code"
}

# concurrent prints the packages whose code or tests start a goroutine or have a lock.
concurrent() {
	grep -rlE --include='*.go' --exclude-dir=testdata --exclude-dir=bin \
		'^[[:space:]]*go (func|[a-zA-Z_.]+\()|\.Go\(|sync\.(Map|Mutex|RWMutex)|"testing/synctest"' . |
		xargs -r -n 1 dirname | sort -u
}

section_setup() { scripts/setup.sh "$NEEDS"; }
section_build() { make build; }
section_lint() { make lint; }
section_vet() { scripts/vet.sh; }
section_architecture() { tests fail -count=1 ./chaos/archtest/; }
# Files that a test generates are checked by that test in a later section.
section_generated() { scripts/check-generated.sh -skip REGENT_GENERATE; }
section_mutants() { go run ./scripts/mutants -sample; }

# Only the long tests of these packages exercise their concurrency. So all their tests run under the race detector,
# and not again without it.
readonly RACED=(./dcs/embedded ./internal/agent)
# The long tests of these packages need no server and no real time.
readonly PURE=(./fsm/... ./dcs/embedded/kv ./internal/config ./internal/config/yamltree ./pgmgr ./pgmgr/{internal/...,restore,upgrade}
	./internal/provision/apply)
# skips says how a skipped test is treated.
skips() { if [[ -n "${CI:-}" ]]; then echo "${SKIPS_IN_CI:-fail}"; else echo report; fi; }

# except prints the packages of its standard input, without those that the arguments name.
except() { xargs go list | grep -vxF "$(go list "$@")"; }

# short runs the short tests of the packages. Many tests wait, so one more package runs than there are cores.
#
# Linking them takes as long as running them, and Go's cache keeps no linked test. So the binaries stay in a cache that all clones
# share, and go test links only the stale ones. It names them after their folders, so packages of one name run in separate rounds.
# The slow packages are late in the alphabet, and start first.
short() { # short -race=true|-race=false PACKAGE…
	local cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent/tests round code=0
	local -a packages
	mkdir -p "$cache"
	exec 8>"$cache/lock"
	flock -n 8 || echo "waiting for another run of the short tests, which has $cache/lock" >&2
	flock -w 1800 8 || { echo "gave up on $cache/lock after 30 minutes" >&2 && return 1; }
	for ((round = 1; code == 0; round++)); do
		mapfile -t packages < <(printf '%s\n' "${@:2}" | sort -r | awk -F/ -v round="$round" '++seen[$NF] == round')
		((${#packages[@]} > 0)) || break
		tests hide -p "$((P + 1))" -short "$1" -count=1 -timeout "$TIMEOUT" -o "$cache/${1#-}-$round/" "${packages[@]}" 8>&- || code=1
	done
	end_processes "$cache" || code=1
	exec 8>&-
	return "$code"
}

# The short tests that no other section of the gate covers: under the race detector where there is concurrency.
# That of chaos/e2e belongs to cluster tests, which are not short.
section_unit() {
	local -a raced plain
	mapfile -t raced < <(concurrent | except "${RACED[@]}" ./chaos/e2e/...)
	mapfile -t plain < <(except "${raced[@]}" "${RACED[@]}" "${PURE[@]}" ./chaos/archtest <<<./...)
	short -race=false "${plain[@]}"
	# The race detector lets each of the many binaries sleep for a second at its end.
	if [[ -z "${REGENT_TEST_ALL:-}" ]]; then export GORACE="atexit_sleep_ms=50 ${GORACE:-}"; fi
	CGO_ENABLED=1 short -race=true "${raced[@]}"
}
section_pure() {
	WRAPPER="nice -n 19 env GOGC=$GOGC" tests "$(skips)" -count=1 -timeout "$TIMEOUT" -skip "^(${REGENT_TEST_ENUMERATIONS:-})\$" "${PURE[@]}"
	# The section race plays only a sample of these.
	if [[ -n "${REGENT_TEST_ALL:-}" ]]; then tests "$(skips)" -count=1 -timeout "$TIMEOUT" -run BrokenLink ./dcs/embedded; fi
}

# scripts/test-all.sh takes each long enumeration of fsm out of the section pure. Here it keeps one core busy, beside another part.
# Its heap is so small that the garbage collector would hardly ever rest.
section_enumeration() { WRAPPER='env GOGC=2000' clusters ./fsm "$REGENT_TEST_NAME"; }

# base prints the commit on which the work began.
base() {
	local name
	for name in ${BASE:-origin/main main}; do
		if git merge-base HEAD "$name" 2>/dev/null; then return; fi
	done
	echo "git has no ${BASE:-main} to compare with: name a commit in BASE, or run \`make test ARGS=unit\`" >&2
	return 1
}

# changed prints the packages with a file that differs from the commit, or is new. A file belongs to the nearest package
# above it. The manual's tests read the pages and the Makefile.
changed() { # changed COMMIT
	local packages
	packages=$(go list -e -f '{{.ImportPath}}' ./... | sed "s|^$(go list -m)/||")
	{ git diff --name-only --no-renames "$1" && git ls-files -o --exclude-standard; } | awk -v packages="${packages//$'\n'/ }" '
		BEGIN { split(packages, names, " "); for (i in names) known[names[i]] }
		/^docs\/|\.md$|^Makefile$/ { print "./chaos/e2e/manual" }
		{ while (sub(/\/[^\/]*$/, "")) if ($0 in known) { if ($0 != "chaos/archtest") print "./" $0; break } }' | sort -u
}

section_changed() {
	local commit names
	local -a packages
	commit=$(base)
	names=$(changed "$commit")
	read -ra packages <<<"${names//$'\n'/ }"
	echo "changed: since ${commit:0:10}: ${packages[*]:-no package}"
	if ((${#packages[@]} > 0)); then tests hide -short -timeout "$TIMEOUT" "${packages[@]}"; fi
}

# alone runs tests that are sensitive to timing. With -p 1, go test neither compiles nor runs another package meanwhile.
alone() { tests "$(skips)" -p 1 -count=1 -timeout "$TIMEOUT" "$@"; }

section_compatibility() { alone ./chaos/e2e/surface; }
# Both packages mostly wait, and only one runs PostgreSQL, so they run side by side once both are compiled.
section_race() {
	CGO_ENABLED=1 go list -race -export -test "${RACED[@]}" >/dev/null
	CGO_ENABLED=1 tests "$(skips)" -race -count=1 -timeout "$TIMEOUT" "${RACED[@]}"
}
# The section pure gets the CPU time that the sections race and keeper leave.
section_long() {
	local code=0
	go list -export -test "${PURE[@]}" ./pgmgr/keeper >/dev/null
	section_pure &
	{ section_race && section_keeper; } || code=1
	wait $! && return "$code"
}
section_keeper() { alone ./pgmgr/keeper; }
section_postgres() { alone ./pgmgr/servertest; }

# clusters runs the named tests of each package, one at a time, in AT_ONCE packages at a time. In CI each of them must run.
clusters() { # clusters ./PACKAGE TEST… [./PACKAGE TEST…]…
	local word names=
	local -a packages=()
	for word; do
		if [[ $word == ./* ]]; then
			packages+=("$word")
		elif grep -q "^func $word(" "${packages[-1]}"/*_test.go; then
			names+="|$word"
		else # go test would pass
			echo "${packages[-1]} has no test $word" >&2
			return 1
		fi
	done
	if [[ -n ${AT_ONCE:-} ]]; then go list -export -test "${packages[@]}" >/dev/null; fi # no compiler runs beside a cluster
	SKIPS_IN_CI=named alone -p "${AT_ONCE:-1}" -parallel 1 -run "^(${names#|})\$" "${packages[@]}"
}

# The failure table's watcher needs a core for itself.
section_failures() { clusters ./chaos/live TestTheFailureTableOn{Etcd,Raft,Consul} TestTheDisturbancesOnEtcd; }
# The commands that can lose data, the archive, a switchover, the latest release, and synchronous mode. These mostly wait.
section_clusters() {
	AT_ONCE=2 clusters ./chaos/e2e/cli TestRestoreToAMomentAndBack TestPgUpgradeChecksAsksAndLosesNothing TestAnOperatorsSession \
		TestTheLeaseOfADeadLeaderIsEnded TestTwoClustersChangeRoles \
		./chaos/e2e/archive TestNoChangeOfThePrimaryLeavesAGap \
		./internal/agent/livetest TestASwitchoverWithAStuckWalsenderLosesNothing \
		./chaos/e2e/interop TestNeighbouringReleasesShareACluster \
		./chaos/e2e/synchronous TestAReplacedPrimaryStopsServing
}
section_production() { clusters ./chaos/live TestTheShortProductionProfileOnRaft; }
section_consumer() { clusters ./chaos/e2e/interop TestAConsumerMissesNoChange; }
section_migration() { clusters ./chaos/e2e/stores TestAMoveBetweenStoresUnderAWriter; }

# How many packages the section live runs at a time under --stress, and how long each may take.
readonly LIVE=${LIVE:-3} LIVE_TIMEOUT=4h
# The slowest packages start first, so that none runs alone at the end. The failure table's watcher needs a core, so
# it runs together with the packages that wait most.
readonly LONG=(./chaos/live ./chaos/e2e/interop ./chaos/e2e/cli ./chaos/e2e/cutover ./chaos/e2e/archive ./chaos/e2e/synchronous ./internal/agent/livetest ./dcs/etcd3 ./dcs/consul ./pgmgr/keeper ./internal/client/stores ./chaos/e2e/manual ./pgmgr/servertest ./chaos/testbed ./chaos/e2e/stores ./internal/sandbox/demo ./chaos/e2e/web ./chaos/e2e/clients)
live_packages() {
	go list "${LONG[@]}"
	except "${RACED[@]}" "${PURE[@]}" "${LONG[@]}" ./chaos/archtest <<<./...
}
# These tests keep all cores busy by themselves, so they run after the others have ended.
readonly ALONE='TestTheShortProductionProfile.*'
# scripts/test-all.sh narrows this section to one part: a package, and perhaps one test of it.
section_live() {
	local -a packages raced=()
	read -ra packages <<<"${REGENT_TEST_PACKAGE:-}"
	if ((${#packages[@]} == 0)); then
		mapfile -t packages < <(live_packages && if [[ -n "${REGENT_TEST_STRESS:-}" ]]; then go list "${RACED[@]}" "${PURE[@]}"; fi)
	fi
	local code=0 later=$ALONE chosen detector=''
	if [[ -n "${REGENT_TEST_NAME:-}" ]] || ! grep -q '/chaos/live$' < <(printf '%s\n' "${packages[@]}"); then later=''; fi
	# Linux shares CPU time between sessions. Each package gets its own session, so that it does not share the compiler's.
	local WATCH=-session
	local -a load=(-p 1 -parallel 1)
	local -x REGENT_CONFORMANCE=$TABLES/conformance REGENT_INTEROP_TABLE=$TABLES/interop
	if [[ -n "${REGENT_TEST_STRESS:-}" ]]; then
		load=(-p "$LIVE")
		# As in the gate, RACED runs under the race detector. Here it does so beside the other packages.
		chosen=$(go list "${packages[@]}")
		mapfile -t raced < <(grep -xF "$(go list "${RACED[@]}")" <<<"$chosen")
		mapfile -t packages < <(except "${RACED[@]}" <<<"$chosen")
	fi
	if [[ -n "${REGENT_TEST_NAME:-}" ]]; then # go test links a package only if the file of its -o is stale
		load+=(-o "$LINKED/${packages[0]##*/}.test")
		link_once "${load[-1]}" go test -vet=off -c -o "${load[-1]}" "${packages[0]}"
	fi
	if ((${#raced[@]} > 0)); then
		CGO_ENABLED=1 tests "$(skips)" -race -count=1 -timeout "$LIVE_TIMEOUT" "${raced[@]}" &
		detector=$!
	fi
	if ((${#packages[@]} > 0)); then
		tests "$(skips)" -count=1 "${load[@]}" -timeout "$LIVE_TIMEOUT" \
			-run "^${REGENT_TEST_NAME:-.*}\$" -skip "^(TestEveryVersion|$later)\$" "${packages[@]}" || code=1
	fi
	if [[ -n $detector ]]; then wait "$detector" || code=1; fi
	if [[ -n "$later" ]]; then alone -run "^$later\$" ./chaos/live || code=1; fi
	scripts/tables.sh "$TABLES" && return "$code"
}

# The other sections run on one PostgreSQL, this one on the oldest and the newest.
section_versions() { env REASONS="$REASONS" scripts/versions.sh "${REGENT_TEST_VERSION:-short}"; }

# show copies a section's output to where it is read.
show() { if [[ -n $VERBOSE ]]; then tee "$OUTPUT" "$1"; else tee "$OUTPUT" >"$1"; fi; }

# The lines that are shown even if a section passes: tests that could not run, and what the set-up could not get or has changed.
readonly NOTEWORTHY='^(skipped: |changed: |setup: (no |wrote |.* failed$))'

# run_section ends the script if the section fails.
run_section() {
	local section=$1 begun=$SECONDS code=0 printer tries rest='make test-all'
	if [[ -n $VERBOSE ]]; then printf '\n== %s\n' "$section"; fi
	: >"$REASONS"
	: >"$OUTCOMES/$section"
	mkdir -p "$LOGS"
	start_ticker "$section"
	# A subshell of its own, so that a failing command inside ends the section; not in a
	# condition, where bash would go on after a failure.
	exec 3> >(show "$LOGS/$section.log")
	printer=$!
	set +e
	(
		set -e
		"section_$section"
	) >&3 2>&1 3>&-
	code=$?
	set -e
	exec 3>&-
	sweep 2>"$LEFT" || code=1 # before waiting for the printer: what was left may still speak to it
	cat "$LEFT" >&2
	for ((tries = 0; tries < 50; tries++)); do
		kill -0 "$printer" 2>/dev/null || break
		sleep 0.1
	done
	stop_ticker
	if ((code == 0)); then
		if grep -q '^skipped: ' "$OUTPUT"; then incomplete+=" $section"; fi
		case $section in unit | changed) rest='make test-all or a longer section' ;; esac
		printf '%-14s ok  %5d s%s\n' "$section" $((SECONDS - begun)) "$(count "$rest" "$OUTCOMES/$section")"
		if [[ -z $VERBOSE ]]; then grep -aE "$NOTEWORTHY" "$OUTPUT" | sed 's/^/    /' || true; fi
		return
	fi
	printf '%-14s FAILED after %d s\n' "$section" $((SECONDS - begun))
	# Where the logs can't be fetched, as in some CI systems, this is all that remains of the failure.
	if [[ -z $VERBOSE && -n "${CI:-}" ]]; then grep -avE '^(PASS |skipped, only in )' "$OUTPUT" || true; fi
	printf '\nWHY:\n'
	if [[ -s "$REASONS" ]]; then cat "$REASONS"; else tail -n 40 "$OUTPUT" | cut -c 1-300; fi
	head -n 15 "$LEFT" | cut -c 1-300
	cp "$OUTPUT" "$REGENT_TEST_KEEP/$section.log"
	if [[ " ${GATE[*]} ${CHECK[*]} pure race keeper mutants consumer migration production " == *" $section "* ]]; then echo "repeat the section: $(tier)make test ARGS=$section"; fi
	summarize
	printf '\nFAILED: %s (%d s)\n' "$section" $((SECONDS - started))
	exit 1
}

# announce says what the whole gate costs. CONTRIBUTING.md is the one place that has the figures.
announce() {
	local takes
	takes=$(grep -m 1 '^.make test. takes ' CONTRIBUTING.md)
	printf '%s\nIt has %d sections. Their output is in %s; VERBOSE=1 prints it.\n' "$takes" "${#GATE[@]}" "$LOGS"
}

main() {
	local name
	local -a sections=("$@")
	if [[ "$*" == --live-packages ]]; then
		live_packages
		return
	fi
	if ((${#sections[@]} == 0)); then sections=("${GATE[@]}"); fi
	for name in "${sections[@]}"; do
		if ! declare -F "section_$name" >/dev/null; then
			printf 'no section %s; there are: %s\n' "$name" "${GATE[*]} vet changed ${BEYOND_THE_GATE[*]}" >&2
			exit 2
		fi
	done
	if (($# == 0)); then announce; fi
	if [[ -z $VERBOSE && " ${sections[*]} " == *' setup '* ]]; then scripts/setup.sh --plan "$NEEDS"; fi
	for name in "${sections[@]}"; do
		run_section "$name"
		if [[ $name == build ]]; then export REGENT_TEST_PROGRAMS=$PWD/bin; fi
	done
	summarize
	if [[ -n $incomplete ]]; then printf '\nSKIPPED tests, which CI runs, are listed above in:%s\n' "$incomplete"; fi
	if (($# == 0)); then
		printf '\nall passed: the gate (%d s)%s\n' $((SECONDS - started)) "$(count 'make test-all' "$OUTCOMES"/*)"
	else
		printf '\nall passed: %s (%d s)\n' "${sections[*]}" $((SECONDS - started))
	fi
}

main "$@"
