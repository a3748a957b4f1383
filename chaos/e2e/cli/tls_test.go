package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (l *live) authority() string { return filepath.Join(l.Dir(), "ca.pem") }

func certificateOf(n *sandbox.Node) string {
	return filepath.Join(filepath.Dir(n.ConfigFile()), "rest.pem")
}

// recipe returns the code of connect.md that has these words, for this cluster's authority.
func (l *live) recipe(words string) string {
	l.T.Helper()
	for _, block := range regexp.MustCompile("(?s)```.*?\n(.*?)```|`(.*?)`").FindAllStringSubmatch(l.Read("../../../docs/connect.md"), -1) {
		if code := block[1] + block[2]; strings.Contains(code, words) {
			return strings.ReplaceAll(code, "/etc/regent-clients/shop/ca.crt", l.authority())
		}
	}
	l.T.Fatalf("connect.md has no code with %q", words)
	return ""
}

// serves waits until a member's answer on a path has these words.
func (l *live) serves(n *sandbox.Node, path, want string) {
	l.T.Helper()
	l.Await(path+" has "+want, func() bool {
		_, body, _ := n.Get(l.Ctx, path) // an error leaves no body
		return shows(string(body), want)
	})
}

func (l *live) isWell() {
	l.T.Helper()
	for _, n := range l.Nodes() {
		l.serves(n, "/assessment", "all is well")
	}
}

func TestCertificatesAreReportedUntilTheirRenewalIsLoaded(t *testing.T) {
	testset.OnlyAll(t)
	o := longLease
	o.Nodes, o.Witnesses, o.TLS, o.Logins = 2, 1, true, sandbox.CertificateLogins
	l := prepare(t, o)
	ending, witness := tlstest.New(t), l.Witnesses()[0]
	ending.Issue("witness", 30*time.Minute)
	l.Must(os.WriteFile(l.authority(), []byte(l.Read(ending.Path("ca.pem"))+l.Read(l.authority())), 0o600))
	raft := func(file string) string {
		return fmt.Sprintf("\nregent:\n  raft: {certfile: %[1]s, keyfile: %[1]s, cafile: %s}\n", file, l.authority())
	}
	for _, n := range l.Nodes() {
		l.Must(n.AmendConfig("\nregent:\n", raft(certificateOf(n))))
	}
	file := filepath.Join(l.Dir(), witness.Name(), "witness.yml")
	l.Must(os.WriteFile(file, []byte(l.Read(file)+raft(ending.Path("witness"))), 0o600))
	l.powerOn()
	standby := l.replica()
	good := l.Read(certificateOf(standby))

	l.comesToSay(`[certificate-expiring] The certificate "witness" on `+witness.Name()+"…systemctl reload regent-witness", "list")
	l.Must(os.WriteFile(ending.Path("witness"), []byte(good), 0o600))
	l.isWell() // the ending authority is still in the bundle

	ending.Issue(certificateOf(standby), 30*time.Minute)
	l.Must(standby.Signal(sandbox.Agent, syscall.SIGHUP))
	problem := `[certificate-expiring] The certificate "rest.pem" on ` + standby.Name() + " expires at "
	l.comesToSay(problem+"…restapi.certfile, regent.raft.certfile, ssl_cert_file…Renew it", "list")
	l.says(2, "critical tls           "+problem, "doctor")
	l.serves(l.Leader, "/ui", "certificate-expiring")
	l.serves(l.Leader, "/metrics", `code="certificate-expiring",severity="warning",member="`+standby.Name())
	l.serves(l.Leader, "/metrics", `regent_certificate_expiry_timestamp_seconds{…setting="ssl_cert_file"}`)

	l.Must(os.WriteFile(certificateOf(standby), []byte(good), 0o600))
	l.comesToSay(problem+"…restapi.certfile, ssl_cert_file…renewed, but not loaded", "list")
	before, _ := standby.PostmasterPID()
	l.Must(standby.Signal(sandbox.Agent, syscall.SIGHUP))
	l.isWell()
	if now, _ := standby.PostmasterPID(); now != before {
		t.Error("PostgreSQL was restarted")
	}

	if log := l.Read(filepath.Join(standby.RunDir(), "postgresql.log")); regexp.MustCompile(`SSL|startup packet`).MatchString(log) {
		t.Errorf("the probes of the certificate leave errors in PostgreSQL's log:\n%s", log)
	}

	l.Must(l.Leader.AmendConfig("  cacert: ", "  #cacert: "))
	const hidden = "[tls-failed] A TLS error keeps …not trusted here.…Set ctl.cacert"
	said := l.says(0, hidden+"…It is not known who would take over", "list") + l.says(2, hidden, "doctor") +
		l.says(0, "A TLS error keeps the agent…ctl.cacert", "why") + l.says(1, "TLS error…ctl.cacert", "why", "--member", standby.Name()) +
		l.says(1, "TLS error…ctl.cacert", "switchover", "--dry-run") + l.says(0, "TLS error…ctl.cacert", "switchover", "--force")
	said = strings.ReplaceAll(said, "the member key is missing or out of date", "") // an old decision that `why` lists
	if claim := regexp.MustCompile(`unreachable|doesn't answer|is missing|is dead|no-successor`).FindString(said); claim != "" {
		t.Errorf("a command says %q", claim)
	}
}

// startWithTLS starts a cluster with TLS for the REST API and for PostgreSQL, and with a password for changes.
func startWithTLS(t *testing.T) *live {
	o := longLease
	o.TLS = true
	l := prepare(t, o)
	for _, n := range l.Nodes() {
		l.Must(n.AmendConfig("\nrestapi:\n", "\nrestapi:\n  authentication: {username: operator, password: change-me-1}\n"))
	}
	l.powerOn()
	file := certificateOf(l.Leader) // all members have one address
	l.regent("", "edit-config", "--force", "-p", "ssl=on", "-p", "ssl_cert_file="+file, "-p", "ssl_key_file="+file)
	for _, n := range l.Nodes() {
		l.Must(n.AwaitSetting(l.Ctx, "ssl", "on"))
	}
	return l
}

// haproxy starts HAProxy with the manual's file. The result's port leads to the primary.
func (l *live) haproxy() *bouncer {
	h := &bouncer{live: l, dir: l.T.TempDir(), port: pgtest.FreePort(l.T), password: l.Password()}
	cfg := strings.NewReplacer(
		"127.0.0.1:5000", fmt.Sprint("127.0.0.1:", h.port), "127.0.0.1:5001", fmt.Sprint("127.0.0.1:", pgtest.FreePort(l.T)),
		"check port 8008", "check",
	).Replace(l.recipe("listen writes"))
	for i, n := range l.Nodes() {
		postgres, rest, _ := n.Ports()
		cfg = strings.ReplaceAll(cfg, fmt.Sprintf("10.0.0.1%d:5432", i+1), fmt.Sprintf("127.0.0.1:%d port %d", postgres, rest))
	}
	h.write("haproxy.cfg", cfg)
	h.spawn(pgtest.Tool(l.T, "haproxy", "/usr/sbin/haproxy"), "-db", "-f", "haproxy.cfg")
	return h
}

// sidecarFile returns the manual's file for a sidecar with TLS.
func (b *bouncer) sidecarFile() string {
	changes := []string{
		"shop", "demo", "/var/run/postgresql:6432", fmt.Sprint(b.dir, ":", b.port), "/var/lib/regent", b.dir, "[app]", "[postgres]",
	}
	for i, n := range b.Nodes() {
		changes = append(changes, fmt.Sprintf("https://10.0.0.1%d:8008", i+1), n.RESTURL())
	}
	_, file, _ := strings.Cut(b.recipe("members: [https://"), "<<EOF\n")
	file, _, _ = strings.Cut(file, "EOF\n")
	return strings.NewReplacer(changes...).Replace(file)
}

// attendWith stops the sidecar in order, and starts one with this file.
func (b *bouncer) attendWith(file string) {
	b.stopSidecar()
	b.write("regent.yml", file)
	b.sidecar = b.spawn(pgtest.Binary(b.T, "regent"), "pgbouncer", "regent.yml")
}

func (b *bouncer) stopSidecar() {
	if b.sidecar != nil && b.sidecar.ProcessState == nil {
		b.Must(b.sidecar.Process.Signal(syscall.SIGTERM))
		b.Must(b.sidecar.Wait())
	}
}

func (b *bouncer) logs(want string) {
	b.T.Helper()
	b.Await("the sidecar logs "+want, func() bool { return shows(b.Read(filepath.Join(b.dir, "log")), want) })
}

func TestTheRecipesWorkWithTLSAndALostSidecarIsReported(t *testing.T) {
	testset.OnlyAll(t)
	l := startWithTLS(t)
	h, b := l.haproxy(), l.newBouncer()
	slay(b.process)
	b.write("pgbouncer.ini", l.Read(filepath.Join(b.dir, "pgbouncer.ini"))+
		strings.Join(regexp.MustCompile(`(?m)^server_tls_.*\n`).FindAllString(l.recipe("server_tls_sslmode"), -1), ""))
	b.start()
	good := b.sidecarFile()
	b.attendWith(good)
	b.known("ok")
	l.switchOver()
	l.Whole()
	h.writable()
	b.writable()
	if secured := b.tell("postgres", "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"); string(secured.Rows[0][0]) != "t" {
		t.Error("PgBouncer connects without TLS")
	}
	l.isWell()

	t.Log("the sidecar is restarted with a mistake in its file")
	const missing = "[pooler-missing] The sidecar of PgBouncer "
	b.attendWith(strings.ReplaceAll(good, "https://", ""))
	b.logs("ERROR…it speaks https, and was asked by http…regent.pgbouncer.members")
	b.attendWith(strings.Replace(good, "change-me-1", "mistyped", 1))
	b.logs("401 Unauthorized (see ctl.authentication)")
	l.comesToSay(missing, "list")
	b.attendWith(strings.Replace(good, "cacert", "#cacert", 1))
	b.logs("no member can be reached…set ctl.cacert")
	l.says(1, "warning  poolers       "+missing, "doctor", "--skip", "layout,watchdog,archiving,clock,configuration,disks,permissions")
	l.serves(l.Leader, "/ui", "pooler-missing")
	l.serves(l.replica(), "/metrics", fmt.Sprintf(`regent_cluster_pooler_follows{…:%d"} 0`, b.port))
	l.says(0, "Warning: The sidecar of PgBouncer …Successfully switched over", "switchover", "--force")
	l.Whole()
	l.Must(l.StopAll(l.Ctx))
	l.powerOn()
	l.comesToSay(missing, "list")

	t.Log("it is back, and PgBouncer dies")
	b.attendWith(good)
	b.writable()
	l.isWell()
	slay(b.process)
	l.comesToSay("[pooler-failing] …reach PgBouncer's admin console", "list")

	t.Log("its host is shut down, and boots with a mistake in the sidecar's file")
	b.stopSidecar()
	b.start()
	b.attendWith(strings.ReplaceAll(good, "https://", ""))
	l.comesToSay(missing, "list")

	t.Log("an ephemeral one is not missed after a clean stop")
	b.attendWith(good + "    ephemeral: true\n")
	b.known("ok")
	l.isWell()
	b.stopSidecar()
	l.serves(l.Leader, "/report", `"retired":true`)
	l.isWell()

	t.Log("it is killed, and removed by hand")
	b.attendWith(good)
	b.known("ok")
	host, _ := os.Hostname() // as the sidecar does
	name := fmt.Sprintf("%s %s:%d", host, b.dir, b.port)
	l.says(1, "its sidecar is connected", "remove", "--pooler", name)
	slay(b.sidecar)
	l.comesToSay("regent remove --pooler '"+name+"'", "list")
	l.says(1, "No member knows", "remove", "--pooler", "other")
	l.says(0, "Success", "remove", "--pooler", name)
	l.isWell()
}

func TestAnAgentsOwnPoolerIsMissedUntilItsSectionIsRemoved(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, longLease)
	host, b := l.replica(), l.newBouncer()
	section := b.section(fmt.Sprintf(`admin: "%s:%d", databases: [postgres]`, b.dir, b.port))
	l.Must(host.AmendConfig("\nregent:\n", "\n"+section))
	l.Must(host.Signal(sandbox.Agent, syscall.SIGHUP))
	b.known("ok")
	l.Must(host.StopAgent(l.Ctx))
	l.comesToSay("[pooler-missing]", "list")
	l.Must(host.PowerOn())
	l.Whole()
	b.known("ok")
	l.isWell()
	l.Must(host.AmendConfig(section, "regent:\n"))
	l.Must(host.Signal(sandbox.Agent, syscall.SIGHUP))
	for _, n := range l.Nodes() {
		l.serves(n, "/report", `"retired":true`)
	}
}
