#!/bin/sh
# Before the package goes: for good (deb: remove, rpm: 0), or for another version of it.
set -e

# release_name gives one of Patroni's command names back, if Regent has it.
release_name() {
	path=/usr/bin/$1
	# Red Hat's alternatives fails for a name that it doesn't know.
	if ! update-alternatives --display "$1" 2>/dev/null | grep -q '^/usr/bin/regent '; then
		return 0
	fi
	# Somebody may have installed Patroni over Regent's link. alternatives would delete that, so a hard link keeps it.
	kept=
	if { [ -e "$path" ] || [ -L "$path" ]; } && [ "$(readlink "$path")" != "/etc/alternatives/$1" ]; then
		kept=$path.regent-kept
		ln -PfT "$path" "$kept"
	fi
	update-alternatives --remove "$1" /usr/bin/regent
	if [ -n "$kept" ]; then
		ln -PfT "$kept" "$path"
		rm "$kept"
	fi
}

case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl --quiet disable --now regent-backup.timer regent-backup-verify.timer regent-backup-first.service
		systemctl --quiet stop regent-backup-overdue.timer regent-backup.service regent-backup-overdue.service regent-backup-verify.service
		# A primary hands over to a replica before its PostgreSQL ends.
		systemctl --quiet disable --now regent.service regent-witness.service regent-pgbouncer.service
		systemctl --quiet stop 'regent-router@*.service' 'regent-pool@*.service' 'regent-pgbouncer@*.service'
		systemctl --quiet disable regent-router@.service regent-pool@.service
	fi
	for name in patroni patronictl; do
		release_name "$name"
	done
	;;
esac
