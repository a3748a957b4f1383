#!/usr/bin/env bash
# Prints the path of the etcd 3.7 server that the tests use. If it is missing, builds it once into a directory outside
# the clone, which takes about a minute on two cores. All other output goes to standard error. The module in
# internal/tools/etcd pins the version. For `make test-all`, etcdutl is built beside it.
#
#	etcd=$(scripts/etcd-server.sh)
#
# Set REGENT_ETCD_37 to use your own server. (3.4 is Debian's etcd-server, or REGENT_ETCD_34.)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if [[ -n "${REGENT_ETCD_37:-}" ]]; then
	"$REGENT_ETCD_37" --version >/dev/null
	printf '%s\n' "$REGENT_ETCD_37"
	exit
fi

module=internal/tools/etcd
version=$(awk '$1 == "go.etcd.io/etcd/server/v3" && NF > 1 { print substr($2, 2); exit }' "$module/go.mod")
folder=${XDG_CACHE_HOME:-$HOME/.cache}/regent/etcd-$version

build() { # build NAME PACKAGE COMMAND-THAT-PRINTS-THE-VERSION
	local binary=$folder/$1
	if [[ -x "$binary" ]]; then return; fi
	if [[ -n "${FIND_ONLY:-}" ]]; then exit 1; fi # scripts/setup.sh asks what is missing
	mkdir -p "$folder"
	exec 9>"$folder/lock"
	flock 9 # somebody else may be building it
	if [[ -x "$binary" ]]; then return; fi
	echo "etcd-server: building $1 $version into $folder, which takes a minute or two" >&2
	new=$(mktemp "$binary.XXXXXX")
	trap 'rm -f "$new"' EXIT
	scripts/build-foreign.sh "$module" -mod=readonly -o "$new" "$2" >&2
	"$new" "$3" >&2
	chmod 755 "$new"
	mv "$new" "$binary"
}

build etcd go.etcd.io/etcd/server/v3 --version
if [[ -n "${REGENT_TEST_ALL:-}" ]]; then build etcdutl go.etcd.io/etcd/etcdutl/v3 version; fi
printf '%s\n' "$folder/etcd"
