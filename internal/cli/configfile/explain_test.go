package configfile_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/cli/clitest"
)

// PostgreSQL reads postgresql.auto.conf last, but the command line wins over it.
func TestExplainNamesAlterSystemWhereItWins(t *testing.T) {
	w := clitest.Empty(t)
	w.Write("scope: demo\nname: pg00\nraft: {self_addr: '127.0.0.1:2222'}\npostgresql: {data_dir: '" + w.Dir + "'}\n")
	w.Set(`config {"postgresql":{"parameters":{"work_mem":"4MB","max_connections":200,"jit":"off"}}}`)
	w.WriteAs("postgresql.auto.conf", "work_mem = '64MB'\nmax_connections = '50'\nmy.password = 'hush'\n")
	for key, winner := range map[string]string{
		"work_mem": `ALTER SYSTEM +\| 64MB`, "max_connections": `/config +\| 200`, "jit": `/config +\| off`,
		"postgresql.parameters.my.password": `ALTER SYSTEM +\| \*\*\*`,
	} {
		said := w.Command("config explain " + key)
		if !regexp.MustCompile(winner+` +\| yes`).MatchString(said) || strings.Count(said, "| yes") != 1 || strings.Contains(said, "hush") {
			t.Errorf("%s should be decided by %s:\n%s", key, winner, said)
		}
	}
}
