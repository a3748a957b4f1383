package cli

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// A certificate for the host's name does for the agent's login on the loopback address. If that login fails while the agent's
// old session still works, every tool says so, and nothing planned gives that session up.
func TestAFailingLoginOfTheAgentIsNoSurprise(t *testing.T) {
	testset.OnlyAll(t)
	dir := pgtest.SocketDir(t)
	script := exec.Command("sh", "-ec", `for f in ours other; do
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$(uname -n) -keyout $f.key -out $f.crt; done`)
	script.Dir = dir
	if out, err := script.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	o := unhurried(2)
	o.Witnesses, o.Parameters = 1, []string{"ssl: 'on'", "ssl_cert_file: " + dir + "/ours.crt", "ssl_key_file: " + dir + "/ours.key"}
	l := startWith(t, o)
	primary, standby := l.Leader, l.replica()
	amend := func(n *sandbox.Node, old, now string) {
		l.Must(n.AmendConfig(old, now))
		l.regent("", "reload", "demo", n.Name(), "--force")
	}
	for _, n := range l.Nodes() {
		amend(n, "superuser: {", "superuser: {sslmode: verify-full, sslrootcert: "+dir+"/ours.crt, ")
	}
	l.Must(primary.RestartPostgres(l.Ctx))
	l.Whole()

	const cause = "unknown authority"
	for _, n := range []*sandbox.Node{standby, primary} {
		amend(n, "ours.crt, ", "other.crt, ")
		l.comesToSay("[agent-login-refused] The agent…"+n.Name()+"… can't log in", "list")
		if out, err := exec.Command(pgtest.Binary(t, "regent"), "agent", "--check", n.ConfigFile()).CombinedOutput(); err == nil ||
			!strings.Contains(string(out), cause) {
			t.Errorf("the check: %v: %s", err, out)
		}
		if err := n.RestartPostgres(l.Ctx); err == nil || !strings.Contains(err.Error(), cause) {
			t.Fatalf("the restart: %v", err)
		}
	}
	l.says(1, "can't log in", "switchover", "--candidate", standby.Name(), "--force")
	l.Must(primary.KillPostmaster())
	l.comesToSay("CRITICAL [agent-login-refused] The agent…"+primary.Name()+"… can't log in", "list")
	for _, n := range l.Nodes() {
		amend(n, "other.crt, ", "ours.crt, ")
	}
	l.Await("the primary is healthy", func() bool { return l.health(primary, "/primary") == http.StatusOK })
	l.Await("the restart has ended", func() bool { return own(l.member(primary), "phase") == "leading" })
	l.Await("no login fails", func() bool { return !strings.Contains(l.regent("", "list"), "log in") })
}

// The agent can't log in, and must still apply the pg_hba that lets it in again.
func TestAPeerRuleThatLocksTheAgentOutCanBeCorrected(t *testing.T) {
	testset.OnlyAll(t)
	o := unhurried(1)
	o.Postgres = "use_unix_socket: true"
	l := startWith(t, o)
	local := func(old, method string) {
		l.Must(l.Leader.AmendConfig("local all all "+old, "local all all "+method))
		l.regent("", "reload", "demo", "--force")
	}
	l.Await("it leads", func() bool { return own(l.member(l.Leader), "phase") == "leading" })
	local("scram-sha-256", "peer map=nobody")
	l.comesToSay("WARNING [agent-login-refused]…Peer authentication failed", "list")
	l.says(1, "restart refused", "restart", "demo", "--force")
	l.Must(l.Leader.KillPostmaster())
	l.comesToSay("CRITICAL [agent-login-refused]", "list")
	local("peer map=nobody", "md5")
	l.Await("the primary is healthy", func() bool { return l.health(l.Leader, "/primary") == http.StatusOK })
}

func TestAFailoverWorksAfterThePasswordWasChangedBehindTheAgents(t *testing.T) {
	testset.OnlyAll(t)
	for name, sync := range map[string]bool{"asynchronous": false, "synchronous": true} {
		t.Run(name, func(t *testing.T) {
			o := unhurried(3)
			o.Sync = sync
			l := startWith(t, o)
			if sync {
				l.synchronous()
			}
			l.onPrimary("CREATE ROLE app SUPERUSER LOGIN PASSWORD '"+l.Password()+"'", "ALTER ROLE postgres PASSWORD 'rotated'")
			left := l.Standbys()
			for _, n := range left {
				l.Await(n.Name()+" notices", func() bool { return own(l.member(n), "login_fails") != nil })
			}
			l.Leader.PowerOff()
			l.Must(l.Leader.KillNode())
			for _, n := range left {
				l.Await(n.Name()+" is on the next timeline", func() bool {
					doc := l.member(n)
					return doc["timeline"] == 2.0 && (own(doc, "phase") == "leading" || doc["replication_state"] == "streaming")
				})
			}
			conn, err := pgconn.Connect(l.Ctx, strings.Replace(l.DSN(), "//postgres:", "//app:", 1))
			l.Must(err)
			defer func() { _ = conn.Close(l.Ctx) }()
			l.Must(conn.Exec(l.Ctx, "CREATE TABLE t ()").Close())
		})
	}
}

// Each login takes longer than any of the agent's first timeouts.
func TestAMemberWithSlowLoginsLeadsAndFollows(t *testing.T) {
	testset.OnlyAll(t)
	synchronous := unhurried(2)
	synchronous.Witnesses, synchronous.Sync = 1, true
	t.Run("asynchronous", func(t *testing.T) { startWith(t, unhurried(3)).withSlowLogins() })
	t.Run("synchronous", func(t *testing.T) { startWith(t, synchronous).withSlowLogins() })
}

func (l *live) withSlowLogins() {
	first, slow := l.Leader, l.replica()
	l.execute(slow, "ALTER SYSTEM SET pre_auth_delay = 3") // twice for each login, because the server has no TLS
	l.execute(slow, "SELECT pg_reload_conf()")
	leads := func(leader *sandbox.Node) {
		for _, n := range l.Nodes() {
			l.patiently(n.Name()+" has its role", func() bool {
				doc, ahead := l.member(n), l.member(leader)
				return ahead["role"] == "primary" && own(ahead, "phase") == "leading" &&
					(n == leader || doc["replication_state"] == "streaming" && doc["timeline"] == ahead["timeline"])
			})
			l.patiently(n.Name()+" is synchronous", func() bool {
				return !l.Synchronous() || n == leader || l.health(n, "/sync") == http.StatusOK
			})
		}
	}
	leads(first)
	l.regent("Successfully", "switchover", "--candidate", slow.Name(), "--force")
	leads(slow)
	l.regent("Successfully", "switchover", "--candidate", first.Name(), "--force")
	leads(first)
}
