#!/usr/bin/env bash
# Prints the directory of the kube-apiserver and kube-controller-manager that the tests use. If they are missing,
# downloads them once from conda-forge into a directory outside the clone, which needs micromamba. All other output
# goes to standard error.
#
# Set REGENT_KUBERNETES to a directory to use your own binaries.
#
# Any user may run it. Root downloads to /var/cache/regent, because tests with PostgreSQL run as another user, who
# can't read root's home. Other users download to $XDG_CACHE_HOME/regent or ~/.cache/regent.
set -euo pipefail

readonly version=1.34.3 # also in internal/lab/kube/programs.go

say() { printf 'kubernetes-server: %s\n' "$*" >&2; }

# found prints a directory if it has both binaries.
found() { [[ -x "$1/kube-apiserver" && -x "$1/kube-controller-manager" ]] && printf '%s\n' "$1"; }

if [[ -n "${REGENT_KUBERNETES:-}" ]]; then
	if found "$REGENT_KUBERNETES"; then exit; fi
	say "REGENT_KUBERNETES=$REGENT_KUBERNETES lacks kube-apiserver or kube-controller-manager"
	exit 1
fi

if ((EUID == 0)); then
	cache=/var/cache/regent
else
	cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent
fi
readonly root=$cache/kubernetes-$version

if found "$root"; then exit; fi
if ! command -v micromamba >/dev/null; then
	say "micromamba is needed to download Kubernetes $version, and is not in PATH"
	say "install it, or set REGENT_KUBERNETES to a directory with kube-apiserver and kube-controller-manager"
	exit 1
fi
mkdir -p "$cache"
exec 9>"$root.lock"
flock 9 # somebody else may be getting it
if found "$root"; then exit; fi

work=$(mktemp -d "$root.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

say "getting Kubernetes $version from conda-forge into $root"
micromamba create -y -q -p "$work/all" --no-deps --override-channels -c conda-forge "kubernetes-server=$version" >&2
mkdir "$work/bin"
mv "$work"/all/bin/kube-{apiserver,controller-manager} "$work/bin"
chmod -R a+rX "$work/bin"
"$work/bin/kube-apiserver" --version >&2
rm -rf "$root"
mv "$work/bin" "$root"
found "$root"
