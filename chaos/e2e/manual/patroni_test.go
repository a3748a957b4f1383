package manual

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// patronis sets up a member of Debian's Patroni on Debian's etcd, as its users have it.
const patronis = `address=$(hostname -I | cut -d ' ' -f 1)
cat > /etc/default/etcd <<EOF
ETCD_NAME=$(hostname)
ETCD_LISTEN_PEER_URLS=http://$address:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$address:2380
ETCD_LISTEN_CLIENT_URLS=http://$address:2379
ETCD_ADVERTISE_CLIENT_URLS=http://$address:2379
ETCD_INITIAL_CLUSTER=pg1=http://10.0.0.11:2380,pg2=http://10.0.0.12:2380,pg3=http://10.0.0.13:2380
EOF
install -d -o etcd -g etcd /var/lib/etcd
systemctl start --no-block etcd
mkdir -p /etc/patroni
cat > /etc/patroni/config.yml <<EOF
scope: shop
name: $(hostname)
restapi:
  listen: 0.0.0.0:8008
  connect_address: $address:8008
etcd3:
  hosts: [10.0.0.11:2379, 10.0.0.12:2379, 10.0.0.13:2379]
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 3
    postgresql:
      use_pg_rewind: true
  initdb: [encoding: UTF8, data-checksums]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $address:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/15/shop
  authentication:
    superuser: {username: postgres, password: one}
    replication: {username: replicator, password: two}
  pg_hba:
    - local all all trust
    - host all all 127.0.0.1/32 scram-sha-256
    - host all all 10.0.0.0/24 scram-sha-256
    - host replication replicator 10.0.0.0/24 scram-sha-256
EOF
chown postgres /etc/patroni/config.yml
chmod 600 /etc/patroni/config.yml
apt-get install -y ./regent_*.deb
systemctl enable patroni
`

// Following the manual migrates a Patroni cluster to Regent without restarting PostgreSQL.
func TestTheWayFromPatroni(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	all := []string{"pg1", "pg2", "pg3"}
	must := func(b block) {
		t.Helper()
		if err := n.run(b); err != nil {
			t.Fatal(err)
		}
	}
	must(block{on: all, text: patronis})
	must(block{on: all[:1], text: "systemctl start patroni"})
	must(block{on: all[:1], till: true, text: "curl -sf http://pg1:8008/primary > /dev/null"})
	must(block{on: all[1:], text: "systemctl start patroni"})
	must(block{on: all, till: true, text: "test $(curl -s http://localhost:8008/cluster | grep -o '\"state\": \"running\"' | wc -l) -eq 3"})
	const servers = "head -n 1 /var/lib/postgresql/15/shop/postmaster.pid"
	before := map[string]string{}
	for _, name := range all {
		before[name] = n.say(name, servers)
	}
	n.play("from-patroni")
	for _, name := range all {
		if now := n.say(name, servers); now != before[name] {
			t.Errorf("%s: PostgreSQL was restarted: process %s, now %s", name, before[name], now)
		}
	}
	// Once Patroni is removed, Regent provides its commands.
	if said := n.say("pg1",
		"apt-get remove -y patroni >/dev/null 2>&1; readlink -f /usr/bin/patronictl; "+
			"patronictl list -f tsv | wc -l"); said != "/usr/bin/regent\n4\n" {
		t.Errorf("patronictl without Patroni: %s", said)
	}
}

func (n *network) say(name, script string) string {
	n.Helper()
	said, err := n.machine(name).Run(n.ctx, script)
	if err != nil {
		n.Fatalf("%s: %v\n%s", script, err, said)
	}
	return said
}
