#!/usr/bin/env bash
# Prints the path of SeaweedFS's binary, which the tests use as an S3 server. If it is missing, downloads it once from
# conda-forge into a directory outside the clone, which needs micromamba. All other output goes to standard error.
#
# Set REGENT_S3 to the path of a binary to use your own.
#
# Any user may run it. Root downloads to /var/cache/regent, because tests with PostgreSQL run as another user, who
# can't read root's home. Other users download to $XDG_CACHE_HOME/regent or ~/.cache/regent.
set -euo pipefail

readonly version=4.18 # also in chaos/machines/s3server.go

say() { printf 's3-server: %s\n' "$*" >&2; }
found() { [[ -x $1 ]] && printf '%s\n' "$1"; }

if [[ -n "${REGENT_S3:-}" ]]; then
	if found "$REGENT_S3"; then exit; fi
	say "REGENT_S3=$REGENT_S3 is not an executable"
	exit 1
fi

if ((EUID == 0)); then
	cache=/var/cache/regent
else
	cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent
fi
readonly root=$cache/seaweedfs-$version

if found "$root/weed"; then exit; fi
if ! command -v micromamba >/dev/null; then
	say "micromamba is needed to download SeaweedFS, and is not in PATH"
	say "install it, or set REGENT_S3 to the path of SeaweedFS's binary, weed"
	exit 1
fi
mkdir -p "$cache"
exec 9>"$root.lock"
flock 9 # somebody else may be getting it
if found "$root/weed"; then exit; fi

work=$(mktemp -d "$root.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

say "getting SeaweedFS $version from conda-forge into $root"
micromamba create -y -q -p "$work/all" --no-deps --override-channels -c conda-forge "seaweedfs=$version" >&2
mkdir "$work/bin"
mv "$work/all/bin/weed" "$work/bin"
chmod -R a+rX "$work/bin"
"$work/bin/weed" version >&2
rm -rf "$root"
mv "$work/bin" "$root"
found "$root/weed"
