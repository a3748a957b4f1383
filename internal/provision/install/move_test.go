package install

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

func TestTheFormerRepositoryKeepsItsKeysAndLosesNothing(t *testing.T) {
	h := newHost(t)
	const former = "/etc/pgbackrest/conf.d/shop.former.conf"
	move := func(from, to string) {
		s := step{Path: plan.PgBackRestFile("shop"), found: []byte("[shop]\n" + from), Text: []byte("[shop]\n" + to)}
		j := &join{host: h.tree, steps: []step{s}}
		j.Cluster.Name = "shop"
		h.expect(j.keepFormer())
	}
	const first = "repo1-cipher-pass=key\nrepo1-path=/a\nrepo1-storage-ca-file=/etc/regent/tls/s3-ca.crt\n"
	want := string(asFormer(former, nil, (&join{}).Cluster))
	want = strings.Replace(want, "[]", "[shop]", 1) + strings.NewReplacer("repo1", "repo4", "s3-ca", "former-s3-ca").Replace(first)
	h.put("/etc/regent/tls/s3-ca.crt", "first")
	move("pg1-path=/data\nrepo1-retention-full=7\nrepo2-path=/own\n"+first, "repo1-path=/b\n")
	h.expect(nil, former+"="+want, formerCA+"=first")

	h.put("/etc/regent/tls/s3-ca.crt", "second")
	move("repo1-path=/b\n", "repo1-path=/c\n") // before the first move has ended
	h.expect(nil, former+"="+want, formerCA+"=first")
	move("repo1-path=/c\n", first)
	h.expect(nil, former+"=")
	if !exists(h.path(former)) {
		t.Error("a move that is taken back would end without a backup")
	}
}
