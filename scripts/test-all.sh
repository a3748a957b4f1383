#!/usr/bin/env bash
# Runs every test, in parts. A part that has passed on this tree is not run again, so an interrupted or failed run
# resumes where it ended. The tree is the commit plus the uncommitted changes. A skipped test fails its part, as in
# CI. Each part's log is in bin/test-all/TREE.
#
# A NAME chooses the part of that name and those below it: chaos/live, chaos/live/TestTheMatrixOfModes, versions.
#
# LIVE (3) packages run at a time.
#
# usage: scripts/test-all.sh [--list | --again] [NAME…]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

export REGENT_TEST_ALL=yes CI=1
trap 'exit 130' INT
trap 'exit 143' TERM

# These packages take so long that each of their tests is a part. chaos/e2e/interop is one part, because its tests run
# in parallel.
readonly SPLIT=' chaos/live chaos/e2e/cutover chaos/e2e/cli chaos/e2e/manual '
# These parts need all the CPU time, or rewrite files. Each runs alone, after the others.
readonly ALONE='^(generated|unit|pure|race|lint|mutants|chaos/live/Test[A-Za-z]*ProductionProfile[A-Za-z]*) '
# This package is the busiest. It starts first, so that it has ended before the longest failure table begins.
readonly FIRST=chaos/e2e/cutover
readonly LIVE=${LIVE:-3}

tree() {
	local changes
	changes=$(git diff --binary HEAD && git ls-files -z --others --exclude-standard | xargs -0 -r sha256sum)
	git rev-parse --short=10 HEAD | tr -d '\n'
	if [[ -n "$changes" ]]; then printf '+%.10s' "$(sha256sum <<<"$changes")"; fi
}

# parts prints a line for each part: its name, its section of scripts/test.sh, and the variables that narrow the section.
parts() {
	local module packages package name
	for name in architecture generated unit pure race lint mutants; do echo "$name $name"; done
	module=$(go list -m)
	packages=$(scripts/test.sh --live-packages | grep -vxF "$module/$FIRST")
	for package in $FIRST $packages; do
		package=${package#"$module"/}
		compgen -G "$package/*_test.go" >/dev/null || continue
		if [[ "$SPLIT" != *" $package "* ]]; then
			echo "$package live REGENT_TEST_PACKAGE=./$package"
			continue
		fi
		sed -nE 's/^func ((Test|Fuzz|Example)\w*)\(.*/\1/p' "$package"/*_test.go | while read -r name; do
			[[ $name == TestMain || $name == TestEveryVersion ]] ||
				echo "$package/$name live REGENT_TEST_PACKAGE=./$package REGENT_TEST_NAME=$name"
		done
	done
	for name in 12 13 14 15 16 17 18 19; do echo "versions/$name versions REGENT_TEST_VERSION=$name"; done
}

# choose passes on the parts that the names choose, and fails if a name chooses none.
choose() {
	awk -v names="$*" '
		BEGIN { n = split(names, wanted, " ") }
		{
			chosen = n == 0
			for (i = 1; i <= n; i++) if (index($1 "/", wanted[i] "/") == 1) chosen = found[i] = 1
			if (chosen) print
		}
		END {
			for (i = 1; i <= n; i++) if (!found[i]) { print "no part " wanted[i] "; --list names them" >"/dev/stderr"; exit 2 }
		}'
}

file_of() { printf '%s/%s' "$RESULTS" "${1//\//.}"; }
result_of() { cat "$(file_of "$1").result" 2>/dev/null || echo 'not run'; }

run_part() { # run_part NAME SECTION VARIABLES…
	local name=$1 section=$2 begun=$SECONDS result=passed file
	shift 2
	file=$(file_of "$name")
	rm -f "$file.result"
	env "$@" scripts/test.sh "$section" >"$file.log" 2>&1 </dev/null || result=FAILED
	if [[ "$(tree)" != "$TREE" ]]; then
		echo "the tree changed while $name ran: its result is not kept" >&2
		exit 255 # xargs starts no further part
	fi
	echo "$result, $((SECONDS - begun)) s" >"$file.result"
	printf '%s: %s\n' "$name" "$(result_of "$name")"
	if [[ $result == FAILED ]]; then
		sed -n '/^WHY:/,$p' "$file.log"
		echo "the log: $file.log"
	fi
}

# run_queue runs the parts of one package in order. Two failure tables at once would starve each other's watchers.
run_queue() { # run_queue PARTS PACKAGE
	local -a part
	while read -ra part; do
		if [[ "${part[0]%/[A-Z]*}" == "$2" ]]; then run_part "${part[@]}"; fi
	done <<<"$1"
}

# run_parts runs so many packages at a time. Unlike the shell's background jobs, those of xargs get Ctrl-C.
run_parts() { # run_parts COUNT PARTS
	export -f run_queue run_part tree file_of result_of
	export TREE RESULTS
	cut -d ' ' -f 1 <<<"$2" | sed 's|/[A-Z][^/]*$||' | uniq |
		xargs -r -n 1 -P "$1" bash -euo pipefail -c 'run_queue "$@"' run_queue "$2" || exit 1
}

mode=
case "${1:-}" in --list | --again) mode=$1 && shift ;; esac
TREE=$(tree)
readonly TREE RESULTS=bin/test-all/$TREE
all=$(parts)
chosen=$(choose "$@" <<<"$all")

if [[ $mode == --list ]]; then
	while read -r name _; do printf '%-16s %s\n' "$(result_of "$name")" "$name"; done <<<"$chosen"
	exit
fi

due=$(while read -r name rest; do
	if [[ $mode == --again || "$(result_of "$name")" != passed* ]]; then echo "$name $rest"; fi
done <<<"$chosen")
if [[ -n "$due" ]]; then
	mkdir -p "$RESULTS"
	scripts/test.sh setup build </dev/null
	export REGENT_TEST_PROGRAMS=$PWD/bin
	run_parts "$LIVE" "$(grep -vE "$ALONE" <<<"$due")"
	run_parts 1 "$(grep -E "$ALONE" <<<"$due")"
fi

failed=()
while read -r name _; do
	if [[ "$(result_of "$name")" != passed* ]]; then failed+=("$name"); fi
done <<<"$chosen"
passed=0
while read -r name _; do
	if [[ "$(result_of "$name")" == passed* ]]; then passed=$((passed + 1)); fi
done <<<"$all"
printf '\n%d of all %d parts have passed on %s\n' "$passed" "$(wc -l <<<"$all")" "$TREE"
if ((${#failed[@]} > 0)); then
	printf 'FAILED: %s\n' "${failed[*]}"
	exit 1
fi
