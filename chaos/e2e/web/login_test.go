package web

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (l *live) isPaused(n *sandbox.Node, want bool) {
	l.T.Helper()
	if shared := l.Regent(n, "", "show-config"); strings.Contains(shared, "pause") != want {
		l.T.Errorf("maintenance mode should be on: %t\n%s", want, shared)
	}
}

// logsIn turns maintenance mode on with the second password that it tries, and sees that the browser doesn't remember it.
func (l *live) logsIn(b *browser, n *sandbox.Node) {
	l.T.Helper()
	b.press("pause")
	b.shows("label:has(:focus)", "User")
	b.types("dba" + tab + "wrong" + enter)
	b.shows("#result", "Wrong user or password")
	b.shows("label:has(:focus)", "Password")
	l.isPaused(n, false)
	b.types(password + enter)
	b.shows("#result", "Done")
	b.shows("#confirm, dialog input", "^$")
	b.types(escape)
	b.shows(":focus", "Turn automatic failover on")
	b.order("pause", "wrong", "Wrong user or password")
	l.isPaused(n, true)
}

func TestTheLoginDialog(t *testing.T) {
	testset.OnlyAll(t)
	o := unhurried()
	o.Nodes = 1
	l, b := start(t, o), browse(t)
	n, _ := l.whole()
	b.open(n.RESTURL() + "/ui")
	b.press("pause")
	b.types("dba" + enter) // without a password nothing is sent
	b.shows("label:has(:focus)", "Password")
	b.types(password)
	seen := b.value(`document.getElementById("seen").textContent`)
	// The page goes on behind the dialog, and what was typed stays.
	l.Await("the page is renewed", func() bool { return b.value(`document.getElementById("seen").textContent`) != seen })
	b.holds(`document.forms[0].password.value === "` + password + `" && document.activeElement.name === "password"`)
	b.fits("login")
	b.types(escape)
	b.shows(":focus", "Turn automatic failover off")
	b.holds(`document.forms[0].password.value === ""`)
	l.isPaused(n, false)
	l.logsIn(b, n)
	b.holds(`location.search === "" && localStorage.length + sessionStorage.length + document.cookie.length === 0`)

	l.Must(n.AmendConfig("restapi:\n", "restapi:\n  allowlist: [192.0.2.1]\n"), n.Signal(sandbox.Agent, unix.SIGHUP))
	b.refuses("restart-"+n.Name(), "your address is not in restapi.allowlist")
}

// browseSecurely starts a browser that trusts the cluster's authority, and may have the node's certificate as its own.
func (l *live) browseSecurely(t *testing.T, n *sandbox.Node, withCertificate bool) *browser {
	home := pgtest.SocketDir(t)
	database, pair := filepath.Join(home, ".pki", "nssdb"), filepath.Join(home, "own.p12")
	l.Must(os.MkdirAll(database, 0o700))
	run := func(tool string, args ...string) {
		if out, err := exec.Command(pgtest.Tool(t, tool, "/usr/bin/"+tool), args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", tool, err, out)
		}
	}
	authority, own := n.Certificates()
	run("certutil", "-d", "sql:"+database, "-N", "--empty-password")
	run("certutil", "-d", "sql:"+database, "-A", "-n", "cluster", "-t", "C,,", "-i", authority)
	if withCertificate {
		run("openssl", "pkcs12", "-export", "-in", own, "-out", pair, "-passout", "pass:")
		run("pk12util", "-d", "sql:"+database, "-i", pair, "-W", "")
	}
	return browseFrom(t, home)
}

func TestThePageWithClientCertificates(t *testing.T) {
	testset.OnlyAll(t)
	o := unhurried()
	o.ClientCertificates = true
	l := start(t, o)
	primary, replicas := l.whole()
	here := replicas[0]
	t.Run("with one", func(t *testing.T) {
		b := l.browseSecurely(t, here, true)
		b.open(here.RESTURL() + "/ui")
		b.shows("#now", "all is well")
		b.shows("#members", "streaming.*streaming")
		l.logsIn(b, here)
		b.order("pause", password, "Done")
		b.order("restart-"+replicas[1].Name(), password, "restarted successfully")
		b.shows("#seen", "as "+replicas[1].Name())
		b.fits("certificate")
	})
	t.Run("without one", func(t *testing.T) {
		b := l.browseSecurely(t, here, false)
		l.Must(primary.AmendConfig("verify_client: required", "verify_client: optional"))
		l.Regent(primary, "", "reload", "demo", primary.Name(), "--force")
		l.Await("the page needs no certificate", func() bool {
			b.value("location.assign(arguments[0])", primary.RESTURL()+"/ui")
			return b.value(`document.getElementById("now") !== null`) == "true"
		})
		b.refuses("pause", "changes need a client certificate")
		b.refuses("restart-"+primary.Name(), "changes need a client certificate")
		b.value("location.assign(arguments[0])", here.RESTURL()+"/ui")
		b.shows("body", "ERR_")
	})
}
