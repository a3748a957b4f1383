#!/bin/sh
# Before the package goes: for good (deb: remove, rpm: 0), or for another version of it.
set -e
case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		# A primary hands over to a replica before its PostgreSQL ends.
		systemctl --quiet disable --now regent.service regent-witness.service regent-pgbouncer.service
	fi
	for name in patroni patronictl; do
		update-alternatives --remove "$name" /usr/bin/regent
	done
	;;
esac
