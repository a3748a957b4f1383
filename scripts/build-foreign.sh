#!/usr/bin/env bash
# Builds another project's binary as fast as possible. It is never debugged and does little work, so it gets neither
# symbols nor inlining. The standard library is compiled with Regent's flags, so that it is compiled only once.
#
# usage: scripts/build-foreign.sh MODULE-FOLDER ARGUMENTS-OF-GO-BUILD…
set -euo pipefail
module=$1
shift
CGO_ENABLED=0 GOGC=400 exec nice -n 10 go build -C "$module" -trimpath \
	-gcflags='all=-dwarf=false -l' -gcflags=std=-dwarf=false -ldflags '-s -w' "$@"
