package servertest

import (
	"os"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestAMembersOwnFilesSurviveARewindAndAReinitialization(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	own := []string{"server.key", "tls/host.crt", "log/Monday.log", "log/a.log"}
	for _, n := range []*node{a, b} {
		writeAll(t, n.Config().DataDir, map[string]string{
			own[0]: n.name, own[1]: n.name, own[2]: n.name, "log/" + n.name + ".log": n.name,
			pgmgr.AutoConf: "include 'more.conf'\n", "more.conf": "ssl_cert_file = 'tls/host.crt'\nmy.name = " + n.name,
		})
	}
	a.must("protect the key", os.Chmod(a.Config().DataPath("server.key"), 0o400))
	check := func(after string) {
		for _, name := range own {
			if got, err := os.ReadFile(a.Config().DataPath(name)); string(got) != "a" {
				t.Errorf("after %s, %s holds %q: %v", after, name, got, err)
			}
		}
	}
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	check("a rewind")
	if got := a.settingIn(a.Config().DataDir, "my.name"); got != "a" {
		t.Errorf("it has the configuration of %s", got)
	}
	a.wrapped("pg_basebackup", "exit 1")
	a.wantClass("clone", a.Clone(a.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrUnavailable)
	a.unwrapped()
	a.must("clone", a.Clone(a.ctx(), b.upstream(), pgmgr.CloneOptions{}))
	check("a reinitialization at the second attempt")
	a.rejoin(b)
}

// An operator has put the data in place after an interrupted copy. A copy long afterwards knows nothing of the first.
func TestWhatAnInterruptedCopyHasKeptEndsWithAStart(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, formerWAL := replicaOf(t, "b", a), t.TempDir()
	const segment = "000000010000000000000077"
	b.stop()
	writeAll(t, formerWAL, map[string]string{segment: "of the data that was moved away"})
	writeAll(t, b.Config().RunDir, map[string]string{"own-files/server.crt": "expired", "pg_wal.link": formerWAL})
	b.startsAlone()
	b.stop()
	b.must("empty it", os.RemoveAll(b.Config().DataDir))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	for path, want := range map[string]bool{
		b.Config().DataPath("server.crt"): false, b.Config().RunDir + "/own-files.left/server.crt": true, formerWAL + "/" + segment: true,
	} {
		if _, err := os.Stat(path); (err == nil) != want {
			t.Errorf("%s exists: %t", path, !want)
		}
	}
}
