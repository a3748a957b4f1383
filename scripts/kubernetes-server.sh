#!/usr/bin/env bash
# Prints the directory of the kube-apiserver and kube-controller-manager that the tests use. If they are missing,
# downloads them once from conda-forge into a directory outside the clone, which needs micromamba. All other output
# goes to standard error.
#
# With the argument "clients", it does the same for helm and kubectl.
#
# Set REGENT_KUBERNETES, or REGENT_KUBERNETES_CLIENTS, to a directory to use your own binaries.
#
# Any user may run it. Root downloads to /var/cache/regent, because tests with PostgreSQL run as another user, who
# can't read root's home. Other users download to $XDG_CACHE_HOME/regent or ~/.cache/regent.
set -euo pipefail

readonly version=1.34.3 helm=4.2.0 # also in internal/sandbox/kube/programs.go

say() { printf 'kubernetes-server: %s\n' "$*" >&2; }

case ${1:-} in
'')
	name=kubernetes-$version chosen=REGENT_KUBERNETES
	programs=(kube-apiserver kube-controller-manager) packages=("kubernetes-server=$version") probe=--version
	;;
clients)
	name=helm-$helm-kubectl-$version chosen=REGENT_KUBERNETES_CLIENTS
	programs=(helm kubectl) packages=("kubernetes-helm=$helm" "kubernetes-client=$version") probe=version
	;;
*)
	say 'usage: scripts/kubernetes-server.sh [clients]'
	exit 2
	;;
esac

# found prints a directory if it has both binaries.
found() { [[ -x "$1/${programs[0]}" && -x "$1/${programs[1]}" ]] && printf '%s\n' "$1"; }

if [[ -n "${!chosen:-}" ]]; then
	if found "${!chosen}"; then exit; fi
	say "$chosen=${!chosen} lacks ${programs[0]} or ${programs[1]}"
	exit 1
fi

if ((EUID == 0)); then
	cache=/var/cache/regent
else
	cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent
fi
readonly root=$cache/$name

if found "$root"; then exit; fi
if ! command -v micromamba >/dev/null; then
	say "micromamba is needed to download ${packages[*]}, and is not in PATH"
	say "install it, or set $chosen to a directory with ${programs[0]} and ${programs[1]}"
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

say "getting ${packages[*]} from conda-forge into $root"
micromamba create -y -q -p "$work/all" --no-deps --override-channels -c conda-forge "${packages[@]}" >&2
mkdir "$work/bin"
mv "$work/all/bin/${programs[0]}" "$work/all/bin/${programs[1]}" "$work/bin"
chmod -R a+rX "$work/bin"
"$work/bin/${programs[0]}" "$probe" >&2
rm -rf "$root"
mv "$work/bin" "$root"
found "$root"
