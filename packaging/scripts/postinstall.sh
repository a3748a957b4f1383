#!/bin/sh
# After an installation or an upgrade, of a deb ($1: configure, $2: the former version) or an rpm ($1: how many there are).
set -e

# The user that PostgreSQL's packages make, for hosts on which they aren't: those of witnesses.
if ! getent passwd postgres >/dev/null; then
	getent group postgres >/dev/null || groupadd --system postgres
	useradd --system --gid postgres --home-dir /var/lib/postgresql --no-create-home --shell /bin/bash \
		--comment 'PostgreSQL administrator' postgres
fi

# The first installation sets owner and mode of the directories. After that they are the administrator's to change.
case $1,${2:-} in
configure, | 1,) first=yes ;;
*) first= ;;
esac
if [ -n "$first" ] || [ ! -d /etc/regent ]; then
	install -d -o root -g postgres -m 2750 /etc/regent # its files hold passwords, for PostgreSQL's group alone
fi
if [ -n "$first" ] || [ ! -d /var/lib/regent ]; then
	install -d -o postgres -g postgres -m 0750 /var/lib/regent
fi

# Where Patroni isn't installed, its commands are Regent's. A dangling link counts as installed: its virtualenv may not be mounted.
for name in patroni patronictl; do
	if [ -e "/usr/bin/$name" ]; then
		continue
	fi
	if [ ! -L "/usr/bin/$name" ] || [ "$(readlink "/usr/bin/$name")" = "/etc/alternatives/$name" ]; then
		update-alternatives --install "/usr/bin/$name" "$name" /usr/bin/regent 10
	fi
done
if [ "$1" = triggered ]; then # somebody has installed or removed Patroni
	exit 0
fi

# The running agent looks at the new program and puts it in its own place; PostgreSQL goes on. A busy agent drops the request.
upgrade_agent() {
	for _ in $(seq 60); do
		said=$(/usr/bin/regent upgrade /etc/regent/patroni.yml 2>&1) && return
		case $said in
		*'not now: '*) sleep 1 ;;
		*) break ;;
		esac
	done
	case $said in
	*'the agent (pid'* | *'the new binary'*) echo "$said" >&2 ;;
	# The unit has another configuration file. systemd before 252 knows no --kill-whom.
	*) systemctl kill --signal=SIGUSR2 --kill-who=main regent.service ;;
	esac
}

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl --quiet is-active regent.service; then
		upgrade_agent
	fi
	# A witness is just restarted. A router keeps running the former binary, because its restart would end all sessions.
	systemctl try-restart regent-witness.service regent-pgbouncer.service 'regent-pgbouncer@*.service'
fi
