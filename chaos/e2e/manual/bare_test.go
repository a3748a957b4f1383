package manual

import (
	"flag"
	"testing"
)

var bare = flag.String("bare", "",
	"machines boot a bare Debian 12, which is made in this directory (an absolute path) unless it is there, and stays")

// system returns the directory that machines boot from. Normally that is this host's root, where everything is already
// installed. That is fast, but it hides a package that a page forgets to install, and what a package asks or starts
// during installation. A bare system reveals those. It has the manual's packages in a local repository.
func system(t *testing.T) string {
	t.Helper()
	if *bare == "" {
		return "/"
	}
	here(t, `test ! -e "$BARE/etc/apt/sources.list.d/own.list" || exit 0
mkdir "$BARE"
unshare --mount debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,apt-utils bookworm "$BARE"
cp -r /etc/apt "$BARE/etc/" # where packages are had from here
chroot "$BARE" sh -ec 'mkdir -p /srv/packages/partial && cd /srv/packages
apt-get update
apt-get install -y --download-only -o Dir::Cache::archives=/srv/packages procps postgresql haproxy pgbouncer pgbackrest barman prometheus curl iproute2 iputils-arping
apt-ftparchive packages . >Packages
echo "deb [trusted=yes] file:/srv/packages ./" >/etc/apt/sources.list.d/own.list'`, "BARE="+*bare)
	return *bare
}
