package manual

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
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
	return makeBare(t, *bare)
}

// bareSystem is a bare system, which is kept beside the servers that the tests download.
func bareSystem(t *testing.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	return makeBare(t, cmp.Or(*bare, filepath.Join(cache, "regent", "bare-bookworm")))
}

func makeBare(t *testing.T, dir string) string {
	t.Helper()
	here(t, `if [ -e "$BARE/etc/apt/sources.list.d/own.list" ]; then
	test ! -x "$BARE/usr/sbin/sshd" || exit 0
	rm -rf --one-file-system "$BARE" # this script has made it, without sshd
fi
mkdir -p "$(dirname "$BARE")"
draft=$(mktemp -d "$BARE.XXXXXX")
trap 'rm -rf "$draft"' EXIT
chmod 755 "$draft"
unshare --mount debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,apt-utils,openssh-server,sudo bookworm "$draft"
cp -r /etc/apt "$draft/etc/" # where packages are had from here
chroot "$draft" sh -ec 'mkdir -p /srv/packages/partial && cd /srv/packages
apt-get update
apt-get install -y --download-only -o Dir::Cache::archives=/srv/packages procps postgresql postgresql-client haproxy pgbouncer pgbackrest \
	barman prometheus curl iproute2 iputils-arping ansible-core
apt-ftparchive packages . >Packages
echo "deb [trusted=yes] file:/srv/packages ./" >/etc/apt/sources.list.d/own.list'
mv -T "$draft" "$BARE"`, "BARE="+dir)
	return dir
}
