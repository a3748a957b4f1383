#!/bin/sh
# Boots a machine: what is installed below SYSTEM, read-only, below changes of its own; then systemd as process 1.
# It runs in namespaces that were made for it.
#
# usage: boot.sh SYSTEM FOLDER NAME ADDRESS HIDDEN…
set -e
system=$1 folder=$2 name=$3 address=$4
shift 4

first=yes
if [ -d "$folder/changes" ]; then first=; fi
mkdir -p "$folder/changes" "$folder/work" "$folder/root"
mount -t overlay overlay -o "lowerdir=$system,upperdir=$folder/changes,workdir=$folder/work" "$folder/root"
cd "$folder/root"
mount -t proc proc proc
# The kernel's settings are those of the real machine, and systemd or a package would change them. Only the network's are its own.
mount --bind proc/sys proc/sys
mount --bind proc/sys/net proc/sys/net
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs dev
for device in null zero full random urandom tty; do
	: >"dev/$device"
	mount --bind "/dev/$device" "dev/$device"
done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=0666,mode=620,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ln -s /proc/self/fd/0 dev/stdin
ln -s /proc/self/fd/1 dev/stdout
ln -s /proc/self/fd/2 dev/stderr
# Without lists of packages apt is content with what is installed; there is nobody to ask but a repository on its own disk.
find etc/apt -path 'etc/apt/sources.list*' -type f ! -name own.list -delete
for place in dev/shm run tmp var/lib/apt/lists; do mount -t tmpfs -o mode=1777 tmpfs "$place"; done
chmod 755 run
# Each boot has its own ID, by which a program can tell that the machine was rebooted.
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind -o ro run/boot_id proc/sys/kernel/random/boot_id
mkdir -p "${folder%/*}/share" srv/backup # what all machines of a site have in common, as by NFS
mount --bind "${folder%/*}/share" srv/backup
chmod 777 srv/backup # for PostgreSQL's user, who may not exist yet
for place; do
	if [ -d ".$place" ]; then mount -t tmpfs tmpfs ".$place"; fi # what lies in /tmp can't be seen anyway
done

# A machine on which packages are installed and nothing is set up yet: no service that this one may
# have enabled, and no cluster that Debian has made.
if [ -n "$first" ]; then
	rm -f etc/systemd/system/*.wants/*.service
	for unit in haproxy etcd patroni pgbouncer consul; do rm -f "etc/systemd/system/$unit.service"; done
	rm -rf etc/postgresql/*/main var/lib/postgresql/*/main var/lib/etcd etc/machine-id usr/sbin/policy-rc.d
	rm -f var/lib/man-db/auto-update # an index of all manual pages takes longer than the rest of an installation
	: >etc/machine-id
	# Its sshd has Debian's settings and a key of its own. It has none of the real machine's keys and logins.
	rm -rf root/.ssh etc/ssh/ssh_host_* etc/ssh/ssh_known_hosts etc/ssh/ssh*_config.d/* etc/ssh/sshd_not_to_be_run
	if [ -x usr/sbin/sshd ]; then
		cp usr/share/openssh/sshd_config etc/ssh/
		ssh-keygen -q -t ed25519 -N '' -C '' -f etc/ssh/ssh_host_ed25519_key
		ln -s /lib/systemd/system/ssh.service etc/systemd/system/multi-user.target.wants/
	fi
fi
echo "$name" >etc/hostname
hostname "$name"
printf '127.0.0.1 localhost\n%s %s\n' "$address" "$name" >etc/hosts

mkdir -p mnt/old
pivot_root . mnt/old
export container=regent-test PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
exec chroot . sh -c 'umount -l /mnt/old && exec /lib/systemd/systemd --unit=multi-user.target </dev/null >/dev/null 2>&1'
