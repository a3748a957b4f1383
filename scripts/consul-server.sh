#!/usr/bin/env bash
# Prints the path of the Consul server that the tests use. If it is missing, builds it once into a directory outside
# the clone, which takes about three minutes on two cores. All other output goes to standard error.
#
#	consul=$(scripts/consul-server.sh)
#
# The module in internal/tools/consul pins the version. Set CONSUL_BIN to use your own server.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if [[ -n "${CONSUL_BIN:-}" ]]; then
	"$CONSUL_BIN" version >/dev/null
	printf '%s\n' "$CONSUL_BIN"
	exit
fi

module=internal/tools/consul
version=$(awk '$1 == "github.com/hashicorp/consul" { print substr($2, 2); exit }' "$module/go.mod")
folder=${XDG_CACHE_HOME:-$HOME/.cache}/regent/consul-$version
binary=$folder/consul
if [[ -x "$binary" ]]; then
	printf '%s\n' "$binary"
	exit
fi
if [[ -n "${FIND_ONLY:-}" ]]; then exit 1; fi # scripts/setup.sh asks what is missing

mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9 # somebody else may be building it
if [[ ! -x "$binary" ]]; then
	echo "consul-server: building Consul $version into $folder, which takes some minutes" >&2
	new=$(mktemp "$folder/consul.XXXXXX")
	source=$(mktemp -d)
	trap 'rm -rf "$new" "$source"' EXIT
	cp -r "$module/." "$source"
	go mod vendor -C "$source" >&2
	# Imports that only register something are a third of what would be compiled: all of Envoy's types, and logins by Kubernetes.
	consul=$source/vendor/github.com/hashicorp/consul
	rm "$consul"/{agent/xds,troubleshoot/proxy}/z_xds_packages.go
	sed -i '\|_ ".*/kubeauth"|d' "$consul/agent/consul/acl_authmethod.go"
	scripts/build-foreign.sh "$source" -mod=vendor -o "$new" github.com/hashicorp/consul >&2
	"$new" version >&2
	chmod 755 "$new"
	mv "$new" "$binary"
fi
printf '%s\n' "$binary"
