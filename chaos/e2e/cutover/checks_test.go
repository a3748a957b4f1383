package cutover

import (
	"errors"
	"io/fs"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

const (
	unloggedRows = "SELECT count(*) FROM regent_unlogged"
	logicalSlots = "SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical'"
	majorVersion = "SELECT current_setting('server_version_num')::int / 10000"
)

// underLoad gives the cluster dirty pages, a slow disk and a backlog of WAL to archive.
func (s *site) underLoad(dirty bool) {
	s.T.Helper()
	s.Must(s.profile.Prepare(s.Ctx, dirty))
	s.Must(s.profile.Begin(s.Ctx))
	s.whole()
	s.note("the load is on")
}

// writes waits until the application commits again.
func (s *site) writes() {
	s.T.Helper()
	s.Must(s.writer.Await(s.Ctx, 10, time.Since(s.began)))
}

// missing are the acknowledged rows that the primary lacks.
func (s *site) missing() []workload.Ack {
	s.T.Helper()
	log := s.writer.Log() // before the rows are read: the writer goes on
	rows, err := workload.Rows(s.Ctx, s.Leader.DSN(), workload.Table)
	s.Must(err)
	lost := log.Missing(rows)
	s.note("%d rows acknowledged, %d of them missing", len(log.Acks), len(lost))
	return lost
}

func (s *site) lostNothing() {
	s.T.Helper()
	s.whole()
	s.writes()
	if lost := s.missing(); len(lost) > 0 {
		s.T.Errorf("acknowledged rows are lost, from %+v on", lost[0])
	}
}

// verify makes the profile's checks.
func (s *site) verify() {
	s.T.Helper()
	r := s.profile.Verify(s.Ctx)
	s.note("%s", r)
	for _, v := range r.Violations {
		s.T.Error(v)
	}
}

func (s *site) archived() []string {
	s.T.Helper()
	files, err := s.profile.Archived()
	s.Must(err)
	return files
}

func (s *site) logIn(n *sandbox.Node) error {
	conn, err := pgx.Connect(s.Ctx, asApplication(n.DSN()))
	if err != nil {
		return err
	}
	return conn.Close(s.Ctx)
}

// isHeld checks that only the superuser gets in, that nothing is archived, and that the commands say so.
func (s *site) isHeld(command string) {
	s.T.Helper()
	s.whole()
	archived, acked := s.archived(), s.writer.Acked()
	s.SQL(s.Leader, "CREATE TABLE during_the_hold AS SELECT pg_switch_wal()")
	segment := s.SQL(s.Leader, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
	for _, n := range s.Nodes() {
		for _, path := range []string{"/primary", "/replica", "/read-only", "/leader", "/readiness"} {
			if got := s.health(n, path); got != http.StatusServiceUnavailable {
				s.T.Errorf("%s answers %d to %s during the hold", n.Name(), got, path)
			}
		}
		if err := s.logIn(n); !rejected(err) {
			s.T.Errorf("the application's login on %s during the hold: %v", n.Name(), err)
		}
		s.Must(n.AwaitAnswer(s.Ctx, "SELECT count(*) FROM during_the_hold", "1"))
		s.expect(n, "SELECT count(*) FROM pgbench_accounts", "100000")
		s.regent(n, 0, "regent "+command+" --open", "why")
	}
	s.regent(s.Leader, 0, "Closed to applications until `regent "+command+" --open`", "list")
	advice := s.regent(s.Leader, 2, "regent "+command+" --open", "doctor")
	for _, wrong := range []string{"set archive_command", "--finish", "Nobody reads the slot", "keeps up"} {
		if strings.Contains(advice, wrong) {
			s.T.Errorf("during the hold `regent doctor` says %q", wrong)
		}
	}
	s.regent(s.Leader, 1, "--open", command, "--finish", "--force")
	s.expect(s.Leader, "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name = '"+segment+".ready'", "1")
	s.expect(s.Leader, "SELECT archived_count + failed_count FROM pg_stat_archiver", "0")
	if now := s.archived(); !slices.Equal(now, archived) {
		s.T.Errorf("the archive has changed during the hold, from %v to %v", archived, now)
	}
	if now := s.writer.Acked(); now != acked {
		s.T.Errorf("the application has committed %d rows during the hold", now-acked)
	}
}

// open ends the hold. When the command returns, applications can connect.
func (s *site) open(command string) {
	s.T.Helper()
	s.regent(s.Leader, 0, "is open to applications", command, "--open")
	if err, health := s.logIn(s.Leader), s.health(s.Leader, "/primary"); err != nil || health != http.StatusOK {
		s.T.Errorf("after --open the primary answers %d to /primary, and to a login: %v", health, err)
	}
	// A standby that was copied gets its logical slot only when the subscriber has read on, and is restarted for that.
	for _, n := range s.Standbys() {
		if err := s.logIn(n); rejected(err) {
			s.T.Errorf("after --open on %s: %v", n.Name(), err)
		}
	}
	for _, n := range s.Standbys() {
		s.Must(n.AwaitAnswer(s.Ctx, logicalSlots, "1"))
		s.awaitHealth(n, "/replica")
		s.Must(s.logIn(n))
	}
}

func rejected(login error) bool {
	refusal, ok := errors.AsType[*pgconn.PgError](login)
	return ok && strings.Contains(refusal.Message, "pg_hba.conf rejects")
}

func (s *site) awaitHealth(n *sandbox.Node, path string) {
	s.T.Helper()
	for s.health(n, path) != http.StatusOK {
		s.Must(sandbox.Pause(s.Ctx, 100*time.Millisecond))
	}
}

var leftover = regexp.MustCompile(`\.(kept-|mirror-|staged-|removed|earlier|trial)|regent-seed`)

// finish deletes the old data, of which nothing may be left.
func (s *site) finish(command string) {
	s.T.Helper()
	s.regent(s.Leader, 0, "Finished on n1, n2, n3", command, "--finish", "--force")
	for _, n := range s.Nodes() {
		s.Must(filepath.WalkDir(home(n), func(path string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) { // the server runs
				return nil
			}
			if err == nil && leftover.MatchString(d.Name()) {
				s.T.Errorf("left after --finish: %s", path)
			}
			return err
		}))
		if versions, err := filepath.Glob(filepath.Join(volume(n), "*", "*")); err != nil || len(versions) != 1 {
			s.T.Errorf("the tablespace's volume on %s has %v (%v)", n.Name(), versions, err)
		}
	}
}

// last returns the latest record of a member running that step.
func (s *site) last(n *sandbox.Node, step cutover.Step) replay.Taken {
	s.T.Helper()
	steps, err := replay.Steps(n.JournalDir())
	s.Must(err)
	for _, taken := range slices.Backward(steps) {
		if taken.Decision.Step == step {
			return taken
		}
	}
	s.T.Fatalf("the journal of %s has no step %q", n.Name(), step)
	return replay.Taken{}
}

// explainsTheOutage asks every member about the moment at which the primary made the new data.
func (s *site) explainsTheOutage(command string) {
	s.T.Helper()
	build := s.last(s.Leader, cutover.Build)
	at := build.Began.Add(build.Ended.Sub(build.Began) * 9 / 10).Format(time.RFC3339Nano)
	for _, n := range s.Nodes() {
		s.regent(n, 0, n.Name()+" is suspended for regent "+command, "why", "--at", at)
	}
}

var outageEnds = regexp.MustCompile(`\((\S+) to (\S+)\)\n\* \*\*Cause`)

// reportsOneOutage checks the incident report on a change that began after since, and was still held at held. The outage
// covers all from the making of the new data until the end of the hold.
func (s *site) reportsOneOutage(maker *sandbox.Node, since, held time.Time, want string) {
	s.T.Helper()
	report := s.regent(s.Leader, 0, "One outage of…"+want, "incident", "--since", since.Format(time.RFC3339Nano))
	ends := outageEnds.FindStringSubmatch(report)
	if ends == nil {
		s.T.Fatal("it has no times")
	}
	from, err := time.Parse(time.TimeOnly, ends[1])
	s.Must(err)
	to, err := time.Parse(time.TimeOnly, ends[2])
	s.Must(err)
	const day = 24 * time.Hour
	length, least := (to.Sub(from)+day)%day, held.Sub(s.last(maker, cutover.Build).Began)
	gap := s.writer.Log().LongestGap(since.Sub(s.began), time.Since(s.began))
	s.note("the report has %s, and the application has waited for %s, from %s on", length, gap.Length(), s.began.Add(gap.From).
		Format(time.StampMilli))
	if length < least || length > time.Since(since) {
		s.T.Errorf("the outage took at least %s, and less than %s", least, time.Since(since))
	}
	for _, alarm := range []string{"lacks records", "crashed", "failed to"} {
		if strings.Contains(report, alarm) {
			s.T.Errorf("the report on a planned outage says %q", alarm)
		}
	}
}

// journalsAreSound checks the journals of all members.
func (s *site) journalsAreSound(command string) {
	s.T.Helper()
	for _, n := range s.Nodes() {
		s.regent(n, 0, command+" #…"+string(cutover.Stop)+"…"+string(cutover.Exchange)+"…"+string(cutover.Tidy), "journal", "show", "--steps")
		s.regent(n, 0, "The journal is sound…Steps of upgrades and restores:…The journal is sound", "journal", "verify")
		s.regent(n, 0, "steps of upgrades and restores compared and equal; 0 of another build", "journal", "replay")
	}
}
