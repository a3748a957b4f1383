package doctor

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

// fixture is a healthy cluster of three hosts, seen from its leader pg1, whose files are real.
type fixture struct {
	*facts
	t   *testing.T
	dir string
}

func (w fixture) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w fixture) write(name, text string, mode os.FileMode) string {
	path := filepath.Join(w.dir, name)
	w.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)))
	return path
}

func newFixture(t *testing.T) fixture {
	w := fixture{facts: &facts{now: time.Now(), latency: time.Millisecond}, t: t, dir: t.TempDir()}
	w.write("data/PG_VERSION", "15\n", 0o600)
	w.Executable = w.write("regent-keeper", "", 0o700)
	var err error
	w.Config, err = config.Load(w.write("patroni.yml", fmt.Sprintf("scope: shop\nname: pg1\nraft: {self_addr: '10.0.0.1:2222'}\n"+
		"postgresql: {data_dir: %q}\nwatchdog: {driver: testing, device: %q}\n", w.dir+"/data", w.write("watchdog", "", 0o600)), 0o600), nil)
	w.must(err)
	w.view.Leader.Name, w.view.Sync.Standbys = "pg1", []events.NodeName{"pg2"}
	w.view.Config.Raw = []byte(`{"synchronous_mode":true,"postgresql":{"use_pg_rewind":true}}`)
	for i := range 3 {
		w.join(i + 1)
	}
	w.derive()
	for i, m := range w.members {
		m.agent.Regent.Fencing = "ready"
		r := health.Report{Member: m.Name, Key: m.Member, Phase: fsm.Following, Answers: true, Streaming: true}
		if i == 0 {
			r.Phase, r.Primary, r.Streaming = fsm.Leading, true, false
		}
		w.reports = append(w.reports, r)
		m.server = serverReport{Standby: i > 0, Settings: map[string]string{
			"server_version": "15.4 (Debian)", "max_wal_senders": "10", "max_replication_slots": "10", "max_wal_size": "1024",
			"archive_mode": "on", "archive_command": "push %p", "autovacuum_freeze_max_age": "200000000", "data_checksums": "off",
		}}
	}
	w.host = host{
		user: account{name: "postgres", id: uint32(os.Geteuid())}, installed: "15.4",
		disks: []health.HostDisk{{Holds: []string{"WAL"}, Postgres: true, WAL: true, Free: 50 << 30, Size: 100 << 30}},
	}
	return w
}

func (w fixture) join(n int) {
	name, host := fmt.Sprint("pg", n), fmt.Sprint("10.0.0.", n)
	w.servers = append(w.servers, dcs.Server{Name: name, Addr: host + ":2222", Voter: true})
	w.view.Members = append(w.view.Members, events.Member{
		Name: events.NodeName(name), ConnURL: "postgres://" + host + ":5432/postgres", State: "running", ReplicationState: "streaming",
		Regent: "1",
	})
}

func (w fixture) server() *serverReport { return &w.members[0].server }

func set(member int, name, value string) func(fixture) {
	return func(w fixture) { w.members[member].server.Settings[name] = value }
}

// given has the findings of a valid file in which one variable was changed.
func given(variable string) func(fixture) {
	return func(w fixture) {
		c, err := config.Load(w.write("valid.yml", `
scope: shop
name: pg1
raft: {self_addr: '10.0.0.1:2222', password: 8f14e45fceea167a5a36}
restapi: {listen: '127.0.0.1:8008'}
postgresql: {listen: '10.0.0.1:5432', data_dir: /data, authentication: {replication: {username: repl}}}
`, 0o600), []string{"PATRONI_" + variable})
		w.must(err)
		w.Problems = config.Validate(c, config.Support{Stores: []string{"raft"}})
	}
}

func withSlot(s health.ServerSlot) func(fixture) {
	return func(w fixture) { w.server().Slots = []health.ServerSlot{s} }
}

func backedUp(ago time.Duration) func(fixture) {
	return func(w fixture) {
		w.reports[1].Backups = &health.BackupReport{MaxAge: 26 * time.Hour, Now: w.now, Current: true}
		w.reports[1].Backups.Good.Ended = w.now.Add(-ago)
	}
}

const day = 24 * time.Hour

func validFor(from, to time.Duration) func(fixture) {
	return func(w fixture) {
		public, key, err := ed25519.GenerateKey(nil)
		w.must(err)
		c := &x509.Certificate{NotBefore: w.now.Add(from), NotAfter: w.now.Add(to)}
		der, err := x509.CreateCertificate(rand.Reader, c, c, public, key)
		w.must(err)
		w.Config.REST.CertFile = w.write("rest.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), 0o600)
	}
}

// clockOff has pg2 answer over TLS with a clock that is wrong by so much.
func clockOff(by time.Duration) func(fixture) {
	return func(w fixture) {
		s := httptest.NewTLSServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
			out.Header().Set("Date", time.Now().Add(by).UTC().Format(http.TimeFormat))
			fmt.Fprint(out, "{}")
		}))
		defer s.Close()
		w.members[1].agent, w.members[1].agentErr = askAgent(w.t.Context(), s.Client(), s.URL)
	}
}

// onEtcd puts the store's only server on a host of that name.
func (w fixture) onEtcd(host string) {
	w.Config.Store, w.servers = "etcd3", []dcs.Server{{Name: "e1", Addr: host + ":2380", Voter: true}}
}

var errNoAnswer = errors.New("no answer")

var troubles = []struct {
	check string
	level Level
	words string
	harm  func(fixture)
}{
	{"configuration", Warning, "ttl 1s is below 2s", func(w fixture) { w.view.Config.Raw = []byte(`{"ttl":1}`); w.derive() }},
	{"configuration", Warning, "accepts changes from the network without authentication", given("RESTAPI_LISTEN=0.0.0.0:8008")},
	{"configuration", Warning, "replication.password is a placeholder", given("REPLICATION_PASSWORD=change-me")},
	{"configuration", Warning, "raft.password is weak", given("RAFT_PASSWORD=a")},
	{"configuration", Warning, "contains a comma", given("NAME=pg1,dc1")},
	{"permissions", Warning, "has mode 0777", func(w fixture) {
		w.must(os.Chmod(w.dir+"/data", 0o777))
		w.host.problems = config.CheckHost(w.Config, config.HostOptions{IgnorePorts: true})
	}},
	{"permissions", Critical, "postgres may not write in", func(w fixture) { w.host.user.id++ }},
	{"permissions", Warning, "may read the secrets", func(w fixture) { w.Config.REST.KeyFile = "/etc/passwd" }}, // public wherever tests run
	{"programs", Critical, "lacks postgres, initdb", func(w fixture) {
		w.host.problems = config.CheckHost(w.Config, config.HostOptions{IgnorePorts: true})
	}},
	{"programs", Critical, "data is of PostgreSQL 15, but the binaries are 17.1", func(w fixture) { w.host.installed = "17.1" }},
	{"programs", Warning, "15.4 runs, and 15.5 is installed", func(w fixture) { w.host.installed = "15.5" }},
	{"programs", Critical, "regent-keeper is neither", func(w fixture) { w.t.Setenv("PATH", ""); w.must(os.Remove(w.Executable)) }},
	{"health", Warning, "[replay-paused] Replay is paused on pg2", func(w fixture) { w.reports[1].ReplayPaused = true }},
	{"health", Critical, "[commits-blocked]", func(w fixture) { w.reports[0].Needed = 1 }},
	{"members", Critical, "agent of pg2 can't be asked", func(w fixture) { w.members[1].agentErr = errNoAnswer }},
	{"members", Warning, "another replication client uses the name pg2", func(w fixture) { w.members[0].Impostors = "pg2" }},
	{"members", Critical, "stopped for regent restore. Cause: pg2 makes the new data", func(w fixture) {
		w.change = cutover.Change{Kind: cutover.Restore, Phase: cutover.Building, Primary: "pg2"}
	}},
	{"poolers", Warning, "app:6432 may not follow a change of the primary", func(w fixture) {
		w.reports[0].Poolers.Known = []health.Pooler{{Name: "app:6432", Connected: true, Trouble: "no console", For: time.Minute}}
	}},
	{"poolers", Note, "not checked", func(w fixture) { w.members[0].agentErr = errNoAnswer }},
	{"parameters", Critical, "synchronous_commit is local on pg2", set(1, "synchronous_commit", "local")},
	{"parameters", Critical, "fsync is off", set(0, "fsync", "off")},
	{"parameters", Warning, "neither wal_log_hints nor checksums", set(0, "wal_log_hints", "off")},
	{"parameters", Warning, "max_wal_senders is 3", set(0, "max_wal_senders", "3")},
	{"parameters", Warning, "max_replication_slots is 2", set(0, "max_replication_slots", "2")},
	{"parameters", Warning, "a failover changes it", set(2, "shared_preload_libraries", "pg_cron")},
	{"parameters", Warning, "1h0m0s late", set(2, "recovery_min_apply_delay", "3600000")},
	{"parameters", Warning, "loses them: conf.d/own.conf, log, pg_hba.conf", func(w fixture) {
		for _, name := range []string{"pg_hba.conf", "conf.d/own.conf", "log", "pg_wal", "pg_tblspc/16384"} {
			link := filepath.Join(w.dir, "data", name)
			w.must(errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), os.Symlink(w.dir, link)))
		}
	}},
	{"parameters", OK, "consistent", func(w fixture) {
		w.write("data/pg_tblspc/README", "", 0o600)
		w.must(errors.Join(os.Symlink(w.dir, w.dir+"/data/pg_wal"), os.Symlink(w.dir, w.dir+"/data/pg_tblspc/16384")))
	}},
	{"socket", Warning, "inside the data directory (.)", set(0, "unix_socket_directories", "/tmp, .")},
	{"socket", Warning, "link/sockets", func(w fixture) {
		w.must(os.Symlink("data", w.dir+"/link"))
		w.postgres.Parameters["unix_socket_directories"] = w.dir + "/link/sockets"
	}},
	{"socket", OK, "none", set(0, "unix_socket_directories", "..,../data2,@abstract")},
	{"slots", Critical, "cdc has missed changes", func(w fixture) { w.view.Status.SlotLosses = []events.SlotLoss{{Name: "cdc"}} }},
	{"slots", Note, "can be ahead", func(w fixture) { w.members[0].Slots = []events.SlotReport{{Name: "cdc", Logical: true}} }},
	{"slots", Warning, "can be ahead", func(w fixture) {
		w.members[0].Slots, w.shared.HoldConsumers = []events.SlotReport{{Name: "cdc", Logical: true}}, true
		set(0, "server_version_num", "170007")(w)
		w.shared.SynchronousMode = "off"
	}},
	{"slots", Warning, "pg2 is delayed and synchronizes slots", func(w fixture) {
		set(1, "sync_replication_slots", "on")(w)
		set(1, "server_version_num", "170010")(w)
		set(1, "recovery_min_apply_delay", "3600000")(w)
	}},
	{"slots", Warning, "can block the promotion of pg2", func(w fixture) {
		set(1, "sync_replication_slots", "on")(w)
		set(1, "server_version_num", "180003")(w)
	}},
	{"slots", Warning, "the subscription orders doesn't wait", func(w fixture) { w.server().Unwaited = []string{"orders"} }},
	{"slots", Warning, "has lost", withSlot(health.ServerSlot{Name: "cdc", Lost: true})},
	{"slots", Warning, "vacuum", withSlot(health.ServerSlot{Name: "cdc", Age: 1e9})},
	{"slots", Note, "not checked on pg1", func(w fixture) { w.members[0].serverErr = errNoAnswer }},
	{"slots", Warning, "slot cdc. Cause: it retains 2.0 GB", func(w fixture) {
		w.reports[0].Partial, w.server().Slots = true, []health.ServerSlot{{Name: "cdc", Kept: 2 << 30}}
	}},
	{"archiving", Critical, "fails on pg1", func(w fixture) {
		w.reports[0].Partial, w.server().Failing, w.server().Waiting = true, "0001", 3
	}},
	{"archiving", Note, "pg1. Cause: 12 files wait", func(w fixture) { w.server().Waiting, w.server().Oldest = 12, 2 }},
	{"archiving", Warning, "pg1. Cause: 12 files wait", func(w fixture) { w.server().Waiting, w.server().Oldest = 12, 24 }},
	{"archiving", Critical, "fails on pg1. Cause: archive 0001", func(w fixture) { w.server().Failing, w.server().Waiting = "0001", 1 }},
	{"slots", Warning, "doesn't keep up", withSlot(health.ServerSlot{Name: "cdc", Active: true, Kept: 2 << 30})},
	{"slots", Critical, "retains 60.0 GB", withSlot(health.ServerSlot{Name: "cdc", Kept: 60 << 30})},
	{"disks", Critical, "4.0 GB of 100.0 GB", func(w fixture) { w.host.disks[0].Free = 4 << 30 }},
	{"archiving", Warning, "pg2. Cause: 2 files wait", func(w fixture) { w.members[1].Archive = events.Archiving{Waiting: 2, Since: 1} }},
	{"archiving", OK, "only after --open", func(w fixture) {
		w.change, w.server().Waiting = cutover.Change{Phase: cutover.Serving, Hold: true}, 12
	}},
	{"disks", Warning, "10.0 GB of 100.0 GB", func(w fixture) { w.host.disks[0].Free = 10 << 30 }},
	{"disks", Critical, "nearly full", func(w fixture) { w.host.disks[0].Free = 1 << 30 }},
	{"disks", Critical, "no free inode", func(w fixture) { w.host.disks[0].Inodes = 1000 }},
	{"backups", OK, "not watched", func(fixture) {}},
	{"backups", OK, "the last good backup ended 25 hours ago", backedUp(25 * time.Hour)},
	{"backups", Warning, "[backup-overdue]", backedUp(27 * time.Hour)},
	{"backups", Warning, "no agent reports", func(w fixture) { w.Config.Regent.Backup.MaxAge = day }},
	{"archiving", Warning, "off on pg3", set(2, "archive_mode", "off")},
	{"archiving", Warning, "piles up", set(0, "archive_command", "")},
	{"store", Critical, "can't be read", func(w fixture) { w.StoreErr = errNoAnswer }},
	{"store", Warning, "a read takes 1s", func(w fixture) { w.latency = time.Second }},
	{"store", Critical, "a read takes 4s", func(w fixture) { w.latency = 4 * time.Second }},
	{"store", Warning, "pg3 at 10.0.0.3:2222 doesn't work", func(w fixture) { w.servers[2].Down = "silent" }},
	{"clock", Warning, "ahead of", clockOff(time.Hour)},
	{"clock", Warning, "behind", clockOff(-time.Hour)},
	{"clock", OK, "within", clockOff(0)},
	{"tls", Warning, "on pg1 expires at", validFor(-300*day, 20*day)},
	{"tls", Critical, "on pg1 expires at", validFor(-300*day, 2*day)},
	{"tls", Critical, "rest.crt)", validFor(-300*day, -day)},
	{"tls", Critical, "not valid before", validFor(day, 300*day)},
	{"tls", Critical, "Cause: it is used for ssl_cert_file", func(w fixture) {
		w.reports[2].Certificates = health.Certificates{Now: w.now, All: []health.Certificate{
			{Settings: []string{"ssl_cert_file"}, NotBefore: w.now.Add(-300 * day), NotAfter: w.now.Add(2 * day)},
		}}
	}},
	{"tls", OK, "the first certificate ends", validFor(-day, day)},
	{"tls", Critical, "on pg2 expired at", func(w fixture) { clockOff(0)(w); w.now = w.now.AddDate(200, 0, 0) }},
	{"watchdog", Note, "there is no", func(w fixture) { w.Config.Watchdog.Device += "9" }},
	{"watchdog", Critical, "this member can't lead", func(w fixture) {
		w.Config.Watchdog.Mode, w.Config.Watchdog.Device = "required", w.dir+"/none"
	}},
	{"watchdog", Critical, "pg2 can't lead", func(w fixture) { w.members[1].agent.WatchdogFailed = true }},
	{"fencing", Critical, "off on pg2", func(w fixture) { w.members[1].agent.Regent.Fencing = "off" }},
	{"fencing", Warning, "runs Patroni", func(w fixture) { w.members[1].agent.Regent.Fencing = "" }},
	{"disks", Note, "pg2 keeps data that is not in use: /d.kept-original", func(w fixture) {
		w.change.Reports = map[events.NodeName]cutover.Report{"pg2": {Kept: []string{"/d.kept-original"}}}
	}},
	{"layout", Note, "any one of 3 hosts, not of 10.0.0.1 (pg1) and 10.0.0.2 (pg2) together", func(fixture) {}},
	{"layout", Warning, "the loss of node-1 (pg1, pg2, pg3): no member is left", func(w fixture) {
		node := dcs.Host{Machine: "node-1"}
		w.Config.Store, w.servers, w.hosts = "kubernetes", nil, map[events.NodeName]dcs.Host{"pg1": node, "pg2": node, "pg3": node}
	}},
	{"layout", Note, "you survive the loss of any one of 3 hosts", func(w fixture) { w.Config.Store, w.servers = "kubernetes", nil }},
	{"layout", Warning, "10.0.0.2 (pg2): the store is left with 1 of 3", func(w fixture) { w.servers[2].Down = "silent" }},
	{"layout", Warning, "(pg1): no member is left", func(w fixture) {
		w.view.Members[1].Tags.NoFailover, w.view.Members[2].State = true, "stopped"
	}},
	{"layout", Warning, "(pg2): commits wait", func(w fixture) { w.shared.SynchronousModeStrict, w.view.Members = true, w.view.Members[:2] }},
	{"layout", Note, "known to have every commit", func(w fixture) { w.join(4); w.join(5) }},
	{"layout", Warning, "(pg1): no remaining member", func(w fixture) { w.members[1].agentErr = errNoAnswer }},
	{"layout", OK, "any two of 5", func(w fixture) { w.join(4); w.join(5); w.shared.SynchronousMode = "off" }},
	{"layout", Note, "any one of 4", func(w fixture) { w.onEtcd("e"); w.shared.FailsafeMode = true }},
	{"layout", Warning, "10.0.0.3 (e1, pg3): the store", func(w fixture) {
		w.onEtcd("e")
		w.shared.FailsafeMode, w.addresses = true, map[string][]string{"e": {"10.0.0.3"}, "10.0.0.3": {"10.0.0.3"}}
	}},
	{"layout", Note, "turns early failover off", func(w fixture) { w.shared.FailsafeMode, w.shared.TakeoverAfter = true, time.Second }},
	{"layout", Note, "pg2 has not applied regent.takeover_in_failsafe", func(w fixture) {
		w.shared.FailsafeMode, w.shared.TakeoverAfter, w.shared.TakeoverInFailsafe = true, time.Second, true
		w.view.Members[0].TakeoverInFailsafe = true
	}},
	{"layout", Warning, "not checked", func(w fixture) { w.StoreErr = errNoAnswer }},
}

func TestEveryCheckFindsItsTroubles(t *testing.T) {
	untried := Checks()
	for _, c := range troubles {
		others := slices.DeleteFunc(Checks(), func(name string) bool { return name == c.check })
		untried = slices.DeleteFunc(untried, func(name string) bool { return name == c.check && c.level > Note })
		t.Run(c.check, func(t *testing.T) {
			w := newFixture(t)
			c.harm(w)
			r := w.runChecks(others)
			found := slices.ContainsFunc(r.Findings, func(f Finding) bool {
				return f.Level == c.level && strings.Contains(f.Text, c.words) && (f.Advice == "") == (f.Level == OK)
			})
			if !found || r.ExitCode() != map[Level]int{Warning: 1, Critical: 2}[c.level] {
				t.Errorf("want %s %q; exit %d:\n%s", c.level, c.words, r.ExitCode(), r)
			}
		})
	}
	if len(untried) > 0 {
		t.Errorf("these never found anything: %v", untried)
	}
}

func TestAHealthyClusterPasses(t *testing.T) {
	if r := newFixture(t).runChecks(nil); r.Status != OK || len(r.Findings) != len(checks) {
		t.Errorf("%s", r)
	}
}

func TestWhatEndsAConsulSessionIsAWarning(t *testing.T) {
	for words, harm := range map[string]func(fixture){
		"leave_on_terminate = false":   func(w fixture) { w.leaves = true },
		"despite primary_race_backoff": func(w fixture) { w.leavesErr, w.shared.PrimaryRaceBackoff = errors.New("denied"), time.Second },
		"serfHealth":                   func(w fixture) { w.Config.Consul.Checks = []string{"serfHealth"} },
	} {
		w := newFixture(t)
		w.Config.Store = "consul"
		harm(w)
		if r := w.runChecks(nil); r.Status != Warning || !strings.Contains(r.String(), words) {
			t.Errorf("want %q:\n%s", words, r)
		}
	}
}

func TestSlowElectionsOfConsulAreNamedAndLeaveTheExitCode(t *testing.T) {
	for _, c := range []struct {
		election time.Duration
		failsafe bool
		want     string
	}{
		{5 * time.Second, false, "has an election timeout of 5s"},
		{0, false, "if Consul's servers have the default timings"},
		{time.Second, false, ""},
		{5 * time.Second, true, ""},
		{0, true, ""},
	} {
		w := newFixture(t)
		w.Config.Store, w.election, w.shared.FailsafeMode = "consul", c.election, c.failsafe
		r := w.runChecks(nil)
		said := r.String()
		if r.ExitCode() != 0 || !strings.Contains(said, c.want) || strings.Contains(said, "raft_multiplier") != (c.want != "") {
			t.Errorf("%+v:\n%s", c, r)
		}
	}
}

// Packages protect the configuration by its directory.
func TestAClosedDirectoryHidesAReadableFile(t *testing.T) {
	w := newFixture(t)
	if (account{id: w.host.user.id + 1}).may(w.write("closed/secret", "", 0o644), unix.R_OK) {
		t.Error("a stranger may read it")
	}
}

// Each fault is set in the members' reports, and wherever else the checks could see it.
func TestTheFindingsAreThoseOfTheAssessmentAndEachIsMadeOnce(t *testing.T) {
	// The releases exit with 2 for these, and with 1 for the others.
	critical := []health.Code{
		health.NoPrimary, health.MemberUnreachable, health.NotSynchronous, health.ArchiveFailing, health.ArchiveGap, health.FencingOff,
		health.DiskFull, health.WouldNotStart, health.WatchdogBroken, health.SlotLostChanges,
	}
	for code, harm := range map[health.Code]func(fixture){
		health.NoPrimary: func(w fixture) { w.view.Leader.Name = "" },
		health.MemberUnreachable: func(w fixture) {
			w.reports[2], w.members[2].agentErr = health.Report{Member: "pg3", Unreachable: "no answer"}, errNoAnswer
		},
		health.NotStreaming: func(w fixture) { w.reports[2].Streaming, w.members[2].ReplicationState = false, "" },
		health.Lagging: func(w fixture) {
			w.view.Status.Optime, w.reports[1].Position, w.reports[1].Replayed = 9<<20, 9<<20, 9<<20
		},
		health.NotSynchronous: func(w fixture) {
			w.view.Sync.Leader, w.reports[0].LocalCommit, w.server().Settings["synchronous_commit"] = "pg1", true, "local"
		},
		health.WouldNotStart: func(w fixture) {
			w.reports[1].Readiness = &health.Readiness{Checked: w.now, Findings: []health.Finding{{Code: health.WouldNotStart}}}
			w.members[1].server.Refused = []string{"line 3"}
		},
		health.WatchdogBroken: func(w fixture) {
			w.reports[2].Trouble.Code, w.members[2].agent.WatchdogFailed = health.WatchdogBroken, true
		},
		health.SlotLostChanges:   func(w fixture) { w.view.Status.SlotLosses = []events.SlotLoss{{Name: "cdc", Unsure: true}} },
		health.RestartPending:    func(w fixture) { w.reports[1].Key.PendingRestart, w.members[1].PendingRestart = true, true },
		health.ParameterRejected: func(w fixture) { w.reports[1].Rejected = []health.Rejection{{Name: "wrok_mem"}} },
		health.SlotUnread: func(w fixture) {
			w.reports[0].AddSlot("cdc", false, 5<<30)
			w.server().Slots = []health.ServerSlot{{Name: "cdc", Kept: 5 << 30}}
		},
		health.SlotWouldBeLost: func(w fixture) {
			w.reports[0].Key.Slots = []events.SlotReport{{Name: "cdc", Logical: true}}
			w.reports[1].Key.Slots = []events.SlotReport{{Name: "cdc", Logical: true, Lacks: "it has no copy yet"}}
		},
		health.ArchiveFailing: func(w fixture) {
			w.reports[0].Key.Archive.Failing, w.server().Failing, w.server().Waiting = "exit status 1", "0001", 30
		},
		health.ArchiveBacklog: func(w fixture) { w.reports[0].ArchiveWait, w.server().Oldest, w.server().Waiting = time.Hour, 3600, 30 },
		health.ArchiveGap:     func(w fixture) { w.reports[0].Key.Archive.Gap, w.members[0].Archive.Gap = "1 to 2", "1 to 2" },
		health.FencingOff: func(w fixture) {
			w.reports[0].Key.Unfenced, w.members[0].agent.Regent.Fencing = events.WaivedFencingOff, "off"
		},
		health.MaintenanceMode: func(w fixture) { w.view.Config.Raw, w.shared.Pause = []byte(`{"pause":true}`), true },
		health.DiskFull: func(w fixture) {
			w.reports[0].Disks, w.host.disks[0].Free = []health.Disk{{Free: 1 << 30, Size: 100 << 30}}, 1<<30
		},
		health.StoreDegraded: func(w fixture) {
			w.reports[0].StoreDown, w.servers[2].Down = []health.StoreServer{{Name: "pg3"}}, "silent"
		},
	} {
		w := newFixture(t)
		harm(w)
		var got, want []string
		r, exit := w.runChecks([]string{"layout"}), 1
		if slices.Contains(critical, code) {
			exit = 2
		}
		if r.ExitCode() != exit || r.Findings[0].Level != r.Status {
			t.Errorf("%s: want the exit code %d:\n%s", code, exit, r)
		}
		for _, f := range r.Findings {
			if f.Level > Note || strings.HasPrefix(f.Text, "[") {
				got = append(got, f.Text)
			}
		}
		for _, p := range health.Assess(restclient.Surveyed("shop", w.view, w.reports)).Problems {
			want = append(want, oneLine(fmt.Sprintf("[%s] %s", p.Code, p.Finding())))
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) || !slices.ContainsFunc(w.verdict.Problems, func(p health.Problem) bool {
			return p.Code == code
		}) {
			t.Errorf("%s:\ndoctor says %q\nlist says   %q", code, got, want)
		}
	}
}

func TestSkippingOneCheckHidesNothingThatAnotherSees(t *testing.T) {
	for skipped, harm := range map[string]func(fixture){
		"health": func(w fixture) {
			w.view.Sync.Leader, w.reports[0].LocalCommit, w.server().Settings["synchronous_commit"] = "pg1", true, "local"
		},
		"members": func(w fixture) {
			w.reports[2], w.servers[2].Down = health.Report{Member: "pg3", Unreachable: "no answer"}, "silent"
		},
		"disks": func(w fixture) { w.reports[2].Disks = []health.Disk{{Size: 100 << 30}} },
	} {
		w := newFixture(t)
		harm(w)
		if r := w.runChecks([]string{skipped, "layout"}); r.ExitCode() == 0 {
			t.Errorf("without %s:\n%s", skipped, r)
		}
	}
}

func TestNoCheckRepeatsAWarning(t *testing.T) {
	for _, harm := range []func(fixture){
		func(w fixture) { w.view.Config.Raw, w.shared.Pause = []byte(`{"pause":true}`), true },
		func(w fixture) { w.StoreErr = errNoAnswer },
		func(w fixture) { // the leader is the only voter
			w.servers, w.reports[0].StoreVoters = w.servers[:1], []health.StoreVoter{{Name: "pg1", Embedded: true}}
		},
	} {
		w := newFixture(t)
		harm(w)
		if r := w.runChecks(nil); count(r.Findings, func(f Finding) bool { return f.Level > Note }) != 1 {
			t.Errorf("%s", r)
		}
	}
}
