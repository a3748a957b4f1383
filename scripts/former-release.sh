#!/usr/bin/env bash
# Prints the directory with regent and regent-keeper of the latest release. Tests run them in one cluster
# with the current code.
# If they are missing, builds them once from git's history into a directory outside the clone, which takes a minute on
# two cores. A shallow clone fetches that commit from its origin.
#
#	folder=$(scripts/former-release.sh)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly release=55181ff82cfb106873aa187a900d140df8bc95f8
folder=${XDG_CACHE_HOME:-$HOME/.cache}/regent/release-${release:0:7}
if [[ ! -x "$folder/regent" ]]; then
	if [[ -n "${FIND_ONLY:-}" ]]; then exit 1; fi # scripts/setup.sh asks what is missing
	mkdir -p "$folder"
	exec 9>"$folder.lock"
	flock 9 # somebody else may be building it
fi
if [[ ! -x "$folder/regent" ]]; then
	repository() { git -c "safe.directory=$PWD" "$@"; }
	has_it() { repository cat-file -e "$release^{commit}" 2>/dev/null; }
	if ! has_it; then timeout 60 git -c "safe.directory=$PWD" fetch -q --no-tags --depth=1 origin "$release" >&2 || true; fi
	if ! has_it; then
		echo "former-release: commit ${release:0:7} isn't in this clone's history: \`git fetch --unshallow\` gets it" >&2
		exit 1
	fi
	echo "former-release: building ${release:0:7} into $folder, which takes a minute or two" >&2
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	mkdir "$work/source" "$work/bin"
	repository archive "$release" | tar x -C "$work/source"
	CGO_ENABLED=0 nice -n 10 go build -C "$work/source" -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags '-s -w' \
		-o "$work/bin/" ./cmd/regent-keeper ./cmd/regent >&2
	chmod 755 "$work"/bin/*
	mv "$work/bin/regent-keeper" "$folder/"
	mv "$work/bin/regent" "$folder/"
fi
printf '%s\n' "$folder"
