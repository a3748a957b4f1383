#!/usr/bin/env bash
# Makes sure that this host has what the tests and the demo need.
#
# As root with apt-get, it installs what is missing. It starts no service, and keeps Debian from creating a PostgreSQL
# cluster. Otherwise it prints what to install and exits with 1. If nothing is missing, it says so quickly.
#
# usage: scripts/setup.sh [--plan] [gate|servers]
#
#   gate     also what `make test` runs; some servers are built, which takes minutes, once
#   servers  also what the other tests and the benchmarks run
#   --plan   only says what would be installed and built, which is otherwise said first
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly pg_tools=(initdb postgres pg_ctl pg_basebackup pg_rewind pg_controldata pg_waldump)
readonly pg_min=12 pg_tested=15
readonly policy=/usr/sbin/policy-rc.d
readonly createcluster=/etc/postgresql-common/createcluster.conf

work=$(mktemp -d)
policy_ours=
builder=
cleanup() {
	if [[ -n "$builder" ]]; then kill -- "-$builder" 2>/dev/null || true; fi
	if [[ -n "$policy_ours" ]]; then
		rm -f "$policy"
		if [[ -e "$work/policy-rc.d" ]]; then cp -p "$work/policy-rc.d" "$policy"; fi
	fi
	rm -rf "$work"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# postgres_folder prints a directory with all the required PostgreSQL binaries. It tries the chosen directory, the
# preferred version, the newest version, and then PATH.
postgres_folder() {
	local dir tool major
	local -a candidates=("/usr/lib/postgresql/$pg_tested/bin" "/usr/pgsql-$pg_tested/bin")
	mapfile -t -O "${#candidates[@]}" candidates < <(
		find /usr/lib/postgresql/*/bin /usr/pgsql-*/bin -maxdepth 0 2>/dev/null | sort -rV
	)
	if tool=$(command -v initdb); then candidates+=("$(dirname "$(readlink -f "$tool")")"); fi
	if [[ -n "${REGENT_POSTGRES:-}" ]]; then candidates=("$REGENT_POSTGRES"); fi
	for dir in "${candidates[@]}"; do
		for tool in "${pg_tools[@]}"; do
			[[ -x "$dir/$tool" ]] || continue 2
		done
		major=$("$dir/postgres" --version | sed -E 's/^[^0-9]*([0-9]+).*/\1/')
		if ((major >= pg_min)); then
			printf '%s\n' "$dir"
			return
		fi
	done
	return 1
}

has_locale() { grep -qiE "^$1\.utf-?8\$" <<<"$(locale -a 2>/dev/null)"; }

has_locale_source() { command -v localedef >/dev/null && [[ -e /usr/share/i18n/locales/$1 ]]; }

# missing prints a line for each missing requirement: the Debian packages that provide it, a tab, and its purpose.
missing() {
	command -v go >/dev/null ||
		printf '%s\t%s\n' - "the Go toolchain of go.mod's version or newer (https://go.dev/dl/)"
	postgres_folder >/dev/null ||
		printf '%s\t%s\n' "postgresql-$pg_tested" "PostgreSQL $pg_min or newer ($pg_tested is what is tested), server and client programs"
	if ! command -v gcc >/dev/null || ! [[ -e /usr/include/stdlib.h ]]; then
		printf '%s\t%s\n' 'gcc libc6-dev' 'a C compiler with its headers, for the race detector'
	fi
	[[ -e /etc/ssl/certs/ca-certificates.crt || -d /etc/pki ]] ||
		printf '%s\t%s\n' ca-certificates 'certificates, to download Go modules'
}

# hold_services keeps the packages that are being installed from starting anything.
hold_services() {
	if [[ -n "$policy_ours" ]]; then return; fi
	if [[ -e "$policy" ]]; then cp -p "$policy" "$work/policy-rc.d"; fi
	policy_ours=1
	printf '#!/bin/sh\nexit 101\n' >"$policy"
	chmod 755 "$policy"
	# Debian would otherwise create and start a cluster on port 5432.
	mkdir -p "$(dirname "$createcluster")"
	if ! grep -qsE '^[[:space:]]*create_main_cluster[[:space:]]*=[[:space:]]*false' "$createcluster"; then
		printf 'create_main_cluster = false\n' >>"$createcluster"
		echo "setup: wrote create_main_cluster = false to $createcluster"
	fi
}

run_logged() {
	if ! "$@" >"$work/log" 2>&1; then
		cat "$work/log" >&2
		echo "setup: this failed: $*" >&2
		exit 1
	fi
}

install_packages() {
	echo "setup: installing $*"
	hold_services
	export DEBIAN_FRONTEND=noninteractive UCF_FORCE_CONFFOLD=1
	local -a options=(-y -q -o DPkg::Lock::Timeout=300 -o Acquire::Retries=3 -o Dpkg::Options::=--force-confold)
	run_logged apt-get "${options[@]}" update
	local had_sshd=
	if [[ -x /usr/sbin/sshd ]]; then had_sshd=1; fi
	run_logged apt-get "${options[@]}" --no-install-recommends install "$@"
	# Only the simulated hosts run it. This host must not accept logins after its next boot.
	if [[ -z $had_sshd && -x /usr/sbin/sshd ]]; then run_logged systemctl --root=/ disable ssh.service; fi
}

# add_locale generates a locale that configurations in the tests use. The gate substitutes another one where the script
# can't install it.
add_locale() {
	if has_locale "$1"; then return; fi
	if ! has_locale_source "$1"; then install_packages locales; fi
	run_logged localedef -i "$1" -f UTF-8 "$1.UTF-8"
}

# In a pipe with `grep -q`, which ends at the first match, etcd would sometimes fail at its next line.
has_etcd34() { [[ "$("${REGENT_ETCD_34:-etcd}" --version 2>/dev/null)" == 'etcd Version: 3.4.'* ]]; }

# Patroni for mixed clusters, with its etcd and Consul clients. It is installed without its Recommends and under
# hold_services, so no service starts.
readonly patroni_packages=(patroni python3-etcd python3-consul)

# has_patroni asks the interpreter that Patroni itself runs on whether it has the clients.
has_patroni() {
	local program
	program=$(command -v patroni) && command -v patronictl >/dev/null || return 1
	"$(sed -n '1s/^#! *//p' "$program")" -c 'import etcd, consul' 2>/dev/null
}

has_pgbackrest() { command -v pgbackrest >/dev/null; }

has_barman() { command -v barman >/dev/null && command -v barman-wal-restore >/dev/null; }

has_pg_cron() { [[ -e /usr/lib/postgresql/15/lib/pg_cron.so ]]; }

has_extensions() { [[ -e /usr/lib/postgresql/15/lib/postgis-3.so && -e /usr/lib/postgresql/15/lib/pg_partman_bgw.so ]]; }

has_pgcopydb() { command -v pgcopydb >/dev/null; }

has_kdc() { [[ -x /usr/sbin/krb5kdc && -x /usr/sbin/kadmin.local ]] && command -v kinit >/dev/null; }

has_haproxy() { command -v haproxy >/dev/null; }

has_pgbouncer() { command -v pgbouncer >/dev/null; }

# has_system tests for the tools that boot and query the simulated hosts.
has_system() { [[ -x /lib/systemd/systemd ]] && command -v nsenter >/dev/null && [[ -x /bin/kill ]]; }

has_sshd() { [[ -x /usr/sbin/sshd ]] && command -v ssh >/dev/null; }

has_sudo() { command -v sudo >/dev/null; }

has_ansible() { command -v ansible-playbook >/dev/null; }

has_curl() { command -v curl >/dev/null; }

has_image_tools() { command -v buildah >/dev/null && command -v debootstrap >/dev/null && command -v gpg-agent >/dev/null; }

has_browser() { command -v chromium >/dev/null && command -v chromedriver >/dev/null && command -v certutil >/dev/null; }

has_prometheus() { command -v prometheus >/dev/null && command -v promtool >/dev/null; }

has_rpm() { command -v rpm >/dev/null; }

has_cpio() { command -v rpm2cpio >/dev/null && command -v cpio >/dev/null; }

# has_address_tools tests for ip and arping, with which docs/examples/vip.sh moves a virtual IP.
has_address_tools() { command -v ip >/dev/null && command -v arping >/dev/null; }

has_iptables() { [[ -x /usr/sbin/iptables ]]; }

has_tmux() { command -v tmux >/dev/null; }

has_shells() { command -v zsh >/dev/null && command -v fish >/dev/null && [[ -e /usr/share/bash-completion/bash_completion ]]; }

has_jdbc() { [[ -z "${REGENT_TEST_ALL:-}" ]] || { command -v javac >/dev/null && [[ -e /usr/share/java/postgresql.jar ]]; }; }

# What the tests of `make test` run. Each line has a check, Debian 12's packages, and a description.
needs=(
	'has_etcd34|etcd-server|etcd 3.4 (another one: REGENT_ETCD_34)'
	'has_pgbouncer|pgbouncer|PgBouncer, which the manual puts before a cluster'
	'has_pgbackrest|pgbackrest|pgBackRest, from which clusters and replicas are made'
	'has_system|systemd util-linux procps|systemd, nsenter or kill, with which the unit is checked and the manual is followed'
	'has_sshd|openssh-server openssh-client|sshd or no ssh, by which regent apply reaches the simulated hosts'
	'has_sudo|sudo|sudo, for a login to a simulated host that is not root'
	'has_tmux|tmux|tmux, in which prompts are tried'
	'has_rpm|rpm|rpm, which must sort the versions of the packages'
)

# What only the other tests run.
readonly beyond_the_gate=(
	"has_patroni|${patroni_packages[*]}|Patroni for mixed clusters"
	'has_haproxy|haproxy|HAProxy, which clients use'
	'has_kdc|krb5-kdc krb5-admin-server krb5-user|Kerberos server, by which members log in'
	'has_barman|barman barman-cli|Barman, which streams WAL and makes backups'
	'has_pg_cron|postgresql-15-cron|pg_cron, whose jobs must not run during a hold'
	'has_extensions|postgresql-15-postgis-3 postgresql-15-partman|PostGIS or no pg_partman, which are imported'
	'has_pgcopydb|pgcopydb|pgcopydb, beside which the import is timed'
	'has_address_tools|iproute2 iputils-arping|ip or no arping, which move an address'
	'has_iptables|iptables|iptables, which puts a firewall between members'
	'has_ansible|ansible-core|Ansible, which runs the playbook of the manual'
	'has_curl|curl|curl, for machines on which the manual is followed'
	'has_browser|chromium chromium-driver libnss3-tools|Chromium, ChromeDriver or certutil, with which the web page is tried'
	'has_prometheus|prometheus|Prometheus or no promtool, on which dashboard and alerts are tried'
	'has_shells|zsh fish bash-completion|zsh, fish or bash-completion, in which completion is tried'
	'has_jdbc|default-jdk-headless libpostgresql-jdbc-java|Java or no JDBC driver, whose recipe the full set of tests runs'
	'has_cpio|rpm2cpio cpio|rpm2cpio or no cpio, by which the rpm is looked into'
	'has_image_tools|buildah debootstrap crun gpg gpg-agent|buildah, debootstrap or gpg, which make an image'
)

# lacking calls a function with the packages and the description of each missing requirement.
lacking() {
	local line check names what PATH=$PATH:/usr/sbin:/sbin # where servers lie, also for who isn't root
	for line in "${needs[@]}"; do
		IFS='|' read -r check names what <<<"$line"
		"$check" || "$1" "$names" "$what"
	done
}

# built_servers compiles the servers that Debian doesn't package. That takes minutes, once.
built_servers() {
	local script code=0
	for script in scripts/etcd-server.sh scripts/consul-server.sh; do
		if ! "$script" >/dev/null; then
			echo "setup: $script failed" >&2
			code=1
		fi
	done
	scripts/former-release.sh >/dev/null || echo 'setup: scripts/former-release.sh failed' >&2 # its tests fail, and say why
	return "$code"
}

# store_servers gets the stores' servers, downloading while it compiles. A missing server is a failure only in CI.
# Elsewhere the tests that need it are skipped with a reason.
store_servers() {
	local version code=0
	local -a packages=()
	want() { read -r -a names <<<"$1" && packages+=("${names[@]}"); }
	complain() { echo "setup: no $2 (Debian 12: apt-get install $1)" >&2 && code=1; }
	set -m # a group of its own, which cleanup can end
	built_servers &
	builder=$!
	set +m
	lacking want
	if ((${#packages[@]} > 0)) && [[ -n "$1" ]]; then
		apt-get -q update >/dev/null 2>&1 || true # a bare machine knows no packages yet
		if apt-cache show "${packages[@]}" >/dev/null 2>&1; then install_packages "${packages[@]}"; fi
	fi
	lacking complain
	# `make test` uses only the versions of Debian's supported releases. The others come from suites that change daily
	# or are being retired, or from conda-forge.
	for version in 15 17; do # between which pg-upgrade is tested; 17 synchronizes slots
		scripts/postgres-server.sh "$version" >/dev/null || { echo "setup: no PostgreSQL $version" >&2 && code=1; }
	done
	if [[ -n "${REGENT_TEST_ALL:-}" ]]; then
		for version in 13 14 16 18; do scripts/postgres-server.sh "$version" >/dev/null || code=1; done
		for version in 12 19; do # scripts/versions.sh says what becomes of one that can't be had
			scripts/postgres-server.sh "$version" >/dev/null || true
		done
		scripts/qemu-program.sh >/dev/null || code=1 # for the binaries for arm64
		scripts/kubernetes-server.sh >/dev/null || code=1
		scripts/kubernetes-server.sh clients >/dev/null || code=1
		scripts/s3-server.sh >/dev/null || code=1
		if [[ -n "$1" ]] && has_image_tools; then
			scripts/image-root.sh prepare 2>"$work/log" || { cat "$work/log" >&2 && code=1; }
		fi
	fi
	wait "$builder" || code=1
	builder=
	if ((code != 0)) && [[ -n "${CI:-}" ]]; then exit 1; fi
	if ((code == 0)); then echo "setup: what only the tests need is here"; fi
}

# report formats the output of missing for a person who will install the packages.
report() {
	local names what
	echo 'setup: this machine lacks:'
	while IFS=$'\t' read -r names what; do
		printf '  %s\n' "$what"
		if [[ $names != - ]]; then printf '      Debian: apt-get install %s\n' "$names"; fi
	done
	echo 'setup: install it, or run this again as root on Debian to have it installed'
}

# plan says what this run will install, download and build. The times are those of two cores.
plan() { # plan MAY-INSTALL SCOPE
	local wanted='' seconds=0 list=''
	step() { list+="  $2"$'\n' seconds=$((seconds + $1)); }
	name() { wanted+=" $1"; }
	if [[ -n $1 ]]; then
		wanted=$(missing | awk -F '\t' '$1 != "-" { printf " %s", $1 }')
		if [[ -n $2 ]]; then lacking name; fi
		if ! has_locale zh_CN || ! has_locale de_DE; then
			if ! has_locale_source zh_CN; then name locales; fi
			step 10 'generate the locales zh_CN and de_DE'
		fi
		if [[ -n $wanted ]]; then step $((20 + 5 * $(wc -w <<<"$wanted"))) "install Debian's packages:$wanted"; fi
	fi
	if [[ -n $2 ]]; then
		local -x FIND_ONLY=yes
		local cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent
		scripts/postgres-server.sh 17 &>/dev/null || step 30 'download PostgreSQL 17, without installing it'
		scripts/etcd-server.sh &>/dev/null || step 70 "build etcd 3.7 into $cache"
		scripts/consul-server.sh &>/dev/null || step 180 "build Consul into $cache"
		scripts/former-release.sh &>/dev/null || step 50 "build Regent's latest release into $cache"
	fi
	if [[ -n $list ]]; then printf 'setup: once, in about %d min, this will\n%s' $(((seconds + 59) / 60)) "$list"; fi
	if [[ -n $2 && -n "${REGENT_TEST_ALL:-}" ]]; then
		echo 'setup: unless they are here, this will download the other versions of PostgreSQL, qemu, Kubernetes, helm, SeaweedFS and Debian'
	fi
}

main() {
	local lines may_install='' only_plan=''
	if [[ ${1:-} == --plan ]]; then only_plan=1 && shift; fi
	case ${1:-} in
	'' | gate) ;;
	servers) needs+=("${beyond_the_gate[@]}") ;;
	*) echo 'usage: scripts/setup.sh [--plan] [gate|servers]' >&2 && exit 2 ;;
	esac
	if [[ $EUID -eq 0 ]] && command -v apt-get >/dev/null; then may_install=1; fi
	plan "$may_install" "${1:-}"
	if [[ -n $only_plan ]]; then return; fi
	lines=$(missing)
	if [[ -n "$lines" && (-z "$may_install" || "$lines" == -* || "$lines" == *$'\n'-*) ]]; then
		report <<<"$lines" >&2
		exit 1
	fi
	if [[ -n "$lines" ]]; then
		local -a packages
		read -r -a packages <<<"$(cut -f 1 <<<"$lines" | tr '\n' ' ')"
		install_packages "${packages[@]}"
		lines=$(missing)
		if [[ -n "$lines" ]]; then
			echo 'setup: still missing after the installation:' >&2
			report <<<"$lines" >&2
			exit 1
		fi
	fi
	if [[ -n "$may_install" ]]; then add_locale zh_CN && add_locale de_DE; fi
	if [[ -n ${1:-} ]]; then store_servers "$may_install"; fi
	echo "setup: complete; PostgreSQL in $(postgres_folder)"
}

main "$@"
