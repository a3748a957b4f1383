package production

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/internal/sandbox"
)

// Table names the caller's acknowledged rows, in the database postgres. Key is a bigint column
// that tells them apart. Rows are only ever inserted.
type Table struct{ Name, Key string }

// Profile is the load, the archive and the subscriber of one cluster. It is not safe for concurrent use.
type Profile struct {
	Sizes Sizes
	// Tablespace, if set before Start, is where pgbench's tables lie. Role, if set, is the one that pgbench and the
	// subscriber log in as, with the superuser's password. The caller creates both.
	Tablespace, Role string

	dir        string
	pgBin      atomic.Pointer[string] // the load reads it too
	regent     string                 // the binary
	disk       *SlowDisk
	archive    *archive
	subscriber *server
	cluster    *sandbox.Cluster
	rows       Table
	row        row
	differs    difference // after the last row

	stop context.CancelFunc // ends the load
	load sync.WaitGroup
}

// row is the state at Begin.
type row struct {
	primary  *sandbox.Node
	timeline uint32
	backlog  int
	faulted  bool // the row has had a fault, not only planned changes
	logs     map[*sandbox.Node]*logPart
}

// New prepares a profile in dir, which is made and must have a short path: sockets lie in it.
// Close ends it, also after an error.
func New(ctx context.Context, s Sizes, dir, pgBin string) (p *Profile, err error) {
	p = &Profile{Sizes: s}
	p.pgBin.Store(&pgBin)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return p, fmt.Errorf("make the profile's directory: %w", err)
	}
	p.dir = dir
	if p.disk, err = NewSlowDisk(ctx, dir); err != nil {
		return p, err
	}
	p.archive, err = newArchive(dir)
	return p, err
}

// Configure adds the profile's settings to those of a cluster that is about to be made.
func (p *Profile) Configure(o *sandbox.Options) {
	p.regent = filepath.Join(o.Bin, "regent")
	o.SmallSegments = true
	o.SharedBuffers = int(p.Sizes.Bytes()>>20)*5/4 + 32 // all of it can be dirty
	o.Parameters = slices.Concat(o.Parameters, []string{
		"wal_level: logical", "log_checkpoints: 'on'", "archive_mode: 'on'", "archive_command: " + p.archive.pushScript() + " %p",
	})
	o.Postgres += "\nrecovery_conf:\n  restore_command: " + p.archive.getScript() + " %f %p\n"
}

// Attach puts the members on the slow disk and tells pgBackRest their data directories. It comes before they are powered on.
func (p *Profile) Attach(c *sandbox.Cluster) {
	p.cluster = c
	for _, n := range c.Nodes() {
		n.SetEnv(append(p.disk.Env(), "PGBACKREST_PG1_PATH="+n.DataDir())...)
	}
}

// Needs reports whether a key of the dynamic configuration must keep the value that the profile has set.
func Needs(key string) bool { return key == "postgresql.parameters.wal_level" }

// Start loads the data into a cluster that is powered on, attaches the subscriber, takes the first
// backup and starts the load. It waits for the caller's table to exist.
func (p *Profile) Start(ctx context.Context, rows Table) error {
	c := p.cluster
	p.rows = rows
	err := p.steps(ctx,
		step{"wait for the members", func(ctx context.Context) error { _, err := c.StreamingNow(ctx); return err }},
		step{"create the stanza", p.createStanza},
		step{"load pgbench's data", func(ctx context.Context) error {
			args := []string{"-i", "-q", "-s", strconv.Itoa(p.Sizes.Scale), "-F", strconv.Itoa(p.Sizes.FillFactor)}
			if p.Tablespace != "" {
				args = append(args, "--tablespace="+p.Tablespace)
			}
			_, err := run(p.command(ctx, "pgbench", append(args, p.applicationDSN())...))
			return err
		}},
		step{"create the unlogged table", p.statement(`CREATE UNLOGGED TABLE IF NOT EXISTS ` + unloggedTable + ` (n int)`)},
	)
	if err == nil {
		err = p.subscribe(ctx)
	}
	if err != nil {
		return err
	}
	load, stop := context.WithCancel(context.WithoutCancel(ctx))
	p.stop = stop
	p.load.Go(func() { repeat(load, p.pgbench) })
	p.load.Go(func() { repeat(load, p.longQuery) })
	return p.steps(ctx, step{"wait for the members", p.settled}, step{"take a backup", p.backup})
}

// Prepare takes a checkpoint, and with dirty then changes every page of the accounts, so that the
// next checkpoint takes Sizes.Checkpoint. It fails unless pgbench, the subscriber and the long query are at work.
func (p *Profile) Prepare(ctx context.Context, dirty bool) error {
	if err := p.slow(false); err != nil {
		return err
	}
	steps := []step{
		{"wait for the members", p.settled},
		{"wait for pgbench", p.pgbenchWorks},
		{"wait for the subscriber", p.subscriberStreams},
		{"wait for the long query", p.longQueryRuns},
		{"take a checkpoint", p.checkpointAll},
	}
	if dirty {
		steps = append(steps, step{"change every page", p.statement(p.changeEveryPage())})
	}
	return p.steps(ctx, append(steps, step{"wait for the members", p.settled}, step{"wait for the archiver", p.archiverKeepsUp})...)
}

func (p *Profile) changeEveryPage() string {
	return fmt.Sprintf(`UPDATE pgbench_accounts SET abalance = abalance WHERE aid %% %d = 0`, p.Sizes.accountsPerPage())
}

// Churn keeps the disk busy until ctx ends: it takes a checkpoint, changes every page, and so on. It fails if no checkpoint was completed.
func (p *Profile) Churn(ctx context.Context) error {
	err := insist(ctx, p.statement(`CHECKPOINT`))
	if err != nil {
		return fmt.Errorf("take a checkpoint: %w", err)
	}
	repeat(ctx, func(ctx context.Context) error {
		return execute(ctx, p.cluster.DSN(), p.changeEveryPage(), `CHECKPOINT`)
	})
	return nil
}

// Timeline returns the primary's current timeline.
func (p *Profile) Timeline(ctx context.Context) (timeline uint32, err error) {
	err = p.steps(ctx, step{"read the timeline", func(ctx context.Context) (err error) {
		_, timeline, err = p.primary(ctx)
		return err
	}})
	return timeline, err
}

const (
	unloggedTable = "regent_unlogged"
	unloggedRows  = 1000
)

// Begin fills the unlogged table, gives the archiver its backlog and makes the disk slow. From now
// on every stop of PostgreSQL counts as planned, until Excuse.
func (p *Profile) Begin(ctx context.Context) error {
	if err := p.archive.lag(p.Sizes.ArchiveDelay, p.Sizes.Backlog); err != nil {
		return err
	}
	err := p.steps(ctx, step{"begin the row", func(ctx context.Context) (err error) {
		if p.row.primary, p.row.timeline, err = p.primary(ctx); err != nil {
			return err
		}
		sql := []string{fmt.Sprintf(`DELETE FROM %[1]s; INSERT INTO %[1]s SELECT generate_series(1, %d)`, unloggedTable, unloggedRows)}
		if err := execute(ctx, p.row.primary.DSN(), append(sql, slices.Repeat([]string{switchWAL}, p.Sizes.Backlog)...)...); err != nil {
			return err
		}
		return p.settled(ctx)
	}})
	if err != nil {
		return err
	}
	p.row.backlog, p.row.faulted = backlog(p.row.primary), false
	p.row.logs = map[*sandbox.Node]*logPart{}
	for _, n := range p.cluster.Nodes() {
		p.row.logs[n] = logFromNow(n)
	}
	return p.slow(true)
}

// switchWAL ends the current segment, which PostgreSQL does only if something is in it, and returns its name.
// Before PostgreSQL 14 no number can be subtracted from an LSN.
const switchWAL = `SELECT pg_walfile_name((to_hex(last >> 32) || '/' || to_hex(last & 4294967295))::pg_lsn)
	FROM (SELECT (pg_switch_wal() - '0/0')::bigint - 1 AS last FROM pg_logical_emit_message(false, 'regent.switch', '')) switched`

// Excuse says that a fault is about to hit these members, or all if none is named: from now until
// the next Begin, their PostgreSQL may end in any way. Only a fault that may hit all excuses a subscriber that misses rows.
func (p *Profile) Excuse(members ...*sandbox.Node) {
	p.row.faulted = p.row.faulted || len(members) == 0
	for n, log := range p.row.logs {
		if len(members) == 0 || slices.Contains(members, n) {
			log.end()
		}
	}
}

// HideArchive makes restore_command find nothing, until Verify.
func (p *Profile) HideArchive() error { return p.archive.hide(true) }

func (p *Profile) slow(on bool) error {
	if on {
		return p.disk.Set(p.Sizes.Disk)
	}
	return errors.Join(p.disk.Set(Delays{}), p.archive.lag(0, 0), p.archive.hide(false))
}

// primary returns the primary and the timeline that it writes.
func (p *Profile) primary(ctx context.Context) (*sandbox.Node, uint32, error) {
	n, err := p.cluster.Primary(ctx)
	if err != nil {
		return nil, 0, err
	}
	var name string
	if err := n.Look(ctx, &name, `SELECT pg_walfile_name(pg_current_wal_lsn())`); err != nil {
		return nil, 0, err
	}
	s, err := parseSegment(name)
	return n, s.timeline, err
}

// settled returns nil once all standbys have replayed what is written now. They must have their copy
// of the logical slot too, because an agent restarts PostgreSQL to get it.
func (p *Profile) settled(ctx context.Context) error {
	primary, err := p.cluster.StreamingNow(ctx)
	if err != nil {
		return err
	}
	var lsn string
	if err := primary.Look(ctx, &lsn, `SELECT pg_current_wal_flush_lsn()::text`); err != nil {
		return err
	}
	for _, n := range p.cluster.Nodes() {
		if err := holds(ctx, n.DSN(), n.Name()+" has no slot "+slot, hasSlot); err != nil {
			return err
		}
		if n == primary {
			continue
		}
		err := insist(ctx, func(ctx context.Context) error {
			return holds(ctx, n.DSN(), n.Name()+" has not replayed "+lsn,
				`SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= $1::pg_lsn`, lsn)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkpointAll leaves no member with dirty pages of earlier rows.
func (p *Profile) checkpointAll(ctx context.Context) error {
	if err := errors.Join(execute(ctx, p.cluster.DSN(), `CHECKPOINT`), p.settled(ctx)); err != nil {
		return err
	}
	for _, n := range p.cluster.Nodes() {
		if err := execute(ctx, n.DSN(), `CHECKPOINT`); err != nil {
			return err
		}
	}
	return nil
}

func (p *Profile) archiverKeepsUp(ctx context.Context) error {
	n, err := p.cluster.Primary(ctx)
	if err == nil && backlog(n) > 1 {
		err = fmt.Errorf("%d files wait for the archiver of %s", backlog(n), n.Name())
	}
	return err
}

// backlog counts the files that wait for a member's archiver.
func backlog(n *sandbox.Node) int {
	entries, _ := os.ReadDir(filepath.Join(n.DataDir(), "pg_wal", "archive_status")) // none while it is reinitialized
	return len(slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !strings.HasSuffix(e.Name(), ".ready") }))
}

// Close stops the load and the subscriber, and removes the profile's directory unless keep is set. Close the cluster
// first, because its members use that directory. Close does nothing on a nil profile.
func (p *Profile) Close(keep bool) error {
	if p == nil || p.dir == "" {
		return nil
	}
	if p.stop != nil {
		p.stop()
		p.load.Wait()
	}
	err := p.subscriber.close()
	if !keep {
		err = errors.Join(err, os.RemoveAll(p.dir))
	}
	return err
}
