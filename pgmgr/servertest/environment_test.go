package servertest

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

func TestANewClusterHasTheLocaleOfTheEnvironment(t *testing.T) {
	testset.OnlyAll(t)
	for locale, want := range map[string]string{"C.UTF-8": "C.UTF-8 UTF8", "xx_XX.UTF-8": "C SQL_ASCII"} {
		t.Run(locale, func(t *testing.T) {
			t.Setenv("LC_ALL", locale)
			n := emptyNode(t, "a")
			n.must("initdb", n.Initdb(n.ctx(), n.Config()))
			n.startPrimary()
			defer n.stop()
			if got := n.sql("SELECT datcollate || ' ' || pg_encoding_to_char(encoding) FROM pg_database WHERE datname = 'postgres'"); got != want {
				t.Errorf("the cluster has %s, want %s", got, want)
			}
			if warned := strings.Contains(n.logs.String(), "cannot use the locale"); warned != (want == "C SQL_ASCII") {
				t.Errorf("warned of the locale: %t", warned)
			}
		})
	}
}
