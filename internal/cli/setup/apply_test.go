package setup_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/provision/plan"
)

func TestInitAlwaysNamesTheHostsAndTheNextCommand(t *testing.T) {
	a := newAdmin(t)
	expectIn(t, a.init(three), "regent apply shop --dir "+a.dir)
	expectIn(t, a.init(three), "If pg1, pg2, pg3 have yet to get the plan", "regent apply shop --dir "+a.dir)
}

// So a host with an earlier release can read its bundle, and a new login changes no host.
func TestNoBundleHasWhatOnlySSHNeeds(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	before := a.files()
	a.edit("cluster.yml", "address: 10.0.0.12\n", "address: 10.0.0.12\n    ssh: ssh://admin@[2001:db8::1]:2022\n")
	a.init("shop pg2=10.0.0.12 --ssh-user ops --app-hosts web1,deploy@10.0.0.20,2001:db8::2 --monitoring-hosts prom.example.com")
	for name, text := range a.files() {
		if strings.HasSuffix(name, ".tar") && text != before[name] {
			t.Errorf("%s has changed", name)
		}
	}
	expectIn(t, a.files()["cluster.yml"], "ssh://admin@", "ssh_user: ops", "prom.example.com")
	a.init("shop pg2=10.0.0.22")
	expectIn(t, a.files()["cluster.yml"], "!ssh://")
	expectIn(t, a.files()["pending.yml"], "address: 10.0.0.12", "ssh://admin@")
}

func TestADestinationThatSSHWouldMisreadIsRefused(t *testing.T) {
	for _, option := range []string{
		"--app-hosts=-oProxyCommand=x", "--app-hosts=web1 web2", "--app-hosts=web1:22", "--app-hosts=10.0.0.0/24", "--app-hosts=a,,b",
		"--monitoring-hosts=$(id)", "--monitoring-hosts=@host", "--ssh-user=-x", "--ssh-user=a b",
	} {
		if said, code := newAdmin(t).try(three, option); code != 1 || !strings.Contains(said, "ssh") {
			t.Errorf("%s: %d\n%s", option, code, said)
		}
	}
}

func TestPendingWorkOpensWhole(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	sample, err := os.ReadFile("../../provision/testdata/0.7.0/pending.yml")
	if err == nil {
		err = os.WriteFile(filepath.Join(a.dir, "pending.yml"), sample, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.init("shop pg4=10.0.0.14")
	if _, _, p, err := plan.Progress(a.dir); err != nil || len(p.Removed) != 1 || !p.LastRound || a.files()["pending.yml"] != string(sample) {
		t.Errorf("%v: %+v\n%s", err, p, a.files()["pending.yml"])
	}
}

func TestARotationIsNotCombinedWithARestartOrAPatchDay(t *testing.T) {
	for _, other := range []string{"--restart", "--patch=true"} {
		var said strings.Builder
		env := clitest.Empty(t).Env(strings.NewReader(""), &said, &said)
		code := clitest.Execute(t.Context(), env, []string{"apply", "shop", "--rotate", other})
		if code != 2 || !strings.Contains(said.String(), "give --rotate without") {
			t.Errorf("%s: %d\n%s", other, code, &said)
		}
	}
}
