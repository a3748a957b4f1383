#!/usr/bin/env bash
# Runs every test, in parts. Most parts mostly wait, so LANES of them (default 2) run at a time. One that checks a limit on
# speed, or keeps all cores busy, runs alone. A skipped test fails its part, as in CI. The exit status is 1 if the last result of
# a chosen part is a failure, even one of an earlier run.
#
# Each part's last pass, and a failure since then, are kept in .git/test-all, so they outlive edits and `make clean`.
# Without git they are in bin/test-all, where the logs always are. An interrupted part keeps the results that it had.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly USAGE='usage: scripts/test-all.sh [--again] [--stalest MINUTES] [--shard I/N] [NAME…]
       scripts/test-all.sh [--again] --qualify
       scripts/test-all.sh --list [--shard I/N] [--qualify | NAME…]

Runs the parts that have no result on this very tree: failed ones, then those that never ran, then the oldest passes.

  NAME               only the part of that name and those below it: chaos/live, chaos/live/TestTheMatrixOfModes, versions
  --again            also the parts that have passed or failed on this tree
  --stalest MINUTES  for about that long, plus the build. A part that last took longer than what is left is skipped and named.
                     A part of unknown length starts if any time is left. No part is cut short.
  --shard I/N        every Nth part, from the Ith on, so that N hosts can share a run
  --qualify          the parts in scripts/qualify.txt. It fails unless each has passed on this commit, without uncommitted changes.
  --list             when and on which commit each part last passed, and whether it has failed since.
                     COMMIT+HASH had uncommitted changes, and COMMIT+edited changed while the part ran.'

# These packages take so long that each of their tests is a part.
readonly SPLIT='^chaos/(live|e2e/(archive|chart|cli|cutover|interop|manual|runbooks|setups|synchronous))$'
# Each of these simulations of fsm is a part too. They play every combination of their faults.
readonly ENUMERATIONS='TestEveryCutOfLinksHeals|TestEveryChangeOfThePrimaryEnds|TestEveryWaitHasAWayOut'
# These run alone, and so does each part whose source asks testset.Timed.
readonly BUSY='^(architecture|generated|lint|mutants|unit|pure|race|internal/cutover|chaos/live/.*)$'
readonly LOGS=bin/test-all LANES=${LANES:-2}

export REGENT_TEST_ALL=yes CI=1

refuse() {
	printf '%s\n\n%s\n' "$1" "$USAGE" >&2
	exit 2
}

# has_git is false for an unpacked release, even inside another repository.
has_git() { [[ -e .git ]] && git rev-parse -q --verify HEAD >/dev/null; }

# tree names the commit plus the uncommitted changes. A file that vanishes meanwhile is no error: editors do that.
tree() {
	local name=no-git changes
	if has_git; then
		name=$(git rev-parse --short=10 HEAD)
		changes=$(git diff --no-ext-diff --binary HEAD && git ls-files -zo --exclude-standard | xargs -0 -r sha256sum -- 2>&1) || true
	else
		changes=$(find . \( -path ./bin -o -path ./dist \) -prune -o -type f -print0 | sort -z | xargs -0 sha256sum 2>&1) || true
	fi
	if [[ -n "$changes" ]]; then printf '%s+%.10s\n' "$name" "$(sha256sum <<<"$changes")"; else echo "$name"; fi
}

# parts prints a line for each part: its name, its section of scripts/test.sh, and the variables that narrow the section.
parts() {
	local module packages package name
	for name in architecture generated lint mutants unit race; do echo "$name $name"; done
	echo "pure pure REGENT_TEST_ENUMERATIONS=$ENUMERATIONS"
	for name in ${ENUMERATIONS//|/ }; do echo "fsm/$name enumeration REGENT_TEST_NAME=$name"; done
	module=$(sed -n 's/^module //p' go.mod)
	packages=$(scripts/test.sh --live-packages) || return
	for package in $packages; do
		package=${package#"$module"/}
		compgen -G "$package/*_test.go" >/dev/null || continue
		if [[ ! $package =~ $SPLIT ]]; then
			echo "$package live REGENT_TEST_PACKAGE=./$package"
			continue
		fi
		sed -nE 's/^func ((Test|Fuzz|Example)\w*)\(.*/\1/p' "$package"/*_test.go | while read -r name; do
			[[ $name == TestMain || $name == TestEveryVersion || $name == TestAListedSetup ]] ||
				echo "$package/$name live REGENT_TEST_PACKAGE=./$package REGENT_TEST_NAME=$name"
		done
		if [[ $package == chaos/e2e/setups ]]; then
			sed -nE "s|^([0-9]+) .*|$package/\1 live REGENT_TEST_PACKAGE=./$package REGENT_TEST_NAME=TestAListedSetup/\1|p" "$package/testdata/setups.txt"
		fi
	done
	for name in 12 13 14 15 16 17 18 19; do echo "versions/$name versions REGENT_TEST_VERSION=$name"; done
}

# alone tells whether a part needs the host for itself.
alone() { # alone NAME
	if [[ $1 =~ $BUSY ]]; then return; fi
	local -a files=("$1"/*_test.go)
	if [[ ${1%/*} =~ $SPLIT ]]; then mapfile -t files < <(grep -l "^func ${1##*/}(" "${1%/*}"/*_test.go); fi
	grep -qs 'testset\.Timed(' /dev/null "${files[@]}"
}

# alone_first moves the parts that run alone to the front. Between the others, each would leave a lane idle until a long part has ended.
alone_first() {
	local name rest others=
	while read -r name rest; do
		if alone "$name"; then echo "$name $rest"; else others+="$name $rest"$'\n'; fi
	done
	printf %s "$others"
}

# choose passes on the parts that the names choose, and fails if a name chooses none.
choose() {
	awk -v names="$*" '
		BEGIN { n = split(names, wanted, " "); for (i = 1; i <= n; i++) gsub(/^\.\/|\/$/, "", wanted[i]) }
		{
			chosen = n == 0
			for (i = 1; i <= n; i++) if (index($1 "/", wanted[i] "/") == 1) chosen = found[i] = 1
			if (chosen) print
		}
		END {
			for (i = 1; i <= n; i++) if (!found[i]) { print "no part " wanted[i] "; --list names them" >"/dev/stderr"; exit 2 }
		}'
}

# remember keeps a result. A pass ends a failure, but --list still shows it, because a rare bug passes most of the time.
remember() { # remember NAME passed|FAILED WHEN SECONDS TREE
	local file=$MEMORY/${1//\//.}
	mkdir -p "$MEMORY"
	echo "$3 $4 $5" >"$MEMORY/.new.$$"
	mv -f "$MEMORY/.new.$$" "$file.$2"
	if [[ $2 == passed && -f $file.FAILED ]]; then mv -f "$file.FAILED" "$file.failed-earlier"; fi
}

# recall sets when, took and on to what remember kept, and fails if there is no such result.
recall() { # recall NAME passed|FAILED
	local file=$MEMORY/${1//\//.}.$2
	when=0 took=0 on=unknown
	[[ -f $file ]] || return
	if [[ "$(<"$file")" =~ ^([0-9]+)\ ([0-9]+)\ (.+)$ ]]; then when=${BASH_REMATCH[1]} took=${BASH_REMATCH[2]} on=${BASH_REMATCH[3]}; fi
}

# survey puts before each part its state, the time of its last result, and its expected seconds (0: unknown).
# The states sort by urgency: FAILED, new (never ran), older (passed on another tree), passed.
survey() {
	local now name rest state last length when took on
	now=$(tree)
	while read -r name rest; do
		state=new last=0 length=0
		if recall "$name" passed; then state=older last=$when length=$took; fi
		if [[ $on == "$now" ]]; then state=passed; fi
		if recall "$name" FAILED; then state=FAILED last=$when length=$((took > length ? took : length)); fi
		echo "$state $last $length $name $rest"
	done
}

list() {
	local state name result when took on
	survey | while read -r state _ _ name _; do
		printf '%-7s %s' "$state" "$name"
		for result in FAILED passed failed-earlier; do
			if recall "$name" $result; then printf '  (last %s on %s, %(%F %R)T, %d s)' "${result,,}" "$on" "$when" "$took"; fi
		done
		echo
	done
}

# summarize fails if a part's last result is a failure. For a release, it also fails if a part has not passed on this tree.
summarize() { # summarize [QUALIFY]
	survey | awk -v tree="$(tree)" -v qualify="${1:-}" '
		{ count[$1]++ }
		$1 == "FAILED" { failed = failed " " $4 }
		END {
			printf "\nparts: %d passed on this tree (%s), %d on an older one, %d never ran, %d failed\n",
				count["passed"], tree, count["older"], count["new"], count["FAILED"]
			if (failed) { print "FAILED:" failed; exit 1 }
			if (qualify && (count["passed"] < NR || tree ~ /\+/)) { print "NOT QUALIFIED: the tree has changed meanwhile"; exit 1 }
			if (qualify) print "qualified: " tree
		}'
}

# stop ends the running commands with their process groups. scripts/test.sh gets 30 s to remove servers, which leave its group.
stop() { # stop STATUS
	local groups group tries
	trap '' HUP INT QUIT TERM
	groups=$(jobs -p)
	for group in $groups; do kill -TERM -- "-$group" 2>/dev/null || true; done
	for group in $groups; do
		for ((tries = 0; tries < 300; tries++)); do
			kill -0 "$group" 2>/dev/null || break
			sleep 0.1
		done
		kill -KILL -- "-$group" 2>/dev/null || true
	done
	printf 'interrupted; the results of finished parts are kept\n' >&2
	exit "$1"
}

# launch starts a command as a background job. Job control gives it a process group, and keeps it from ignoring SIGINT.
launch() { # launch LOG COMMAND…
	mkdir -p "$LOGS"
	set -m
	"${@:2}" >"$1" 2>&1 </dev/null &
	set +m
}

# succeeded waits for a job. Bash would delay traps until a foreground command ends.
succeeded() { # succeeded PID
	local code=0
	wait "$1" || code=$?
	if ((code == 130 || code == 143)); then stop "$code"; fi
	return "$code"
}

explain() { # explain LOG
	if grep -q '^WHY:' "$1"; then sed -n '/^WHY:/,$p' "$1"; else tail -n 15 "$1"; fi
	echo "the log: $1"
}

# running has the name, the start and the tree of each running part, by its process.
declare -A running=()

finish_part() { # finish_part PID
	local name begun on took result=passed
	read -r name begun on <<<"${running[$1]}"
	unset "running[$1]"
	succeeded "$1" || result=FAILED
	took=$(($(date +%s) - begun))
	if [[ "$(tree)" != "$on" ]]; then on=${on%+*}+edited; fi
	remember "$name" "$result" "$begun" "$took" "$on"
	echo "$name: $result, $took s"
	if [[ $result == FAILED ]]; then explain "$LOGS/${name//\//.}.log"; fi
}

# await returns when at most so many parts are running.
await() { # await COUNT
	local pid
	while :; do
		for pid in "${!running[@]}"; do kill -0 "$pid" 2>/dev/null || finish_part "$pid"; done
		if ((${#running[@]} <= $1)); then return; fi
		sleep 0.1
	done
}

# build builds again after an edit, so that a result is that of the tree which it names. A broken build is no part's failure.
built=
build() {
	local begun
	if [[ "$(tree)" == "$built" ]]; then return; fi
	await 0
	built=$(tree) begun=$(date +%s)
	echo "setting up and building $built"
	launch "$LOGS/build.log" scripts/test.sh setup build
	if ! succeeded $!; then
		explain "$LOGS/build.log"
		exit 1
	fi
	# The parts share what the first of them links or packages.
	export REGENT_TEST_PROGRAMS=$PWD/bin REGENT_TEST_SHARED=$PWD/$LOGS/shared
	rm -rf "$REGENT_TEST_SHARED"
	mkdir "$REGENT_TEST_SHARED"
	started=$((started + $(date +%s) - begun)) # the build is not counted
}

start_part() { # start_part NAME SECTION VARIABLES…
	local begun
	build
	begun=$(date +%s)
	echo "$1 …"
	launch "$LOGS/${1//\//.}.log" env "${@:3}" scripts/test.sh "$2"
	running[$!]="$1 $begun $built"
}

# run_parts names each part that a fresher one may have overtaken, or that never fits, so that none starves unnoticed.
run_parts() { # run_parts AGAIN MINUTES
	local again=$1 budget=$(($2 * 60)) queue state length name rest when took on started spent beside skipped=
	local -a how
	queue=$(alone_first | survey | LC_ALL=C sort -s -k 1,1 -k 2,2n) started=$(date +%s)
	while read -r state _ length name rest; do
		if [[ $state == passed && -z $again ]]; then continue; fi
		if [[ -z $again ]] && recall "$name" FAILED && [[ $on == "$(tree)" ]]; then
			echo "$name has failed on this very tree: fix it, or use --again"
			continue
		fi
		beside=$((LANES - 1))
		if alone "$name"; then beside=0; fi
		await "$beside"
		spent=$(($(date +%s) - started))
		if ((budget == 0 || (spent < budget && spent + length <= budget))); then
			if ((budget > 0)) && [[ $state == new ]]; then echo "the next part is of unknown length, and may overrun the time"; fi
			read -ra how <<<"$rest"
			start_part "$name" "${how[@]}"
			await "$beside"
		elif ((spent < budget || length > budget)); then
			skipped+="  $name needs $(((length + 59) / 60)) min"$'\n'
		fi
	done <<<"$queue"
	await 0
	if [[ -n $skipped ]]; then printf '\nThese did not fit, stalest first. Allow more minutes, or run them by name:\n%s' "$skipped"; fi
}

main() {
	local listing='' again='' qualify='' minutes=0 shard=1/1 all chosen
	local -a names=()
	while (($# > 0)); do
		case $1 in
		-h | --help) echo "$USAGE" && exit ;;
		--list) listing=yes ;;
		--again) again=yes ;;
		--qualify) qualify=yes ;;
		--shard)
			if [[ ! ${2:-} =~ ^[1-9][0-9]?/[1-9][0-9]?$ ]] || ((${2%/*} > ${2#*/})); then refuse "--shard needs I/N, such as 1/3, not '${2:-}'"; fi
			shard=$2
			shift
			;;
		--stalest)
			[[ ${2:-} =~ ^[1-9][0-9]{0,5}$ ]] || refuse "--stalest needs a whole number of minutes from 1 on, not '${2:-}'"
			minutes=$2
			shift
			;;
		-* | '') refuse "no option '$1'" ;;
		*) names+=("$1") ;;
		esac
		shift
	done
	if [[ -n $listing && (-n $again || $minutes != 0) ]]; then refuse '--list takes neither --again nor --stalest'; fi
	[[ $LANES =~ ^[1-9][0-9]?$ ]] || refuse "LANES must be a whole number from 1 on, not '$LANES'"
	if [[ -n $qualify ]]; then
		if [[ ${#names[@]} != 0 || $minutes != 0 || $shard != 1/1 ]]; then refuse '--qualify chooses the parts itself'; fi
		if [[ -z $listing && "$(tree)" == *+* ]]; then refuse '--qualify needs a commit, without uncommitted changes'; fi
		mapfile -t names < <(grep -v '^\(#\|$\)' scripts/qualify.txt)
	fi

	MEMORY=$LOGS
	if has_git; then MEMORY=$(git rev-parse --git-common-dir)/test-all; fi
	all=$(parts)
	chosen=$(choose "${names[@]}" <<<"$all" | awk -v i="${shard%/*}" -v n="${shard#*/}" 'NR % n == i % n')
	[[ -n $chosen ]] || refuse "the shard $shard has no part"
	if [[ -n $listing ]]; then
		list <<<"$chosen"
		summarize <<<"$chosen" || true
		exit
	fi
	trap 'stop 129' HUP
	trap 'stop 130' INT
	trap 'stop 131' QUIT
	trap 'stop 143' TERM
	# All parts share the run's two repeats. Tests write here as another user.
	REGENT_TEST_REPEATS=$(TMPDIR=/tmp mktemp -d)
	export REGENT_TEST_REPEATS
	trap 'rm -rf "$REGENT_TEST_REPEATS"' EXIT
	chmod 1777 "$REGENT_TEST_REPEATS"
	run_parts "$again" "$minutes" <<<"$chosen"
	find "$REGENT_TEST_REPEATS" -type f -exec cut -c 1-400 {} +
	summarize "$qualify" <<<"$chosen"
	exit # bash would read on in this file, which may have been edited by now
}

main "$@"
