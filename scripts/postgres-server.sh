#!/usr/bin/env bash
# Prints the directory of PostgreSQL's binaries for one major version. If they are missing, downloads them once into a
# directory outside the clone, which takes half a minute. Nothing is installed. All other output goes to standard
# error.
#
#	REGENT_POSTGRES=$(scripts/postgres-server.sh 12) make demo
#
# It prefers an installed server, then Debian's packages from the suite that has the version, then conda-forge's if
# micromamba is in PATH. If none is available, it exits with 1.
#
# Any user may run it. Root downloads to /var/cache/regent, because PostgreSQL runs as another user, who can't read
# root's home. Other users download to $XDG_CACHE_HOME/regent or ~/.cache/regent.
# shellcheck disable=SC2317 # the sources are called by their names
set -euo pipefail

readonly oldest=12
version=${1:-}
if [[ ! $version =~ ^[0-9]+$ ]] || ((version < oldest)); then
	echo "usage: scripts/postgres-server.sh VERSION    a major version, $oldest or newer" >&2
	exit 2
fi

say() { printf 'postgres-server: %s\n' "$*" >&2; }

# is_it tests whether a directory has all the required binaries, in that version.
is_it() {
	local program
	for program in initdb postgres pg_ctl psql pg_basebackup pg_rewind pg_controldata pg_waldump; do
		[[ -x "$1/$program" ]] || return 1
	done
	[[ "$("$1/postgres" --version 2>/dev/null)" =~ ^postgres\ \(PostgreSQL\)\ ${version}[^0-9] ]]
}

in_path() { dirname "$(readlink -f "$(command -v initdb)")" 2>/dev/null; }
for bin in "/usr/lib/postgresql/$version/bin" "/usr/pgsql-$version/bin" "$(in_path)"; do
	if is_it "$bin"; then
		printf '%s\n' "$bin"
		exit
	fi
done

if ((EUID == 0)); then
	cache=/var/cache/regent
else
	cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent
fi
readonly root=$cache/postgres-$version
readonly finished=$root/finished # says where the programs are, once they run

# Tests archive this version's WAL, and the host's pgBackRest may be too old for it.
backup=()
if ((version == 18)); then backup=(pgbackrest); fi

# found prints the directory that an earlier run has downloaded.
found() {
	[[ -s "$finished" ]] && is_it "$(<"$finished")" && [[ ! -d "$root/usr" || -x "$(<"$finished")/${backup[0]:-postgres}" ]] && cat "$finished"
}
if found; then exit; fi
if [[ -n "${FIND_ONLY:-}" ]]; then exit 1; fi # scripts/setup.sh asks what is missing
mkdir -p "$cache"
exec 9>"$root.lock"
flock 9 # somebody else may be getting it
if found; then exit; fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# suites prints where Debian has the version: the release that it belongs to, or what comes next.
suites() {
	case $version in
	13) echo bullseye ;;
	15) echo bookworm ;;
	17) echo trixie ;;
	18) echo forky sid ;;
	*) if ((version > 18)); then echo sid experimental; fi ;;
	esac
}

# apt runs one of apt's tools with private lists and a private cache. That needs no privileges, and apt sees no
# package as installed.
apt() {
	local program=$1
	shift
	"$program" -o "Dir::Etc::SourceList=$work/sources" -o Dir::Etc::SourceParts=/dev/null -o "Dir::State=$work/state" \
		-o "Dir::State::Status=$work/state/status" -o "Dir::Cache=$work/cache" -o Acquire::Languages=none \
		-o Acquire::Retries=3 -o APT::Sandbox::User= "$@"
}

# needed prints a package and the libraries that it takes to run. LLVM, which only JIT compilation
# uses, and the languages are left out.
needed() {
	apt apt-cache depends --recurse --no-{recommends,suggests,conflicts,breaks,replaces,enhances} "$@" |
		grep -xE "(postgresql-(client-)?$version|patchelf|pgbackrest|lib[a-z0-9+.-]+)" | grep -vE 'llvm|perl|python' | sort -u
}

# from_debian unpacks Debian's packages. They may need newer libraries than this host has, including the C library, so
# the binaries are patched to use the unpacked libraries.
from_debian() {
	local mirror suite loader program libraries
	local -a from packages
	read -r -a from <<<"$(suites)"
	if ((${#from[@]} == 0)) || ! command -v apt-get >/dev/null || ! command -v dpkg-deb >/dev/null; then return 1; fi
	# One of the two places may not be there, which is no failure.
	mirror=$({ grep -rhoE 'https?://[^] ]+/debian/?( |$)' /etc/apt/sources.list /etc/apt/sources.list.d 2>/dev/null || true; } | head -n 1)
	[[ -n "$mirror" ]] || return 1
	say "getting PostgreSQL $version from Debian's ${from[*]} into $root"
	mkdir -p "$work"/{state/lists/partial,cache/archives/partial,packages} "$root"
	: >"$work/state/status"
	for suite in "${from[@]}"; do
		printf 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] %s %s main\n' "${mirror% }" "$suite"
	done >"$work/sources"
	apt apt-get -qq update >&2 || return 1
	mapfile -t packages < <(needed "postgresql-$version" "postgresql-client-$version" patchelf "${backup[@]}")
	(cd "$work/packages" && apt apt-get -qq download "${packages[@]}" >&2) || return 1
	for program in "$work/packages"/*.deb; do dpkg-deb -x "$program" "$root" || return 1; done

	loader=$(find "$root" -type f \( -name 'ld-linux-*.so.*' -o -name 'ld-2.*.so' \) -print -quit)
	libraries=$(printf '%s:' "$root"/lib/*-linux-gnu "$root"/usr/lib/*-linux-gnu)$root/usr/lib/postgresql/$version/lib
	bin=$root/usr/lib/postgresql/$version/bin
	for program in "${backup[@]}"; do mv "$root/usr/bin/$program" "$bin/" || return 1; done
	rm -f "${bin%/bin}/lib/llvmjit.so" # without it PostgreSQL does without JIT; without LLVM queries would fail
	for program in "$bin"/*; do
		[[ "$(head -c 4 "$program" | tail -c 3)" == ELF ]] || continue
		# RPATH, unlike RUNPATH, also counts for what the server's modules are linked with.
		"$loader" --library-path "$libraries" "$root/usr/bin/patchelf" --set-interpreter "$loader" \
			--force-rpath --set-rpath "$libraries" "$program" || return 1
	done
}

from_conda() {
	command -v micromamba >/dev/null || return 1
	say "getting PostgreSQL $version from conda-forge into $root"
	micromamba create -y -q -p "$root" --override-channels -c conda-forge "postgresql=$version" >&2 || return 1
	bin=$root/bin
}

for source in from_debian from_conda; do
	rm -rf "$root"
	if "$source" && is_it "$bin"; then
		chmod -R a+rX "$root"
		printf '%s\n' "$bin" >"$finished"
		chmod a+r "$finished"
		"$bin/postgres" --version >&2
		printf '%s\n' "$bin"
		exit
	fi
done
rm -rf "$root"
say "PostgreSQL $version can't be had: none is installed, Debian's mirror among apt's sources doesn't" \
	"have it, and micromamba, which would ask conda-forge, isn't in PATH or doesn't find it"
exit 1
