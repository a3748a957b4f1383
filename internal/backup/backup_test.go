package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// member is the leader pg00 with a real PostgreSQL, which is not started yet, and a store in memory.
type member struct {
	*clitest.World
	data, runDir string
	system       string
	port         int
	environ      []string // added to that of commands
}

func newMember(t *testing.T, command string) *member {
	t.Helper()
	m := &member{World: clitest.New(t), data: pgtest.DataDir(t), runDir: t.TempDir(), port: pgtest.FreePort(t)}
	_, rest, _ := strings.Cut(m.tool("pg_controldata"), "Database system identifier:")
	m.system = strings.Fields(rest)[0]
	m.Set("initialize " + m.system)
	m.configure(command)
	return m
}

// configure writes the file. The command runs in the test's directory, and adds a line to the file runs first.
func (m *member) configure(command string) {
	m.Write(fmt.Sprintf("scope: demo\nname: pg00\nraft: {self_addr: '127.0.0.1:2222'}\n"+
		"postgresql: {listen: '127.0.0.1:%d', data_dir: %s, authentication: {superuser: {username: postgres, password: hush-4711}}}\n"+
		"regent: {run_dir: %s, backup: {max_age: 2h, command: %q}}\n", m.port, m.data, m.runDir, "cd "+m.Dir+"; echo >> runs; "+command))
}

func (m *member) tool(name string, args ...string) string {
	m.T.Helper()
	cmd := exec.Command(filepath.Join(pgtest.BinDir(m.T), name), append([]string{"-D", m.data}, args...)...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.T.Fatalf("%s: %v\n%s", name, err, out)
	}
	return string(out)
}

func (m *member) start() *member {
	m.tool("pg_ctl", "start", "-w", "-l", m.Dir+"/log", "-o", fmt.Sprintf("-p %d -h 127.0.0.1 -k ''", m.port))
	return m
}

func (m *member) startAsStandby() *member {
	if err := os.WriteFile(m.data+"/standby.signal", nil, 0o600); err != nil {
		m.T.Fatal(err)
	}
	return m.start()
}

func (m *member) runs() int {
	text, _ := os.ReadFile(m.Dir + "/runs") // it is missing before the first
	return len(text)
}

func (m *member) stored() health.BackupRecord {
	client := m.Store.Client("test")
	defer client.Close()
	v, err := client.View(m.T.Context(), dcs.Linearizable)
	if err != nil {
		m.T.Fatal(err)
	}
	return backups.Stored(v)
}

func (m *member) storeGood(age time.Duration, more string) {
	m.Set(fmt.Sprintf(`%s {"good":{"ended":%q%s}}`, backups.Key, time.Now().Add(-age).Format(time.RFC3339), more))
}

// running is a command in the background.
type running struct {
	m         *member
	interrupt func()
	code      chan int
	mu        sync.Mutex
	out       bytes.Buffer
}

func (r *running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(p)
}

func (r *running) said() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.String()
}

func (m *member) begin(args ...string) *running {
	ctx, cancel := context.WithTimeout(m.T.Context(), 2*time.Minute)
	m.T.Cleanup(cancel)
	r := &running{m: m, interrupt: cancel, code: make(chan int, 1)}
	env := m.Env(strings.NewReader(""), r, r)
	env.Environ = append(env.Environ, m.environ...)
	go func() {
		r.code <- clitest.Execute(ctx, env, append([]string{"backup"}, args...))
	}()
	return r
}

func (r *running) await(text string) *running {
	r.m.T.Helper()
	for deadline := time.After(time.Minute); !strings.Contains(r.said(), text); {
		select {
		case <-deadline:
			r.m.T.Fatalf("it does not say %q:\n%s", text, r.said())
		case <-time.After(10 * time.Millisecond):
		}
	}
	return r
}

// ends checks the exit code, the output, and how often the tool has been run in all.
func (r *running) ends(code int, text string, runs int) {
	r.m.T.Helper()
	if got := <-r.code; got != code || !strings.Contains(r.said(), text) || r.m.runs() != runs {
		r.m.T.Fatalf("exit code %d after %d runs; want %d after %d, and %q:\n%s", got, r.m.runs(), code, runs, text, r.said())
	}
}

const untilGo = "echo begun; until test -e go; do sleep 0.05; done"

func TestThePrimaryRecordsItsBackup(t *testing.T) {
	m := newMember(t, "echo copying").start()
	m.begin(m.File()).ends(0, "copying\nThe backup of demo is done", 1)
	got := m.stored()
	if g := got.Good; time.Since(g.Ended) > time.Minute || g.Member != "pg00" || !g.System.Valid() || g.Timeline != 1 || g.LSN == 0 {
		t.Errorf("recorded: %+v", got)
	}
	if onHost := backups.OnHost(m.runDir); !reflect.DeepEqual(onHost, got) {
		t.Errorf("the host has %+v, and the store %+v", onHost, got)
	}
	m.begin().ends(0, "is done", 2)
}

// pgBackRest compares the control file's timeline with the WAL's. The dirty pages keep PostgreSQL's own checkpoint slow.
func TestANewPrimaryHasACheckpointBeforeTheToolRuns(t *testing.T) {
	m := newMember(t, "true").start()
	psql := exec.Command(filepath.Join(pgtest.BinDir(t), "psql"), "-h", "127.0.0.1", "-p", fmt.Sprint(m.port), "-U", "postgres",
		"-c", "CREATE TABLE t AS SELECT generate_series(1, 100000)")
	if out, err := psql.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	m.tool("pg_ctl", "stop", "-m", "immediate")
	m.startAsStandby().tool("pg_ctl", "promote", "-w")
	m.configure("LC_ALL=C " + pgtest.BinDir(t) + "/pg_controldata " + m.data + " | grep 'checkpoint.s TimeLineID: *2'")
	m.begin().ends(0, "is done", 1)
}

func TestTheCommandIsToldOnlyOfTheClustersFirstBackup(t *testing.T) {
	const tells = `echo "first: [$REGENT_FIRST_BACKUP]"`
	t.Setenv("REGENT_FIRST_BACKUP", "inherited")
	m := newMember(t, tells+"; false").start()
	m.begin().ends(1, "first: [yes]", 1)
	m.configure(tells)
	m.storeGood(time.Hour, `,"member":"pg01"`)
	m.begin().ends(0, "first: []", 2)
}

func TestAStandbyDoesNothingWhateverTheStoreSays(t *testing.T) {
	m := newMember(t, "true").startAsStandby()
	m.begin().ends(0, "pg00 is a standby", 0)
	m.Set(`config {"standby_cluster":{"host":"far"}}`)
	m.begin("--first").ends(0, "pg00 is a standby", 0)
	if got := m.stored(); !reflect.ValueOf(got).IsZero() {
		t.Errorf("recorded: %+v", got)
	}
}

func TestAFailureIsRecordedWithoutSecretsBesideTheLastGoodBackup(t *testing.T) {
	m := newMember(t, `seq -f filler%g 9999; printf 'ERROR: no login with hush-4711\n\033 at %01000d\n' 7; exit 39`).start()
	m.storeGood(time.Hour, "")
	m.begin().ends(1, "The backup has failed: regent.backup.command: exit status 39: ERROR: no login", 1)
	got := m.stored()
	cause := got.Failed.Cause
	if got.Good.Ended.IsZero() || !strings.Contains(cause, "no login") || strings.Contains(cause, "hush") || len(cause) > 500 ||
		strings.ContainsAny(cause, "\n\033") {
		t.Errorf("recorded: %+v", got)
	}
}

func TestALaterCommandDoesNotHideAFailure(t *testing.T) {
	m := newMember(t, "true").start()
	for i, command := range []string{"(exit 82)\necho done", "(exit 82) | tee log"} {
		m.configure(command)
		m.begin().ends(1, "exit status 82", i+1)
	}
}

func TestAnUnknownRoleFailsAndOnlyTheLeaderRecordsThat(t *testing.T) {
	m := newMember(t, "true")
	m.Set("leader pg01")
	m.begin().ends(1, "PostgreSQL can't be asked whether it is the primary", 0)
	if got := m.stored(); !reflect.ValueOf(got).IsZero() {
		t.Errorf("a standby has recorded %+v", got)
	}
	m.Set("leader pg00")
	m.begin().ends(1, "PostgreSQL can't be asked whether it is the primary", 0)
	if got := m.stored(); !strings.Contains(got.Failed.Cause, "can't be asked") {
		t.Errorf("the leader has recorded %+v", got)
	}
}

func TestWithoutACommandItFails(t *testing.T) {
	w := clitest.New(t)
	w.Write("scope: demo\npostgresql: {data_dir: /nowhere}\nregent: {backup: {max_age: 1d}}\n")
	w.Set(`config {"regent":{"backup":{"command":"true"}}}`)
	if _, errs, code := w.Run("backup"); code != 1 || !strings.Contains(errs, "has no regent.backup.command") {
		t.Errorf("%d: %s", code, errs)
	}
}

func TestTheFirstBackupWaitsForTheClusterAndIsMadeOnce(t *testing.T) {
	m := newMember(t, "true")
	m.Set("-leader")
	first := m.begin("--first").await("Waiting for the cluster")
	m.startAsStandby()
	first.await("it has no leader")
	m.Set("leader pg00")
	first.await("is being promoted")
	m.tool("pg_ctl", "promote", "-w")
	first.ends(0, "is done", 1)
	m.begin("--first").ends(0, "No backup is needed", 1)
	m.Set("-" + backups.Key)
	m.begin("--first").ends(0, "No backup is needed", 1) // the host remembers it
}

func TestANewPrimarysOwnRepositoryGetsABackup(t *testing.T) {
	m := newMember(t, "true").start()
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write(m.data+"/postgresql.auto.conf", "archive_mode = on\narchive_library = ''\n"+
		"archive_command = '"+m.Dir+"/pgbackrest --stanza=s archive-push %p'\n")
	const info = `echo '[{"db":[{"id":1},{"id":2,"system-id":%s}],"backup":[{"database":{"id":%d},"lsn":{"stop":"0/%d"}}]}]'`
	has, stale := fmt.Sprintf(info, m.system, 2, 9), fmt.Sprintf(info, m.system, 2, 4)
	upgraded, former, runs := fmt.Sprintf(info, m.system, 1, 9), fmt.Sprintf(info, "7", 2, 9), 0
	for _, c := range []struct {
		tool, flag, by string
		made           int
		unknown        bool
	}{
		{has, "--first", "pg01", 0, false},
		{has, "--if-overdue", "pg01", 0, false},
		{stale, "--if-overdue", "pg01", 1, false},
		{strings.Replace(has, `"0/9"`, `""`, 1), "--first", "pg01", 1, false}, // an old pgBackRest
		{upgraded, "--first", "pg01", 1, false},
		{upgraded, "--if-overdue", "", 1, false},
		{former, "--first", "pg01", 0, true},
		{former, "--if-overdue", "pg01", 0, true},
		{"exit 1", "--if-overdue", "pg01", 0, true},
		{`echo '[{"db":[]}]'`, "--if-overdue", "pg01", 0, true}, // the share is away
	} {
		write(m.Dir+"/pgbackrest", "#!/bin/sh\n"+c.tool)
		m.runDir = t.TempDir() // without the record of its last backup
		m.configure("true")
		m.storeGood(time.Minute, `,"lsn":5,"member":"`+c.by+`"`)
		if c.unknown {
			m.begin(c.flag).ends(1, "it is unknown whether", runs)
			if got := m.stored().Failed; c.flag == "--first" && !strings.HasPrefix(got.Cause, "it is unknown whether") {
				t.Errorf("recorded: %+v", got)
			}
			continue
		}
		runs += c.made
		m.begin(c.flag).ends(0, "", runs)
		m.begin(c.flag).ends(0, "No backup is needed", runs)
	}

	m.begin("--first").ends(1, "it is unknown whether", runs)
	write(m.Dir+"/pgbackrest", "#!/bin/sh\n"+has)
	m.begin("--if-overdue").ends(0, "is done", runs+1) // which ends the warning
	m.begin("--if-overdue").ends(0, "No backup is needed", runs+1)
}

func TestAnOverdueBackupIsMadeUpFor(t *testing.T) {
	m := newMember(t, "false").start()
	m.storeGood(time.Hour, "")
	m.begin("--if-overdue").ends(0, "No backup is needed", 0)
	m.storeGood(3*time.Hour, "")
	m.begin("--first").ends(0, "No backup is needed", 0)
	m.begin("--if-overdue").ends(1, "has failed", 1)
	m.storeGood(time.Hour, `,"system_id":"7711118317991320207"`)
	m.begin("--if-overdue").ends(1, "has failed", 2)
}

func TestBackupsOfOneHostDoNotOverlap(t *testing.T) {
	m := newMember(t, untilGo).start()
	one := m.begin().await("begun")
	two := m.begin("--first").await("Waiting for another backup")
	m.WriteAs("go", "")
	one.ends(0, "is done", 1)
	two.ends(0, "No backup is needed", 1)
}

func TestAnInterruptEndsTheToolAndIsRecorded(t *testing.T) {
	m := newMember(t, "sh -c 'trap \"echo ended; exit 1\" TERM; "+untilGo+"'; true").start()
	r := m.begin().await("begun")
	r.interrupt()
	r.ends(1, "ended", 1)
	if got := m.stored(); got.Failed.Cause != "it was interrupted" {
		t.Errorf("recorded: %+v", got)
	}
}

func TestABackupIsRecordedAfterThePrimaryHasChangedAndTheStoreHasFailed(t *testing.T) {
	m := newMember(t, untilGo).start()
	r := m.begin().await("begun")
	m.tool("pg_ctl", "stop", "-m", "immediate")
	m.Set("leader pg01")
	m.Write("{ an edit is under way")
	m.Store.Inject(mem.Fault{Key: backups.Key, Kind: mem.Lose})
	m.Store.Inject(mem.Fault{Key: backups.Key, Kind: mem.LoseReply})
	m.WriteAs("go", "")
	r.ends(0, "is done", 1)
	if got := m.stored(); got.Good.Member != "pg00" || strings.Contains(r.said(), "recorded only") {
		t.Errorf("recorded: %+v\n%s", got, r.said())
	}
}

func TestWithoutTheStoreABackupIsMadeAndKeptOnTheHost(t *testing.T) {
	m := newMember(t, "true").start()
	m.Store.Cut("ctl", true)
	r := m.begin()
	for backups.OnHost(m.runDir).Good.Ended.IsZero() {
		select {
		case <-r.code:
			t.Fatalf("it has ended without a record:\n%s", r.said())
		case <-time.After(10 * time.Millisecond):
		}
	}
	r.interrupt() // instead of the minute of retries
	r.ends(0, "recorded only on this member", 1)
}

func TestAnotherHostCanRecordItsBackup(t *testing.T) {
	m := &member{World: clitest.New(t)}
	m.begin("--record").ends(0, "is recorded", 0)
	if got := m.stored().Good; got.System != "7711118317991320207" || time.Since(got.Ended) > time.Minute {
		t.Errorf("recorded: %+v", got)
	}
	m.Set("-initialize")
	m.begin("--record").ends(1, "Nothing was recorded", 0)
	m.begin("--record", "--first").ends(2, "Only one of", 0)
}

func TestDamagedPagesAreRecordedWhateverTheToolExitsWith(t *testing.T) {
	const said = "invalid page checksum found in file base/5/16384 at page 0"
	m := newMember(t, "printf 'WARN: "+said[:10]+"'; seq 9 >&2; echo '"+said[10:]+"'; seq 9999").start()
	m.begin().ends(0, "the data of pg00 is damaged", 1)
	m.configure("printf 'WARNING: checksum verification failed' >&2; false")
	m.begin().ends(1, "has failed", 2)
	if got := m.stored(); got.Good.Damage != said || got.Failed.Damage != "checksum verification failed" {
		t.Errorf("recorded: %+v", got)
	}
	m.configure("echo checksum-page=y")
	m.begin().ends(0, "is done", 3)
	if m.stored().Good.Damage != "" || !m.stored().DamageOf("pg00").Over {
		t.Errorf("recorded: %+v", m.stored())
	}
}

func TestKnownPagesOutlastABackupThatMayNotHaveReadThem(t *testing.T) {
	m := newMember(t, "true").start()
	for i, line := range []string{
		"invalid page checksum found in file /var/lib/base/base/1/16384.1 at page 131073",
		"invalid page checksums found in file /var/lib/base/base/1/16384.1 at pages 131073-131074, 131080",
		`checksum verification failed in file "./base/1/16384.1", block 1: calculated 1 but expected 2`,
	} {
		m.configure("seq 9999 > " + m.data + "/base/1/16384.1; echo '" + line + "'")
		m.begin().ends(0, "is damaged", 3*i+1)
		m.configure("echo --type=incr")
		m.begin().ends(0, "is done", 3*i+2)
		if d := m.stored().DamageOf("pg00"); d.Over || len(d.Pages) != 1 || d.Pages[0].Block != 1 {
			t.Errorf("%s: %+v", line, d)
		}
		m.configure("echo --type=full")
		m.begin().ends(0, "is done", 3*i+3)
		if !m.stored().DamageOf("pg00").Over {
			t.Errorf("after a full backup: %+v", m.stored())
		}
	}
}
