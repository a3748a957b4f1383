package pgmgr

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	slotsDir     = "pg_replslot"
	snapshotsDir = "pg_logical/snapshots"
	mappingsDir  = "pg_logical/mappings"
	// fetchedDir holds copies until the next start. At its start PostgreSQL removes entries there that end in .tmp, and
	// rewinds and base backups omit them. So no copy outlives the history that it was checked against.
	fetchedDir = slotsDir + "/regent.tmp"
	// AskSlotTimeout limits a query to the primary, including the wait for its WAL.
	AskSlotTimeout = 15 * time.Second
)

// FetchedPath returns where a slot's copy waits for the next start.
func FetchedPath(c Config, slot string) string {
	return filepath.Join(c.DataDir, fetchedDir, slot)
}

// fetchedSlots lists the complete copies. The state file is written last.
func fetchedSlots(c Config) (names []string) {
	entries, _ := os.ReadDir(c.DataPath(fetchedDir)) // usually there is none
	for _, e := range entries {
		if disk.Size(filepath.Join(FetchedPath(c, e.Name()), "state")) > 0 {
			names = append(names, e.Name())
		}
	}
	return names
}

// primarySlot is a logical slot as read from the primary.
type primarySlot struct {
	state pgdata.SlotFile
	// reaches is the latest position that the slot or one of its files refers to.
	reaches  events.LSN
	timeline events.Timeline
	failover bool
	// files maps paths to the files that decoding needs besides the WAL. Without the initial snapshot, decoding would wait
	// for the transactions that ran at restart_lsn to end, and silently skip all that commit meanwhile. Without the
	// mappings, it would fail after a VACUUM FULL of a catalog. A standby that has no logical slot removes its own
	// mappings.
	files map[string][]byte
}

// FailoverSlots says what FetchSlot does with a slot that has the failover property.
type FailoverSlots int

// The choices.
const (
	CopyThem  FailoverSlots = iota // PostgreSQL synchronizes no slots on this member
	LeaveThem                      // leave them to PostgreSQL
	SeedThem                       // copy them once; PostgreSQL then keeps them in sync
)

// FetchSlot reads a logical slot from the primary as the rewind user, and stages it for the next start of this standby.
// It does so only if the standby has all WAL from the slot's start to the consumer's position. A slot that is ahead
// would skip the first changes after a promotion. A connection to the primary stays open to retain the catalog rows
// that the copy needs.
func (m *Manager) FetchSlot(ctx context.Context, primary events.Upstream, slot events.PermanentSlot, failover FailoverSlots) error {
	return m.withPrimary(ctx, "copy slot "+slot.Name, primary, func(ctx context.Context, here, there *pgconn.PgConn) error {
		o, err := m.usableSlot(ctx, here, there, slot, failover)
		if o == nil {
			return err
		}
		cfg := m.Config()
		if !chooseHold(ctx, events.HoldFacts{Slot: slot.Name, Synced: o.failover && failover == SeedThem}) {
			m.catalogHold.release(slot.Name) // for the copy that this one replaces
			return stageSlot(cfg, slot.Name, o)
		}
		added, err := m.extendHold(ctx, primary, there, slot.Name)
		if err != nil {
			m.Log.Warn("the primary can't keep catalog rows for the copy of a logical slot: a vacuum may invalidate it",
				"slot", slot.Name, "err", err)
		}
		// Only what is read after the hold began is protected by it.
		if o, err = m.usableSlot(ctx, here, there, slot, failover); o != nil {
			err = stageSlot(cfg, slot.Name, o)
		}
		if added && (o == nil || err != nil) {
			m.catalogHold.release(slot.Name)
		}
		return err
	})
}

// usableSlot reads the slot, and checks that this standby could start with it. Without an error, nil means that it is left to PostgreSQL.
func (m *Manager) usableSlot(
	ctx context.Context, here, there *pgconn.PgConn, slot events.PermanentSlot, failover FailoverSlots,
) (*primarySlot, error) {
	o, err := readSlot(ctx, there, slot)
	for try := 0; try < 3 && errors.Is(err, errSlotMoved); try++ {
		o, err = readSlot(ctx, there, slot)
	}
	if err == nil && o.failover && failover == SeedThem {
		err = o.state.SetSynced(true)
	}
	if err != nil || o.failover && failover == LeaveThem {
		return nil, err
	}
	if err := awaitReceived(ctx, here, o.reaches, o.timeline); err != nil {
		return nil, err
	}
	cfg := m.Config()
	control, err := m.Control(ctx)
	if err != nil {
		return nil, err
	}
	params, _ := cfg.ServerParameters(cfg.DataVersion() * 10000)
	if err := CheckSlotUsable(cfg, slot.Name, o.state, control, params); err != nil {
		return nil, err
	}
	return &o, nil
}

// stageSlot writes a copy to the directory where the next start finds it.
func stageSlot(c Config, name string, o *primarySlot) error {
	dir := FetchedPath(c, name)
	// Not MkdirAll: a data directory that is being removed must not come back.
	if err := os.Mkdir(filepath.Dir(dir), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return err
	}
	for path, content := range o.files {
		if _, err := atomicfile.Update(filepath.Join(dir, filepath.Base(path)), content, 0o600); err != nil {
			return err
		}
	}
	_, err := atomicfile.Update(filepath.Join(dir, "state"), o.state, 0o600)
	return err
}

// withPrimary runs f with a session on this standby and one on the primary, for a limited time.
func (m *Manager) withPrimary(
	ctx context.Context, op string, primary events.Upstream, f func(ctx context.Context, here, there *pgconn.PgConn) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, AskSlotTimeout)
	defer cancel()
	cfg := m.Config()
	there, err := UpstreamSession(cfg, primary, cfg.RewindCredentials(), false).Connect(ctx)
	if err != nil {
		return OrUnavailable(op,
			fmt.Errorf("connect to %s as the rewind user (postgresql.authentication.rewind, else the superuser): %w", primary.Name, err))
	}
	defer HangUp(there)
	return m.withLocal(ctx, op, func(here *pgconn.PgConn) error { return f(ctx, here, there) })
}

func readRemote(ctx context.Context, conn *pgconn.PgConn, path string) ([]byte, error) {
	r, err := QueryRow(ctx, conn, "SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file($1), 'hex')", path)
	if err != nil {
		return nil, fmt.Errorf("read the primary's %s: %w", path, err)
	}
	return hex.DecodeString(r[0])
}

var errSlotMoved = errors.New("the slot advanced while it was read")

func readSlot(ctx context.Context, conn *pgconn.PgConn, slot events.PermanentSlot) (o primarySlot, err error) {
	if o.state, err = readRemote(ctx, conn, slotsDir+"/"+slot.Name+"/state"); err != nil {
		return o, err
	}
	if err := o.state.Check(); err != nil {
		return o, err
	}
	snapshots, err := QueryColumn(ctx, conn, "SELECT pg_catalog.pg_ls_dir($1, false, false)", snapshotsDir)
	if err != nil {
		return o, fmt.Errorf("list the primary's snapshots: %w", err)
	}
	mappings, err := listMappings(ctx, conn)
	if err != nil {
		return o, err
	}
	r, err := QueryRow(ctx, conn, `SELECT confirmed_flush_lsn, restart_lsn, pg_catalog.to_jsonb(r)->>'failover', `+slotSynced+`,
		pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()), 1, 8) FROM pg_catalog.pg_replication_slots r
		WHERE slot_name = $1 AND database = $2 AND plugin = $3 AND pg_catalog.to_jsonb(r)->>'wal_status' IS DISTINCT FROM 'lost'`,
		slot.Name, slot.Database, slot.Plugin)
	switch {
	case errors.Is(err, ErrNoRow):
		return o, errors.New("the primary's slot has another database or plugin, or was invalidated")
	case err != nil:
		return o, err
	}
	if now, _ := events.ParseLSN(r[1]); now != o.state.Restart() { // a checkpoint may have removed its snapshot
		return o, errSlotMoved
	}
	o.failover, o.timeline = r[2] == "true", pgdata.ParseTimelineHex(r[4])
	if o.reaches, err = events.ParseLSN(r[0]); err != nil {
		return o, err
	}
	o.files = map[string][]byte{}
	for _, path := range o.choose(snapshots, mappings) {
		if o.files[path], err = readRemote(ctx, conn, path); err != nil {
			return o, err
		}
	}
	if r[3] == "t" {
		err = o.state.SetSynced(false)
	}
	return o, err
}

// choose returns the paths of the first snapshot that the slot can begin with, and of the mappings from its restart_lsn on.
func (o *primarySlot) choose(snapshots, mappings []string) (paths []string) {
	first := o.reaches + 1
	for _, name := range snapshots {
		at, err := events.ParseLSN(strings.Replace(strings.TrimSuffix(name, ".snap"), "-", "/", 1))
		if err == nil && at >= o.state.Restart() && at < first {
			first, paths = at, []string{snapshotsDir + "/" + name}
		}
	}
	for _, name := range mappings {
		if at := rewrittenAt(name); at >= o.state.Restart() {
			o.reaches, paths = max(o.reaches, at), append(paths, mappingsDir+"/"+name)
		}
	}
	return paths
}

// awaitReceived returns when the standby has flushed that timeline's WAL up to the position.
func awaitReceived(ctx context.Context, conn *pgconn.PgConn, to events.LSN, tl events.Timeline) error {
	for {
		r, err := QueryRow(ctx, conn, `SELECT GREATEST(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn()) >= $1
			FROM pg_catalog.pg_stat_get_wal_receiver() WHERE status = 'streaming' AND received_tli = $2`,
			to.String(), fmt.Sprint(uint32(tl)))
		switch {
		case errors.Is(err, ErrNoRow):
			return errors.New("this member doesn't stream the primary's timeline")
		case err == nil && r[0] == "t":
			return nil
		case !routines.Pause(ctx, 20*time.Millisecond):
			return errors.New("its consumer is ahead of this member")
		case err != nil:
			return err
		}
	}
}

// CheckSlotUsable returns why a server with those parameters would not start with the slot, or could not decode from
// it.
func CheckSlotUsable(c Config, name string, state pgdata.SlotFile, control pgdata.Control, params map[string]string) error {
	if err := state.Check(); err != nil {
		return err
	}
	// Since 19 a standby decodes if its primary does, whatever its own wal_level.
	if !strings.EqualFold(params["wal_level"], "logical") && c.DataVersion() < 19 {
		return errors.New("wal_level isn't logical")
	}
	slots, err := os.ReadDir(c.DataPath(slotsDir))
	if err != nil {
		return err
	}
	room := Atoi(params["max_replication_slots"])
	for _, s := range slots {
		if s.Name() != name && !strings.HasSuffix(s.Name(), ".tmp") {
			room--
		}
	}
	if room < 1 {
		return errors.New("max_replication_slots leaves no room for it")
	}
	files, err := os.ReadDir(c.DataPath("pg_wal"))
	if err != nil {
		return err
	}
	segments := map[string]bool{} // of whatever timeline
	for _, f := range files {
		if len(f.Name()) == 24 {
			segments[f.Name()[8:]] = true
		}
	}
	size := events.LSN(control.WALSegmentSize)
	for at := state.Restart() - state.Restart()%size; at <= control.CheckpointLSN; at += size {
		if !segments[fmt.Sprintf("%08X%08X", uint32(at>>32), uint32(at)/uint32(size))] {
			return errors.New("it needs older WAL than this member has, until its consumer advances")
		}
	}
	return nil
}

// installSlots installs the staged copies in a stopped standby. It skips a copy that could make the start fail.
func (m *Manager) installSlots(control pgdata.Control, params map[string]string) {
	cfg := m.Config()
	for _, name := range fetchedSlots(cfg) {
		if err := installSlot(cfg, name, control, params); err != nil {
			m.Log.Warn("the copy of a logical slot can't be used", "slot", name, "err", err)
			m.catalogHold.release(name)
			continue
		}
		m.Log.Info("a logical slot was copied from the primary", "slot", name)
	}
}

func installSlot(c Config, name string, control pgdata.Control, params map[string]string) error {
	from, to := FetchedPath(c, name), filepath.Join(c.DataDir, slotsDir, name)
	state, err := os.ReadFile(filepath.Join(from, "state"))
	if err != nil {
		return err
	}
	if err := CheckSlotUsable(c, name, state, control, params); err != nil { // the last restartpoint may have removed WAL
		return err
	}
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, f := range files {
		staged, mapping := filepath.Join(from, f.Name()), filepath.Join(c.DataDir, mappingsDir, f.Name())
		switch {
		case strings.HasSuffix(f.Name(), ".snap"):
			err = errors.Join(err, os.Rename(staged, filepath.Join(c.DataDir, snapshotsDir, f.Name())))
		case strings.HasPrefix(f.Name(), "map-") && disk.Size(staged) > disk.Size(mapping): // replay may have written more of it since
			err = errors.Join(err, os.Rename(staged, mapping))
		}
	}
	if err = errors.Join(err, atomicfile.SyncDir(c.DataPath(snapshotsDir)), atomicfile.SyncDir(c.DataPath(mappingsDir))); err != nil {
		return err
	}
	if disk.Exists(to) { // replace only the state file: PostgreSQL doesn't start if a slot's directory lacks it
		from, to = filepath.Join(from, "state"), filepath.Join(to, "state")
	}
	return errors.Join(os.Rename(from, to), atomicfile.SyncDir(filepath.Dir(to)))
}

// CopyProtectedFrom returns the position from which this standby's copy of a logical slot has all the catalog rows that
// it needs. It returns 0 until the standby's feedback has reached the primary's physical slot named by through. Before
// that, only the primary's own slot retained rows, and only for changes that its consumer had not confirmed.
// It also gets the mappings that the copy lacks.
func (m *Manager) CopyProtectedFrom(ctx context.Context, primary events.Upstream, slot, through string) (from events.LSN, err error) {
	err = m.withPrimary(ctx, "check the copy of slot "+slot, primary, func(ctx context.Context, here, there *pgconn.PgConn) error {
		kept, err := catalogXmin(ctx, there, through)
		if err != nil {
			return err
		}
		needed, err := catalogXmin(ctx, here, slot)
		if err != nil {
			return err
		}
		held := chooseHold(ctx, events.HoldFacts{Slot: slot, Needed: needed, Kept: kept})
		if !held {
			m.catalogHold.release(slot)
		}
		// The position is read afterwards, so it is beyond all changes whose mappings the primary has removed.
		if err := completeMappings(ctx, m.Config(), here, there, slot); err != nil || held {
			return err
		}
		at, err := QueryColumn(ctx, there, `SELECT confirmed_flush_lsn FROM pg_catalog.pg_replication_slots
			WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL AND NOT pg_catalog.pg_is_in_recovery()`, slot)
		if err == nil && len(at) > 0 {
			from, err = events.ParseLSN(at[0])
		}
		return err
	})
	return from, err
}

// catalogXmin returns 0 if the slot has none, or does not exist.
func catalogXmin(ctx context.Context, conn *pgconn.PgConn, slot string) (uint32, error) {
	r, err := QueryRow(ctx, conn, "SELECT (SELECT catalog_xmin FROM pg_catalog.pg_replication_slots WHERE slot_name = $1)", slot)
	if err != nil {
		return 0, err
	}
	xid, _ := strconv.ParseUint(r[0], 10, 32)
	return uint32(xid), nil
}
