package manual

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The cluster from `regent init` follows only a server with TLS. While the other has none, neither swap may begin.
func TestAClusterFromInitSwapsWithItsStandbyCluster(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(twoSites)
	ssl := func(value string) {
		n.expect("pg4", `sed -i 's/ ssl: .*/ ssl: "`+value+`"/' /etc/regent/patroni.yml; systemctl reload regent`)
		n.await("pg4", "runuser -u postgres -- psql -Atc 'SHOW ssl' | grep -x "+value)
	}
	ssl("off")
	n.expect("pg1", "! regent demote-cluster --host 10.0.0.14 --force", "refused TLS", "Nothing was changed")
	n.expect("pg1", "regent query -c 'CREATE TABLE swapped (id int)'")
	ssl("on")
	n.play("standby-cluster#swap-the-roles-of-two-clusters")

	ssl("off")
	n.expect("pg4", `runuser -u postgres -- psql -c 'SELECT pg_terminate_backend(pid) FROM pg_stat_replication' \
		-c 'INSERT INTO swapped SELECT generate_series(1, 100)'`)
	n.expect("pg4", "regent demote-cluster --host 10.0.0.11,10.0.0.12,10.0.0.13 --force")
	n.expect("pg1", "! regent promote-cluster --force", "is running, and can't be checked", "refused TLS")
	ssl("on")
	n.await("pg1", "regent promote-cluster --force")
	n.expect("pg1", "regent query -c 'SELECT count(*) FROM swapped' | grep -x 100")
}
