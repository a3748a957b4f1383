package manual

import (
	"strings"
	"testing"
)

const alone = `apt-get remove -y patroni
apt-get install -y ./regent_*.deb
cat > /etc/regent/patroni.yml <<EOF
scope: one
name: app
restapi: {listen: '127.0.0.1:8008'}
raft: {self_addr: '10.0.0.20:2222', data_dir: /var/lib/regent/raft, password: one}
bootstrap: {dcs: {ttl: 30}} # an agent that changes its program renews nothing, for seconds on a busy machine
postgresql:
  listen: 127.0.0.1:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/15/one
  authentication:
    superuser: {username: postgres, password: two}
    replication: {username: replicator, password: three}
EOF
systemctl enable --now regent
`

// The packages behave as users expect of system packages.
func TestPackages(t *testing.T) {
	long(t)
	n := newNetwork(t)
	n.say("app", alone)
	if err := n.run(block{on: []string{"app"}, till: true, text: "regent list -f tsv | grep -c Leader", says: "1\n"}); err != nil {
		t.Fatal(err)
	}
	const server = "head -n 1 /var/lib/postgresql/15/one/postmaster.pid; systemctl show --property MainPID,NRestarts regent"

	t.Run("an upgrade leaves PostgreSQL alone", func(t *testing.T) {
		before := n.say("app", server)
		n.say("app", "apt-get install -y --reinstall ./regent_*.deb")
		if err := n.run(block{on: []string{"app"}, till: true,
			text: "test $(journalctl -o cat -u regent | grep -c 'agent started') -eq 2"}); err != nil {
			t.Error(err)
		}
		if after := n.say("app", server); after != before {
			t.Errorf("before:\n%s\nafter:\n%s", before, after)
		}
	})
	t.Run("manual page, completion, Patroni's names", func(t *testing.T) {
		for script, want := range map[string]string{
			"dpkg-deb --fsys-tarfile regent_*.deb | tar -xO ./usr/share/man/man1/regent.1.gz | zcat": "keeps one writable PostgreSQL " +
				"primary running",
			"bash -ic '. /usr/share/bash-completion/completions/regent; complete -p regent' 2>/dev/null": "regent",
			"dpkg-deb --fsys-tarfile regent_*.deb | tar -xO ./usr/share/doc/regent/CHANGELOG.md":         "# Changelog Before an upgrade",
			"patronictl version": "patronictl version 4",
			"patroni --version":  "patroni 4",
		} {
			if said := n.say("app", script); !strings.Contains(strings.Join(strings.Fields(said), " "), want) {
				t.Errorf("%s: %s", script, said)
			}
		}
	})
	t.Run("a removal leaves the data", func(t *testing.T) {
		said := n.say("app", `apt-get remove -y regent >/dev/null 2>&1
ls /var/lib/postgresql/15/one/PG_VERSION /etc/regent/patroni.yml
ls /var/lib/postgresql/15/one/postmaster.pid /usr/bin/regent /usr/bin/patronictl 2>/dev/null || echo gone
systemctl is-active regent || true`)
		if said != "/etc/regent/patroni.yml\n/var/lib/postgresql/15/one/PG_VERSION\ngone\ninactive\n" {
			t.Error(said)
		}
	})
	t.Run("the rpm holds the same, and runs", func(t *testing.T) {
		rpm := packages(t, "rpm")
		if err := n.machine("app").Copy(n.ctx, rpm, "/tmp/regent.rpm"); err != nil {
			t.Fatal(err)
		}
		n.say("app", "mkdir rpm; cd rpm; rpm2cpio /tmp/regent.rpm | cpio -id --quiet; dpkg-deb -x ../regent_*.deb ../deb; diff <(find . "+
			"-type f | sort) <(cd ../deb; find . -type f | sort)")
		n.say("app", "cp rpm/usr/bin/* /usr/local/bin/")
		const acts = "… 1. The primary's host dies … 2. Only the agent dies, beside a healthy primary … 3. A planned switchover … " +
			"rows acknowledged, 0" + demoEnds + " …"
		if said := n.say("app", "cd /tmp; runuser -u postgres -- regent demo --exit 2>&1"); !asShown(said, acts) {
			t.Error(said)
		}
	})
}
