package backup

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/pgmgr/restore"
)

// newJob returns a job on a host that has that record, and its output.
func newJob(t *testing.T, r health.BackupRecord) (*job, *strings.Builder) {
	t.Helper()
	var said strings.Builder
	j := &job{app: &session.App{Env: session.Env{Out: &said, Err: &said}}}
	file := t.TempDir() + "/regent.yml"
	err := os.WriteFile(file, []byte("scope: demo\nname: a\nraft: {self_addr: '127.0.0.1:2222'}\n"+
		"postgresql: {data_dir: /nowhere, create_replica_methods: [pgbackrest],\n"+
		"  pgbackrest: {command: '/nowhere/pgbackrest --stanza=demo restore', no_params: true}}\n"+
		"regent: {run_dir: "+t.TempDir()+", backup: {full_on: Sun, verify_on: Mon}}\n"), 0o600)
	if err == nil {
		j.config, err = config.Load(file, nil)
	}
	if err == nil {
		err = backups.Save(j.config.Regent.RunDir, r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return j, &said
}

func TestTheRecordChoosesTheTypeIfTheRepositoryCannotBeAsked(t *testing.T) {
	const system = "7000000000000000001"
	now := time.Now()
	good := health.BackupRun{Ended: now, System: system}
	for name, c := range map[string]struct {
		seen health.Restorable
		want string
	}{
		"a recent full one": {health.Restorable{Seen: now, System: system, LastFull: now}, "diff"},
		"an old one":        {health.Restorable{Seen: now, System: system, LastFull: now.AddDate(0, 0, -8)}, "full"},
		"one of other data": {health.Restorable{Seen: now, System: "7000000000000000002", LastFull: now}, "full"},
		"nothing is known":  {health.Restorable{}, "full"},
	} {
		j, said := newJob(t, health.BackupRecord{Good: good, Restorable: c.seen})
		if got := j.chooseType(t.Context(), session.Cluster{}); got != c.want || !strings.Contains(said.String(), "the record decides") {
			t.Errorf("%s: got %s, want %s:\n%s", name, got, c.want, said)
		}
	}
}

func TestOnlyAFactAboutTheBackupMarksIt(t *testing.T) {
	const (
		raised  = "]: raised from local-1 protocol: "
		file    = " '/srv/backup/shop/20270105-131957F/bundle/1' for read"
		damaged = "ERROR: [029" + raised + "zlib threw error: [-3] data error"
		library = `FATAL:  could not access file "timescaledb": No such file or directory`
	)
	for _, c := range []struct {
		first, second string // the second is the same if it is empty
		marked        bool
	}{
		{damaged, "", true},
		{"ERROR: [095" + raised + "cipher header missing", "", true},
		{"ERROR: [095" + raised + "unable to flush", "", true},
		{"ERROR: [055" + raised + "unable to open missing file" + file, "", true},
		{missed + "the archive lacks segment 000000010000000000000004, and has the later 000000010000000000000005", "", true},
		{missed + "the WAL ends before segment 000000010000000000000004, which the archive lacks", "", false},
		{"exit status 39: <Error><Code>InvalidRange</Code><Message>The requested range is not satisfiable</Message>", "", true},
		{"exit status 39: <Error><Code>AccessDenied</Code><Message>Access Denied.</Message>", "", false},
		{library, "", false},
		{"ERROR: [041" + raised + "unable to open file" + file + ": [13] Permission denied", "", false},
		{"ERROR: [055]: unable to open missing file '/etc/pgbackrest/ca.crt' for read", "", false},
		{"ERROR: [095" + raised + "unable to verify certificate presented by 's3:443'", "", false},
		{"postgres: signal: killed", "", false},
		{damaged, library, false},
		{damaged, "passes", false},
	} {
		j, _ := newJob(t, health.BackupRecord{})
		v, err := j.tryTwice(restore.ListedBackup{}, func(set string) (string, bool, error) {
			switch {
			case set == "":
				return "1F", false, errors.New(c.first)
			case c.second == "passes":
				return set, true, nil
			}
			return set, false, errors.New(cmp.Or(c.second, c.first))
		})
		if v.Unrestorable != c.marked || v.Backup != "1F" || err == nil || !strings.Contains(err.Error(), c.first) {
			t.Errorf("%+v: %+v, %v", c, v, err)
		}
	}
}

const missed = "recovery ended before configured recovery target was reached: "

func TestAnEarlierBackupDoesNotStandInForTheLatest(t *testing.T) {
	now := time.Date(2020, 1, 7, 4, 30, 0, 0, time.UTC) // a Tuesday
	ran := func(hours time.Duration, backup, cause string) health.Verification {
		return health.Verification{Ended: now.Add(-hours * time.Hour), Backup: backup, Cause: cause, Unrestorable: cause == "damaged"}
	}
	passes, mark := ran(0, "1F", ""), ran(200, "1F_2D", "damaged")
	for name, c := range map[string]struct {
		known    health.Verifications
		result   health.Verification
		recorded bool
	}{
		"the week's is due":                 {nil, passes, false},
		"the latest has failed":             {health.Verifications{ran(2, "3F", "no room")}, passes, false},
		"the latest, of its set, is marked": {health.Verifications{ran(2, "1F_2D", "damaged"), ran(3, "1F_2D", "")}, passes, false},
		"a mark, and the week's is due":     {health.Verifications{ran(100, "3F", ""), mark}, passes, false},
		"it lifts a mark":                   {health.Verifications{ran(2, "3F", ""), mark}, passes, true},
		"it sets a mark":                    {nil, ran(0, "1F", "damaged"), true},
		"a wrong label":                     {nil, ran(0, "", "no such backup"), false},
	} {
		j, _ := newJob(t, health.BackupRecord{Verifications: c.known})
		if why := j.whyNotRecorded(c.result, session.Cluster{}); (why == "") != c.recorded {
			t.Errorf("%s: %q", name, why)
		}
	}
}

func TestAVerificationStallsOnlyWithoutProgress(t *testing.T) {
	for name, c := range map[string]struct {
		at    func(minute int64) map[int]int64
		stall int64 // the minute, or 0
	}{
		"a long check":           {func(m int64) map[int]int64 { return map[int]int64{theCopy: 9, 7: m << 20} }, 0},
		"a slow download":        {func(m int64) map[int]int64 { return map[int]int64{theCopy: 9, 7: m << 15} }, 0},
		"a tool on another host": {func(m int64) map[int]int64 { return map[int]int64{theCopy: m << 20, 7: 9} }, 0},
		"many processes":         {func(m int64) map[int]int64 { return map[int]int64{theCopy: 9, int(m + 1): 1 << 20} }, 0},
		"a kernel without count": {func(int64) map[int]int64 { return map[int]int64{theCopy: 9, 7: 0} }, 0},
		"an idle server":         {func(m int64) map[int]int64 { return map[int]int64{theCopy: 9, 7: 1<<30 + m*100} }, 60},
		"a hang after a day":     {func(m int64) map[int]int64 { return map[int]int64{theCopy: 9, 7: min(m, 1440) << 20} }, 1500},
	} {
		var p progress
		var stall int64
		for m := int64(0); m < 3000 && stall == 0; m += 5 {
			if p.stalled(c.at(m), time.Unix(1000+60*m, 0)) {
				stall = m
			}
		}
		if stall != c.stall {
			t.Errorf("%s: it stalls at minute %d, want %d", name, stall, c.stall)
		}
	}
}

func TestTheWorkOfAGrandchildIsMeasured(t *testing.T) {
	dir := t.TempDir()
	cmd := exec.Command("sh", "-c", `(printf %02000000d 0 > file; echo; read line); true`)
	cmd.Dir = dir
	in, _ := cmd.StdinPipe() // Start fails then
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), cmd.Wait() }()
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	counters, busy := measure(os.Getpid(), dir), 0
	for _, n := range counters {
		if n >= 2e6 {
			busy++
		}
	}
	if counters[theCopy] < 2e6 || busy < 2 {
		t.Errorf("want the file and its writer: %v", counters)
	}
}
