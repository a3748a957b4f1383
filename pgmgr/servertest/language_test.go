package servertest

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// translated has the server and the agent's environment use another language than English.
func (n *node) translated() *node {
	n.t.Helper()
	const locale = "zh_CN.UTF-8"
	for _, name := range []string{"LANG", "LANGUAGE", "LC_ALL"} {
		n.t.Setenv(name, locale)
	}
	if out, _ := exec.Command(n.Config().Tool("postgres"), "--help").Output(); strings.Contains(string(out), "Usage") {
		pgtest.Need(n.t, "PostgreSQL has no messages in "+locale+": `make setup` installs that locale")
	}
	n.param("lc_messages", locale)
	return n
}

func TestATypoIsRejectedInAnyLanguage(t *testing.T) {
	testset.OnlyAll(t)
	a := newNode(t, "a").translated()
	a.param("work_mem", "8MBB")
	a.must("write", first(a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)))
	if r := a.Rejections(); len(r) != 1 || !strings.HasPrefix(r[0].Reason, `invalid value for parameter "work_mem"`) {
		t.Errorf("rejected: %+v", r)
	}
	a.param("lc_messages", "no_SUCH")
	a.must("write", first(a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)))
	if r := a.Rejections(); len(r) != 2 {
		t.Errorf("with a mistyped locale, rejected: %+v", r)
	}
}

func TestAMemberRejoinsInAnyLanguage(t *testing.T) {
	testset.OnlyAll(t)
	a := newNode(t, "a").translated().startPrimary()
	b := replicaOf(t, "b", a).translated()
	b.must("configure", first(b.Configure(b.ctx())))
	diverge(t, a, b)
	a.kill()
	b.promote()
	a.must("rewind", a.Rewind(a.ctx(), b.checkpointed().upstream()))
	a.rejoin(b)

	a.stop()
	archived := a.Config().RunDir
	writeAll(t, archived, map[string]string{"00000003.history": "1\t0/1000000\ta restored backup\n"})
	a.param("restore_command", "cp "+archived+"/%f %p")
	a.rejoin(b) // PostgreSQL refuses that timeline, so the standby has to be pinned
}
