package configfile_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

func TestConfigValidatePrintsEveryProblem(t *testing.T) {
	w := clitest.New(t)
	w.Write("scope: demo\nname: pg00\nbogus: 1\netcd3: {hosts: 'h:2379'}\nrestapi: {listen: nowhere}\n")
	c, err := config.Load(w.File(), nil)
	if err != nil {
		t.Fatal(err)
	}
	problems := config.Validate(c, stores.Support())
	out, errs, code := w.Run("config", "validate", w.File())
	for _, p := range problems {
		if !strings.Contains(out, p.Severity.String()+": "+p.String()+"\n") {
			t.Errorf("%s is missing in:\n%s", p, out)
		}
	}
	if strings.Count(out, "\n") != len(problems) || len(problems) < 3 || code != 1 || !strings.HasPrefix(errs, "Error: "+w.File()+" has ") {
		t.Errorf("exit %d, %d problems:\n%s%s", code, len(problems), out, errs)
	}

	w.Write("scope: demo\n\traft: {}\n")
	if out, _, code := w.Run("config", "validate", w.File()); code != 1 ||
		!strings.Contains(out, "patroni.yml:2:1: not readable as YAML: found a tab") {
		t.Errorf("exit %d:\n%s", code, out)
	}
	if _, errs, code := w.Run("config", "validate"); code != 2 || !strings.Contains(errs, "Missing argument 'FILE'.") {
		t.Errorf("exit %d:\n%s", code, errs)
	}
	if _, errs, code := w.Run("config", "validate", filepath.Join(w.Dir, "none.yml")); code != 1 ||
		!strings.Contains(errs, "none.yml doesn't exist") {
		t.Errorf("exit %d:\n%s", code, errs)
	}
}

func TestConfigValidateIsContentWithAGoodFile(t *testing.T) {
	w := clitest.New(t)
	data := filepath.Join(w.Dir, "data")
	w.Write("scope: demo\nname: pg00\nrestapi: {listen: '10.0.0.1:8008'}\n" +
		"raft: {self_addr: '10.0.0.1:2222', partner_addrs: ['10.0.0.2:2222', '10.0.0.3:2222'], password: geheim}\n" +
		"postgresql:\n  listen: 10.0.0.1:5432\n  data_dir: " + data + "\n  authentication:\n" +
		"    superuser: {username: postgres, password: a}\n    replication: {username: repl, password: b}\n" +
		"regent: {run_dir: /var/lib/regent}\n")
	if out, errs, code := w.Run("config", "validate", w.File()); code != 0 || !strings.HasSuffix(out, w.File()+" is valid.\n") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
}

func TestConfigValidateTellsOfTheRoleThatOnStopGets(t *testing.T) {
	const member = "scope: demo\nname: pg00\nrestapi: {listen: '10.0.0.1:8008'}\netcd3: {hosts: 'h:2379'}\n" +
		"regent: {run_dir: /var/lib/regent}\npostgresql:\n  listen: 10.0.0.1:5432\n  data_dir: /srv/data\n  authentication:\n" +
		"    superuser: {username: postgres, password: a}\n    replication: {username: repl, password: b}\n"
	for more, told := range map[string]bool{
		"  callbacks: {on_stop: vip.sh}\n":                                 true,
		"bootstrap: {dcs: {postgresql: {callbacks: {on_stop: vip.sh}}}}\n": true,
		"  callbacks: {on_stop: '', on_role_change: vip.sh}\n":             false,
	} {
		w := clitest.New(t)
		w.Write(member + more)
		if out, errs, code := w.Run("config", "validate", w.File()); code != 0 || strings.Contains(out, "gets the role demoted") != told {
			t.Errorf("%sexit %d:\n%s%s", more, code, out, errs)
		}
	}
}
