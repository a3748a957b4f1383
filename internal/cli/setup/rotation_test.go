package setup_test

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

// hostState is what a member has after a join.
type hostState struct {
	roots, cert, key []byte
	config           *config.Config
	rest             string
}

// joined returns the state after a join with the current bundle.
func (a *admin) joined(name string, was hostState) hostState {
	a.Helper()
	files := a.bundleOf(name).Files
	was.rest = a.bundleOf(name).Secrets.REST
	was.roots, was.config = files[plan.CAFile], a.member(name, facts)
	if files[plan.CertFile] != nil {
		was.cert, was.key = files[plan.CertFile], files[plan.KeyFile]
	}
	return was
}

// accepts reports whether the host accepts the other's certificate, and its password for the store.
func (h hostState) accepts(other hostState) (cert, raft bool) {
	_, err := plan.VerifyCert(h.roots, other.cert, other.key, time.Now())
	theirs := other.config.Raft.Password.Reveal()
	return err == nil, theirs == h.config.Raft.Password.Reveal() || theirs == h.config.Raft.AcceptPassword.Reveal()
}

// rotates checks that neighbouring rounds work together, and that the last one shuts the first state out.
func (a *admin) rotates(name string, first hostState, round func(string)) {
	a.Helper()
	was := first
	for _, number := range []string{"1", "2", "3"} {
		round(number)
		now := a.joined(name, was)
		for _, pair := range [][2]hostState{{was, now}, {now, was}} {
			if cert, raft := pair[0].accepts(pair[1]); !cert || !raft {
				a.Fatalf("round %s cuts a host off: certificate %v, store %v", number, cert, raft)
			}
		}
		if !bytes.Equal(a.bundleOf("clients").Files[plan.CAFile], now.roots) {
			a.Errorf("in round %s, clients trust other authorities", number)
		}
		was = now
	}
	cert, raft := was.accepts(first)
	if rest := was.rest == first.rest; cert || raft || rest || bytes.Equal(was.key, first.key) {
		a.Errorf("something of before still works: certificate %v, store %v, REST %v, or the key", cert, raft, rest)
	}
}

func TestARotationCutsNoHostOffAndShutsOutTheFormerSecrets(t *testing.T) {
	a := newAdmin(t)
	a.init("shop pg1=10.0.0.11 pg2=10.0.0.12 --witness w=10.0.0.13")
	for range 2 {
		a.rotates("pg1", a.joined("pg1", hostState{}), func(round string) {
			said := a.init("shop --rotate " + round)
			if strings.Count(said, "scp ") != 3 || strings.Contains(said, "takes away") || strings.Contains(said, a.bundleOf("pg1").Secrets.Raft) {
				t.Errorf("round %s: %s", round, said)
			}
			before := a.files()
			a.init("shop --rotate " + round)
			if !maps.Equal(before, a.files()) {
				t.Errorf("a repeat of round %s has changed something", round)
			}
			witness, err := config.Parse("witness.yml", []byte(a.rendered("w", facts)["witness.yml"]))
			if member := a.member("pg1", facts).Raft; err != nil || witness.Raft.Password.Reveal() != member.Password.Reveal() ||
				witness.Raft.AcceptPassword.Reveal() != member.AcceptPassword.Reveal() {
				t.Errorf("in round %s, the witness has other passwords (%v)", round, err)
			}
		})
	}
}

func TestAnInterruptedFirstRoundIsCompleted(t *testing.T) {
	for _, unwritten := range []string{"ca.crt", "ca.crt ca.key", "ca.crt ca.key secrets.yml"} {
		a := newAdmin(t)
		a.init(three)
		before, first := a.files(), a.joined("pg1", hostState{})
		a.init("shop --rotate 1")
		for name := range strings.FieldsSeq(unwritten) {
			a.edit(name, a.files()[name], before[name])
		}
		a.rotates("pg1", first, func(round string) { a.init("shop --rotate " + round) })
	}
}

func TestRoundsAreNotSkipped(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	for _, step := range []struct{ round, says string }{
		{"0", "1, 2 or 3"}, {"4", "1, 2 or 3"}, {"2", "First give --rotate 1"}, {"1", "round 1 of 3"}, {"3", "First give --rotate 2"},
		{"2", "round 2 of 3"}, {"3", "the last round"}, {"2", "goes back a round"}, {"1", "round 1 of 3"},
	} {
		before := a.files()
		said, code := a.try("shop --rotate " + step.round)
		if !strings.Contains(said, step.says) || (code != 0) != maps.Equal(before, a.files()) {
			t.Fatalf("round %s, exit code %d: %s", step.round, code, said)
		}
	}
}

func TestAnOwnAuthorityIsReplacedOnlyByAnother(t *testing.T) {
	a, ca, next := newAdmin(t), tlstest.New(t), tlstest.New(t)
	a.init(three + "--ca-cert " + ca.Path("ca.pem") + " --ca-key " + ca.Path("ca.key"))
	first := a.joined("pg1", hostState{})
	said := a.init("shop --rotate 1")
	if !strings.Contains(said, "your own authority stays") || !bytes.Equal(a.joined("pg1", first).roots, first.roots) {
		t.Errorf("the authority has changed: %s", said)
	}
	a.init("shop --rotate 1 --ca-cert " + next.Path("ca.pem") + " --ca-key " + next.Path("ca.key"))
	a.rotates("pg1", first, func(round string) { a.init("shop --rotate " + round) })
	if err := a.certificate("pg1").CheckSignatureFrom(next.Certificate); err != nil {
		t.Error(err)
	}
}

func TestARecoveredDirectoryRotates(t *testing.T) {
	a := newAdmin(t)
	a.init(three + "--clients 10.0.0.0/24")
	own, other := a.bundleOf("pg1"), a.joined("pg2", hostState{})
	if err := plan.Recover(a.dir, own, 0); err == nil {
		t.Fatal("a directory was overwritten")
	}
	if err := os.RemoveAll(a.dir); err != nil {
		t.Fatal(err)
	}
	if err := plan.Recover(a.dir, own, 0); err != nil {
		t.Fatal(err)
	}
	if said, code := a.try("shop"); code != 1 || !strings.Contains(said, "--rotate 1") {
		t.Errorf("without the authority's key: %s", said)
	}
	a.rotates("pg2", other, func(round string) { a.init("shop --rotate " + round) })
	if now := a.bundleOf("pg2"); now.Cluster.ID != own.Cluster.ID || now.Secrets.Superuser != own.Secrets.Superuser {
		t.Error("the bundles are of another cluster")
	}
}

// withStandby returns the admins of a cluster and of the directory beside it.
func withStandby(t *testing.T) (a, dr *admin) {
	a = newAdmin(t)
	a.init(three + "--clients 10.0.0.0/24 --backups /srv/backup --port 6000")
	a.edit("cluster.yml", "hosts:", "pgbackrest: {repo1-retention-full: 30}\nhosts:")
	a.init("shop")
	return a, &admin{T: t, dir: filepath.Join(filepath.Dir(a.dir), "dr"), now: a.now}
}

func TestAStandbyClusterHasTheTrustLoginsAndBackupsOfTheFirst(t *testing.T) {
	a, dr := withStandby(t)
	dr.init("dr pg4=10.0.0.14 --standby-of " + a.dir)
	first, second := a.joined("pg1", hostState{}), dr.joined("pg4", hostState{})
	files := dr.rendered("pg4", facts)
	stanza, _ := plan.ParseDocument(plan.PgBackRestFile("dr"), []byte(files["dr.conf"]))
	if cert, _ := first.accepts(second); !cert || !strings.HasPrefix(files["dr.conf"][strings.Index(files["dr.conf"], "["):], "[shop]") ||
		strings.Join(stanza.Values["pgbackrest.repo1-retention-full"], "") != "30" || strings.Contains(files["patroni.yml"], "stanza=dr") ||
		!strings.Contains(string(second.config.Bootstrap.DCS), `{"host":"10.0.0.11,10.0.0.12,10.0.0.13","port":6000}`) {
		t.Errorf("%s\n%s", files["patroni.yml"], files["dr.conf"])
	}
	restoring := facts
	restoring.Restore, restoring.Creates = true, true
	if strings.Contains(dr.rendered("pg4", restoring)["patroni.yml"], "standby_cluster") {
		t.Error("a restore would make a standby cluster")
	}

	a.edit("secrets.yml", first.config.Postgres.Superuser.Password.Reveal(), "the-second-one")
	if said := a.init("shop"); !strings.Contains(said, "regent init dr --dir") {
		t.Errorf("the standby cluster is not named: %s", said)
	}
	dr.rotates("pg4", second, func(round string) { a.init("shop --rotate " + round); dr.init("dr") })
	if cert, _ := a.joined("pg1", first).accepts(dr.joined("pg4", second)); !cert ||
		!reflect.DeepEqual(dr.bundleOf("pg4").Secrets, a.bundleOf("pg1").Secrets) {
		t.Error("the clusters have drifted apart")
	}
}

func TestTheFirstClusterCanBePlannedAsTheStandby(t *testing.T) {
	a, dr := withStandby(t)
	dr.init("dr pg4=10.0.0.14 --standby-of " + a.dir)
	own := dr.files()["cluster.yml"]
	dr.edit("cluster.yml", regexp.MustCompile(`standby_of:\n( .*\n)+`).FindString(own), "")
	for _, name := range []string{"ca.key", "secrets.yml"} {
		if err := os.WriteFile(filepath.Join(dr.dir, name), []byte(a.files()[name]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	dr.init("dr")
	a.init("shop --standby-of " + dr.dir)
	if b := a.bundleOf("pg1"); !reflect.DeepEqual(b.Secrets, dr.bundleOf("pg4").Secrets) || b.Cluster.Stanza() != "shop" ||
		b.Cluster.StandbyOf.Name != "dr" {
		t.Errorf("%+v", b.Cluster)
	}
}

func TestARecoveredStandbyClusterIsLinkedAgain(t *testing.T) {
	for _, firstToo := range []bool{false, true} {
		a, dr := withStandby(t)
		a.environ = []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=first-key"}
		a.init("shop --backups s3://bucket/shop --s3-region north")
		dr.init("dr pg4=10.0.0.14 --standby-of " + a.dir)
		lose := func(lost *admin, member string) {
			own := lost.bundleOf(member)
			if err := errors.Join(os.RemoveAll(lost.dir), plan.Recover(lost.dir, own, 0)); err != nil {
				t.Fatal(err)
			}
		}
		second := dr.joined("pg4", hostState{})
		lose(dr, "pg4")
		if firstToo {
			lose(a, "pg1")
			a.init("shop --rotate 1")
		}
		dr.init("dr --standby-of " + a.dir)
		a.edit("secrets.yml", "first-key", "second-key")
		dr.rotates("pg4", second, func(round string) { a.init("shop --rotate " + round); dr.init("dr") })
		if b := dr.bundleOf("pg4"); !reflect.DeepEqual(b.Secrets, a.bundleOf("pg1").Secrets) || b.Cluster.Stanza() != "shop" {
			t.Errorf("with both lost (%v), the clusters have drifted apart", firstToo)
		}
	}
}

func TestAStandbyClusterThatWouldDoHarmIsRefused(t *testing.T) {
	a, dr := withStandby(t)
	refuses := func(line, cause string) {
		t.Helper()
		before := dr.files()
		if said, code := dr.try(line); code == 0 || !strings.Contains(said, cause) || !maps.Equal(before, dr.files()) {
			t.Errorf("init %s, exit code %d: %s", line, code, said)
		}
	}
	of := " --standby-of " + a.dir
	refuses("dr pg1=10.0.0.14"+of, "too much alike")
	refuses("dr pg4=10.0.0.11"+of, "both have the address")
	refuses("shop pg4=10.0.0.14"+of, "another name")
	refuses("dr pg4=10.0.0.14"+of+"x", "has no cluster")
	dr.init("dr pg4=10.0.0.14" + of)
	refuses("dr --rotate 1", "for that directory")
	refuses("dr --standby-of "+dr.dir, "own directory")
	refuses("dr --from-member --renew", "no option except --dir")
	dr.edit("secrets.yml", "{}", "superuser: mine")
	refuses("dr", "change it there")
	dr.edit("secrets.yml", "superuser: mine", "{}")
	a.edit("cluster.yml", "full: 30", "full: 60")
	refuses("dr", "repo1-retention-full must be the same")

	stranger := newAdmin(t)
	stranger.init("shop db1=10.0.1.1")
	refuses("dr --standby-of "+stranger.dir, "another authority")
}
