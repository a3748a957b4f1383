package manual

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// redHatAlternatives stands in for Red Hat's alternatives, which Debian doesn't have. It is Debian's, with the two differences
// that matter: an unknown name is exit code 2, and the removal of a name deletes whatever lies at its path.
const redHatAlternatives = `mv /usr/bin/update-alternatives /usr/bin/debian-alternatives
cat > /usr/sbin/update-alternatives <<'END'
#!/bin/sh
case $1 in --remove | --display) test -e "/var/lib/dpkg/alternatives/$2" || exit 2 ;; esac
if [ "$1" = --remove ]; then rm -f "/usr/bin/$2"; fi
exec debian-alternatives "$@"
END
chmod 755 /usr/sbin/update-alternatives
`

// A packager has the commands by which one format is installed, upgraded and removed. rpm doesn't know what dpkg has
// installed, and so can't check dependencies. A reinstallation runs the scripts of both sides with the arguments of an upgrade.
type packager struct{ format, machine, prepare, install, upgrade, remove, gone string }

var packagers = []packager{
	{"deb", "pg1", "", "dpkg -i /opt/regent.deb", "dpkg -i /opt/regent.deb", "dpkg --purge regent", "! dpkg -s regent"},
	{"rpm", "pg2", redHatAlternatives, "rpm -i --nodeps /opt/regent.rpm", "rpm --reinstall --nodeps /opt/regent.rpm", "rpm -e regent",
		"! rpm -q regent"},
}

// Installation, upgrade and removal leave alone what an administrator has put there.
func TestPackagesKeepWhatIsNotTheirs(t *testing.T) {
	long(t)
	n := newNetwork(t)
	for _, p := range packagers {
		if err := n.machine(p.machine).Copy(n.ctx, packages(t, p.format), "/opt/regent."+p.format); err != nil {
			t.Fatal(err)
		}
		n.say(p.machine, "rm -f /usr/bin/patroni /usr/bin/patronictl; mkdir -p /opt/venv; echo pip > /opt/venv/patroni\n"+p.prepare)
		step := func(what, script, look, want string) {
			t.Helper()
			// rpm ends with 0 after a failed script of an installation, and only says so.
			if said := n.say(p.machine, script); strings.Contains(said, "scriptlet failed") {
				t.Errorf("%s, %s: %s", p.format, what, said)
			}
			if got := n.say(p.machine, look); got != want {
				t.Errorf("%s, %s: got\n%swant\n%s", p.format, what, got, want)
			}
		}
		const (
			names  = `for f in /usr/bin/patroni*; do case $f in *patroni | *patronictl | *kept) if [ -L $f ]; then readlink $f; elif [ -e $f ]; then cat $f; fi; esac; done`
			modes  = "stat -c '%U:%G %a' /etc/regent /var/lib/regent"
			theirs = "ln -sf /opt/venv/patroni /usr/bin/patroni; rm -f /usr/bin/patronictl; echo pip > /usr/bin/patronictl\n"
			kept   = "/opt/venv/patroni\npip\n"
			ours   = "/etc/alternatives/patroni\n/etc/alternatives/patronictl\n"
			empty  = "rm /usr/bin/patroni /usr/bin/patronictl\n"
		)
		remove := p.remove + "\n" + p.gone + " || exit 1\ntest ! -e /usr/bin/regent && test ! -L /etc/alternatives/patroni"

		step("installed beside Patroni", theirs+p.install, names+"\n"+modes, kept+"root:postgres 2750\npostgres:postgres 750\n")
		step("upgraded", "chown postgres:root /etc/regent /var/lib/regent; chmod 00700 /etc/regent /var/lib/regent\n"+p.upgrade,
			names+"\n"+modes, kept+"postgres:root 700\npostgres:root 700\n")
		const timers = "systemctl is-active regent-backup{,-overdue}.timer || true; ls /etc/systemd/system/*.wants | grep regent || true"
		step("no timer runs by default", "true", timers, "inactive\ninactive\n")
		step("one timer starts both", "systemctl enable --now regent-backup.timer\n"+p.upgrade, timers, "active\nactive\nregent-backup.timer\n")
		step("removed beside Patroni", remove, names+"\n"+timers, kept+"inactive\ninactive\n")

		step("installed alone", empty+p.install, names+"\npatroni --version | cut -c 1-9", ours+"patroni 4\n")
		step("upgraded alone", p.upgrade, names, ours)
		step("removed after Patroni was installed over its links", theirs+remove, names, kept)

		step("installed beside a dangling link", empty+"ln -s /not/mounted /usr/bin/patroni\n"+p.install, names,
			"/not/mounted\n/etc/alternatives/patronictl\n")
		step("removed beside a dangling link", remove, names, "/not/mounted\n")
	}
}

// Every link of the manual, as the package installs it, leads to a file of the package.
func TestThePackagedManualHasNoDeadLinks(t *testing.T) {
	long(t)
	root := unpacked(t, packages(t, "deb"))
	link, seen := regexp.MustCompile(`\]\(([^)#:\s]+)(#[^)]*)?\)`), 0
	err := filepath.WalkDir(root, func(page string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(page) != ".md" {
			return err
		}
		text, err := os.ReadFile(page)
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			seen++
			if _, err := os.Stat(filepath.Join(filepath.Dir(page), m[1])); err != nil {
				t.Errorf("%s links to %s, which the package lacks", strings.TrimPrefix(page, root), m[1])
			}
		}
		return err
	})
	if err != nil || seen < 100 {
		t.Errorf("%d links were found: %v", seen, err)
	}
}

// unpacked is a directory with the files of a deb.
func unpacked(t *testing.T, deb string) string {
	t.Helper()
	root := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "dpkg-deb", "-x", deb, root).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", deb, err, out)
	}
	return root
}
