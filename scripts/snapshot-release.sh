#!/usr/bin/env bash
# Records the public surface of a released commit, from git's history, in chaos/e2e/surface/testdata. The tests there
# check every later commit against it. Run it once for each release, and delete the previous snapshot.
#
# usage: scripts/snapshot-release.sh COMMIT
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

commit=$(git rev-parse --verify "$1^{commit}")
readonly target=$PWD/chaos/e2e/surface/testdata/${commit:0:7}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$target" "$work/source"
git archive "$commit" | tar x -C "$work/source"

# Today's tests read the release, so that both sides are read in the same way.
rm -rf "$work/source/chaos/e2e/surface"
mkdir "$work/source/chaos/e2e/surface"
cp chaos/e2e/surface/{surface,values}_test.go "$work/source/chaos/e2e/surface/"
cd "$work/source"
export GOFLAGS='-trimpath -buildvcs=false -gcflags=all=-dwarf=false'
go test ./chaos/e2e/surface -count=1 -run 'Still' -snapshot "$target"
chmod 644 "$target"/*
