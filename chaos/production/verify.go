package production

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// Report is what the checks found after a row.
type Report struct {
	// Violations fail the row. A check that could not be made is one too.
	Violations []string `json:"violations,omitempty"`
	// Backlog is how many files waited for the archiver when the row began; Files is how many the archive had to have.
	Backlog int `json:"archive_backlog"`
	Files   int `json:"archive_files"`
	// Rows counts the caller's rows on the primary. Restored is how many of them the restored backup has.
	Rows     int `json:"rows"`
	Restored int `json:"restored_rows"`
	// CleanStops counts the planned stops that were clean.
	CleanStops int `json:"clean_stops"`
	// SubscriberLacks counts the Rows that the subscriber does not have. SubscriberExtra counts its duplicates, and its rows
	// that the cluster lost. Both include those of earlier rows. SubscriberAlarm: the cluster reported a loss for its slot.
	SubscriberLacks int  `json:"subscriber_lacks"`
	SubscriberExtra int  `json:"subscriber_extra"`
	SubscriberAlarm bool `json:"subscriber_alarm,omitempty"`
}

// String gives the figures in one line.
func (r Report) String() string {
	text := fmt.Sprintf(
		"archive %d files behind, %d checked · %d of %d rows restored · %d clean stops · subscriber has %d of these rows and %d others",
		r.Backlog, r.Files, r.Restored, r.Rows, r.CleanStops, r.Rows-r.SubscriberLacks, r.SubscriberExtra)
	if r.SubscriberAlarm {
		text += ", with an alarm"
	}
	return text
}

// note records the error of a check.
func (r *Report) note(check string, err error) {
	if err != nil {
		r.Violations = append(r.Violations, check+": "+err.Error())
	}
}

// Verify checks the row that began with Begin, on a cluster that has healed. Whether the primary has all acknowledged rows is for the
// caller to check; Verify checks that a restore has all of the primary's. It ends with a new backup, for the next row.
func (p *Profile) Verify(ctx context.Context) Report {
	r := Report{Backlog: p.row.backlog}
	r.note("profile", p.slow(false))
	for _, n := range p.cluster.Nodes() {
		r.note("planned stop", p.checkStops(n, &r))
	}
	var end ending
	if err := p.steps(ctx, step{"read the primary's rows", func(ctx context.Context) error { return p.readEnding(ctx, &end) }}); err != nil {
		r.note("profile", err)
		return r
	}
	r.Rows = len(end.keys)
	r.note("unlogged table", p.checkUnlogged(end))
	r.note("archive", p.checkArchive(ctx, end, &r))
	r.note("restore", p.checkRestore(ctx, end, &r))
	r.note("subscriber", p.checkSubscriber(ctx, end, &r))
	r.note("profile", p.steps(ctx, step{"take a backup", p.backup}))
	return r
}

// ending is the primary's state after a row. All of it is in the WAL up to lsn, in the segments up to last.
type ending struct {
	primary  *sandbox.Node
	keys     []int64
	unlogged int
	lsn      string
	last     segment
	history  string
	// slotsLimited: max_slot_wal_keep_size is set, which allows PostgreSQL to invalidate the subscriber's slot.
	slotsLimited bool
}

func (p *Profile) readEnding(ctx context.Context, e *ending) (err error) {
	if e.primary, err = p.cluster.Primary(ctx); err != nil {
		return err
	}
	dsn := e.primary.DSN()
	if e.keys, err = p.keys(ctx, dsn); err != nil {
		return err
	}
	if e.unlogged, err = value[int](ctx, dsn, `SELECT count(*) FROM `+unloggedTable); err != nil {
		return err
	}
	if e.slotsLimited,
		err = value[bool](ctx, dsn, `SELECT COALESCE(current_setting('max_slot_wal_keep_size', true), '-1') <> '-1'`); err != nil {
		return err
	}
	if e.lsn, err = value[string](ctx, dsn, `SELECT pg_current_wal_flush_lsn()::text`); err != nil {
		return err
	}
	name, err := value[string](ctx, dsn, switchWAL)
	if err != nil {
		return err
	}
	if e.last, err = parseSegment(name); err != nil {
		return err
	}
	e.history, err = historyOf(e.primary, e.last.timeline)
	return err
}

func (p *Profile) checkStops(n *sandbox.Node, r *Report) error {
	log, err := p.row.logs[n].read()
	if err != nil {
		return err
	}
	clean, unclean := readStops(log)
	r.CleanStops += clean
	if len(unclean) > 0 {
		return fmt.Errorf("%s was not shut down cleanly: %s", n.Name(), strings.Join(unclean, "; "))
	}
	return nil
}

// checkUnlogged checks that the unlogged table kept its rows. It is skipped after a promotion or a fault, which empty
// the table by design.
func (p *Profile) checkUnlogged(e ending) error {
	if e.primary != p.row.primary || e.last.timeline != p.row.timeline || p.row.logs[p.row.primary].excused || e.unlogged == unloggedRows {
		return nil
	}
	return fmt.Errorf("it has %d of its %d rows on %s, without a fault or a change of the primary", e.unlogged, unloggedRows, e.primary.Name())
}

func (p *Profile) checkArchive(ctx context.Context, e ending, r *Report) error {
	needed, err := neededFiles(p.archive.from, e.last, e.history)
	if err != nil {
		return err
	}
	r.Files = len(needed)
	missing, err := p.archive.await(ctx, needed)
	if err != nil || len(missing) == 0 {
		return err
	}
	return fmt.Errorf("%d of %d files are missing, and none arrived for %s: %s", len(missing), len(needed), p.archive.timeout,
		strings.Join(missing[:min(len(missing), 15)], " "))
}

// checkRestore restores the latest backup and recovers to the end of the archive, on the primary's timeline.
func (p *Profile) checkRestore(ctx context.Context, e ending, r *Report) (err error) {
	s, err := newServer(filepath.Join(p.dir, "restored"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(s.data()), os.RemoveAll(s.tablespaces())) }()
	// Each WAL file that recovery restores resets the timeout: a long run archives thousands.
	timeout := 2*stepWithin + p.Sizes.Slack()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(timeout, cancel)
	defer limit.Stop()
	timeline := "current"
	if e.last.timeline != p.archive.from.timeline {
		timeline = strconv.FormatUint(uint64(e.last.timeline), 10)
	}
	if _, err := run(p.archive.command(ctx, "restore", "--pg1-path="+s.data(), "--tablespace-map-all="+s.tablespaces(),
		"--target-timeline="+timeline)); err != nil {
		return err
	}
	// Without hot_standby, the first session is let in when recovery has ended.
	if err := p.startServer(ctx, s, "hot_standby=off"); err != nil {
		return err
	}
	for fetched := 0; execute(ctx, s.dsn()) != nil; {
		if s.process.PID() == 0 || pause(ctx) != nil {
			return fmt.Errorf("the restored server does not finish recovery: %s", s.process.Tail(5))
		}
		log, err := os.ReadFile(s.process.Log)
		if err != nil {
			return err
		}
		if now := bytes.Count(log, []byte(`restored log file "`)); now > fetched {
			fetched = now
			limit.Reset(timeout)
		}
	}
	restored, err := p.keys(ctx, s.dsn())
	if err != nil {
		return err
	}
	missing := without(e.keys, restored)
	r.Restored = len(e.keys) - len(missing)
	if len(missing) > 0 {
		return fmt.Errorf("%d of the primary's %d rows are missing, from row %d on; its log is %s", len(missing), len(e.keys), missing[0],
			s.process.Log)
	}
	return nil
}
