package pgmgr

import (
	"os"
	"testing"

	"github.com/pgregent/regent/internal/lab/testset"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

func TestAMembersOwnFilesSurviveARewindAndAReinitialization(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	own := []string{"server.key", "tls/host.crt", "log/Monday.log", "log/a.log"}
	for _, n := range []*node{a, b} {
		writeAll(t, n.config().DataDir, map[string]string{
			own[0]: n.name, own[1]: n.name, own[2]: n.name, "log/" + n.name + ".log": n.name,
			spec.AutoConf: "include 'more.conf'\n", "more.conf": "ssl_cert_file = 'tls/host.crt'\nmy.name = " + n.name,
		})
	}
	a.must("protect the key", os.Chmod(a.config().DataPath("server.key"), 0o400))
	check := func(after string) {
		for _, name := range own {
			if got, err := os.ReadFile(a.config().DataPath(name)); string(got) != "a" {
				t.Errorf("after %s, %s holds %q: %v", after, name, got, err)
			}
		}
	}
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	check("a rewind")
	if got := a.settingIn(a.config().DataDir, "my.name"); got != "a" {
		t.Errorf("it has the configuration of %s", got)
	}
	a.wrapped("pg_basebackup", "exit 1")
	a.wantClass("clone", a.Clone(a.ctx(), b.upstream(), CloneOptions{Replace: true}), ErrUnavailable)
	a.unwrapped()
	a.must("clone", a.Clone(a.ctx(), b.upstream(), CloneOptions{}))
	check("a reinitialization at the second attempt")
	a.rejoin(b)
}
