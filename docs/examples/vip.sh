#!/bin/sh
# vip.sh keeps an address on the host of the primary, for clients that know only one. In patroni.yml, on every member:
#
#   postgresql:
#     callbacks:
#       on_start: /etc/regent/vip.sh
#       on_stop: /etc/regent/vip.sh
#       on_restart: /etc/regent/vip.sh
#       on_role_change: /etc/regent/vip.sh
#
# The agent adds the event, the role and the cluster's name. Address and interface are set here, or stand before those:
# `on_start: /etc/regent/vip.sh 10.0.0.100 eth0`, and so on.
#
# No callback runs if the agent and its keeper are both killed. So have the service manager run `vip.sh check PORT` after the
# agent's end and before its start. That removes the address unless PostgreSQL listens on that port.
#
# It needs `ip` and `ss`; `arping` (Debian: iputils-arping) tells the neighbours at once where the address is now. Other users
# than root need the capabilities CAP_NET_ADMIN and CAP_NET_RAW, or sudo without a password for both programs.
address=10.0.0.100
interface=eth0

if [ $# -eq 5 ] || [ "$#/${3:-}" = 4/check ]; then
	address=$1 interface=$2
	shift 2
fi
if [ $# -ne 3 ] && [ "$#/${1:-}" != 2/check ]; then
	echo "usage: ${0##*/} [ADDRESS INTERFACE] {EVENT ROLE CLUSTER | check PORT}" >&2
	exit 2
fi
PATH=$PATH:/usr/sbin:/sbin
export LC_ALL=C

# may runs a command, by sudo if it isn't permitted without.
may() {
	said=$("$@" 2>&1) && return
	case $said in *permitted*) sudo -n "$@" && return ;; esac
	echo "$said" >&2
	return 1
}

if [ "$1" = check ]; then
	there=$(ip -o address show dev "$interface" to "$address") || exit
	if [ -z "$there" ]; then exit 0; fi
	pg_isready -q -t 1 -h "$address" -p "$2" 2>/dev/null || sleep 0.2 # a server that was just killed listens until it has exited
	listens=$(ss -Hltn "sport = :$2") || exit
	if [ -n "$listens" ]; then exit 0; fi
fi

case $1/$2 in
on_reload/*) ;;
check/* | on_stop/* | */replica | */demoted | */standby_leader)
	there=$(ip -o address show dev "$interface" to "$address") || exit
	if [ -n "$there" ]; then
		may ip address del "$address/32" dev "$interface"
	fi
	;;
*/primary | */master) # Patroni 3 says master
	may ip address replace "$address/32" dev "$interface" || exit
	if command -v arping >/dev/null; then
		may arping -q -c 2 -A -I "$interface" "$address"
	fi
	;;
esac
