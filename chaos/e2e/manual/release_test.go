package manual

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// A release has all its files, and their checksums. Those for arm64 hold binaries for arm64, and these run. The agent leads
// a cluster of one. Its keeper is this machine's, because the kernel can't start one for arm64 without binfmt_misc.
func TestAReleaseHasItsFilesAndRunsOnArm64(t *testing.T) {
	testset.OnlyAll(t)
	long(t)
	n, work := newNetwork(t), t.TempDir()
	said := here(t, `cp "$(scripts/qemu-program.sh)" "$WORK/qemu"
nice scripts/release.sh 0.1.0-test "$WORK/release"
scripts/release.sh 0.1.0-test "$WORK/release" 2>&1 || true
cd "$WORK/release"
echo "checked: $(sha256sum --check SHA256SUMS | grep -c ': OK$') of $(ls | grep -vc SHA256SUMS)"
tar -xOf regent-*.tgz regent/Chart.yaml | grep '^name:'
cp ./*_arm64.deb ./*.aarch64.rpm ..
for archive in *.tar.gz; do tar -xf "$archive" -C ..; done
cd ..
dpkg-deb -x regent_*.deb deb
mkdir rpm
rpm2cpio regent-*.rpm | cpio -id --quiet --no-absolute-filenames -D rpm
diff -r deb/usr/bin rpm/usr/bin
for program in regent regent-keeper; do cmp deb/usr/bin/$program regent_*_linux_arm64/$program; done
for copy in rpm/usr/share/doc/regent regent_*_linux_arm64; do cmp deb/usr/share/doc/regent/copyright $copy/copyright; done
echo "archive: $(regent_*_linux_amd64/regent version)"
zgrep -c 'keeps one writable' deb/usr/share/man/man1/regent.1.gz
echo "packages: $(dpkg-deb -f regent_*.deb Architecture) $(rpm --dbpath "$WORK/db" -qp --qf '%{ARCH}' regent-*.rpm)"
./qemu deb/usr/bin/regent version
./qemu deb/usr/bin/regent-keeper --version`, "WORK="+work)
	for _, want := range []string{
		"is not empty", "checked: 7 of 7\n", "name: regent\n", "archive: regent version 0.1.0-test\n",
		"packages: arm64 aarch64\n", "\nregent version 0.1.0-test\n", "regent-keeper 0.1.0-test\n",
	} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is not in\n%s", want, said)
		}
	}

	for from, to := range map[string]string{"/qemu": "/opt/qemu", "/deb/usr/bin/regent": "/opt/regent"} {
		if err := n.machine("app").Copy(n.ctx, work+from, to); err != nil {
			t.Fatal(err)
		}
	}
	configure, _, _ := strings.Cut(alone, "systemctl enable")
	n.say("app", configure+`chmod 755 /opt/qemu /opt/regent
systemd-run --unit emulated --uid postgres /opt/qemu /opt/regent agent /etc/regent/patroni.yml`)
	if err := n.run(block{on: []string{"app"}, till: true, text: "/opt/qemu /opt/regent list -f tsv | grep -c 'Leader.running'",
		says: "1\n"}); err != nil {
		t.Fatal(err, n.say("app", "journalctl -o cat -u emulated"))
	}
}
