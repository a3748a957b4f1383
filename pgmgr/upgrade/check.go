package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/retained"
)

const openDatabases = "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1"

// CheckNewVersion tries the new binaries with this member's configuration while its server keeps running. On the primary
// it also runs pg_upgrade --check. A check that cannot be made counts as a problem. The caller must call ScrapUpgrade
// afterwards.
func (m *Upgrader) CheckNewVersion(ctx context.Context, generation string, o events.UpgradeOptions, primary bool) events.Findings {
	cfg := m.Config()
	f := events.Findings{From: cfg.DataVersion(), BinDir: cfg.BinariesDir(), Bytes: retained.DataBytes(cfg)}
	if err := m.checkUpgrade(ctx, generation, o, primary, &f); err != nil {
		f.Refuse("%v", err)
	}
	if dir := debianCluster(cfg.DataDir); dir != "" {
		f.Refuse("Debian knows the data directory by %s, so a purge of the old version's package would delete the live data. "+
			"Unregister it first: move that directory out of /etc/postgresql (step 8 of docs/by-hand.md)", dir)
	}
	return f
}

func (m *Upgrader) checkUpgrade(
	ctx context.Context, generation string, o events.UpgradeOptions, primary bool, f *events.Findings,
) (err error) {
	cfg, next := m.Config(), m.draft(generation, o.BinDir)
	for _, name := range []string{
		"postgres", "initdb", "pg_ctl", "pg_controldata", "pg_basebackup", "pg_rewind", "pg_isready", "pg_upgrade", "vacuumdb",
	} {
		if err := unix.Access(next.Config().Tool(name), unix.X_OK); err != nil {
			return fmt.Errorf("%s: %w: install the new version's server and client on every member", next.Config().Tool(name), err)
		}
	}
	if f.To, err = pgmgr.ProgramsMajor(ctx, next.Config()); err != nil {
		return err
	}
	if f.To <= f.From {
		return fmt.Errorf("%s has PostgreSQL %d, and the data is from %d: name a newer major version", o.BinDir, f.To, f.From)
	}
	if strings.ContainsAny(cfg.ConfFile()+cfg.RunDir+next.Config().DataDir+o.BinDir, "'\"`$\\\n") {
		return fmt.Errorf("pg_upgrade passes the directory names to a shell, so they can't contain quotes, $ or \\")
	}
	for _, dir := range pgmgr.TablespacesOf(cfg.DataDir) {
		if pgmgr.PathWithin(disk.RealPath(dir), cfg.Home()) {
			f.Refuse("the tablespace %s is inside the data directory, and would stay with the old data: move it out", dir)
		}
	}
	tight := retained.CheckRetention(cfg, f)
	if len(f.Problems) > 0 {
		return nil
	}
	if f.InitDB, err = m.likeOptions(ctx, f.To); err != nil {
		return err
	}
	o.InitDB = f.InitDB
	var took trialTimes
	began := time.Now()
	rejected, err := m.beginDraft(ctx, generation, o)
	took.draft = time.Since(began)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(rejected)) {
		f.Note("PostgreSQL %d doesn't accept the parameter %s as it is set: it will be left out", f.To, name)
	}
	if f.Way = o.Transfer; f.Way == "" {
		f.Way = bestTransfer(cfg, next.Config())
	}
	if !primary || f.Way == events.TransferCopy {
		f.Problems, f.Tight = append(f.Problems, tight...), tight
	}
	checkDefaults(cfg, f)
	if !primary && f.Way == events.TransferLink {
		m.checkReuse(ctx, f)
	}
	if err := m.TryStarts(ctx, next, f); err != nil {
		return fmt.Errorf("PostgreSQL %d doesn't start with this member's configuration: %w", f.To, err)
	}
	if err := m.checkDatabases(ctx, next, f); err != nil || !primary {
		return err
	}
	if err := m.checkOutsiders(ctx, o, f); err != nil {
		return err
	}
	o.Transfer = f.Way
	return m.rehearse(ctx, next, o, took, f)
}

// rehearse makes the primary's own checks, and estimates the outage from their speed.
func (m *Upgrader) rehearse(
	ctx context.Context, next *pgmgr.Manager, o events.UpgradeOptions, took trialTimes, f *events.Findings,
) error {
	began := time.Now()
	err := m.askPgUpgrade(ctx, next, o)
	if err != nil {
		return err
	}
	took.check = time.Since(began)
	m.checkSchema(ctx, next, f)
	took.schema = time.Since(began) - took.check
	if f.Estimate, err = m.estimate(ctx, next.Config(), o, took, f.Bytes); err != nil {
		f.Note("the outage can't be estimated: %v", err)
	}
	return nil
}

// checkSchema loads the schema into the new version as a trial. It refuses on an error that is certain to recur, and
// warns of any other.
func (m *Upgrader) checkSchema(ctx context.Context, next *pgmgr.Manager, f *events.Findings) {
	var failed *schemaError
	switch err := m.trySchema(ctx, next); {
	case err == nil:
	case strings.HasPrefix(err.Error(), unknownOption):
		f.Refuse("PostgreSQL %d doesn't know an option of a table or column (%v): install its newest minor release, or reset the option "+
			"if it is yours", f.To, err)
	case errors.As(err, &failed) && m.failsForCertain(ctx, failed):
		f.Refuse("PostgreSQL %d can't load the schema: %v. Change or drop that object before the upgrade", f.To, err)
	default:
		f.Note("THE UPGRADE IS LIKELY TO FAIL and be rolled back: a trial of the schema on PostgreSQL %d has failed: %v", f.To, err)
	}
}

// schemaError is the first statement that has failed in a trial of the schema.
type schemaError struct{ code, message, statement string }

// Error names the statement by its beginning.
func (e *schemaError) Error() string {
	first, _, _ := strings.Cut(e.statement, "\n")
	return fmt.Sprintf("%s (in: %.120s)", e.message, strings.TrimSpace(first))
}

// extensionMembersSQL selects the names of objects that belong to extensions.
const extensionMembersSQL = `SELECT DISTINCT n FROM pg_catalog.pg_depend d, unnest((pg_catalog.pg_identify_object_as_address(classid, objid, 0)).object_names[2:]) n
	WHERE deptype = 'e' AND classid IN ('pg_class'::regclass, 'pg_proc'::regclass, 'pg_operator'::regclass, 'pg_opclass'::regclass)
	UNION SELECT typname FROM pg_catalog.pg_type t JOIN pg_catalog.pg_depend d ON (classid, objid, deptype) = ('pg_type'::regclass, t.oid, 'e')
	UNION SELECT extname FROM pg_catalog.pg_extension WHERE extname <> 'plpgsql'`

// failsForCertain reports whether the statement uses something that the new version lacks, and involves no extension.
// The trial differs from pg_upgrade only for extensions: it installs their newest versions, whereas pg_upgrade copies
// the old objects.
func (m *Upgrader) failsForCertain(ctx context.Context, e *schemaError) bool {
	// Unknown column, function, table or other object; ambiguous function; wrong type; syntax; invalid value.
	if !slices.Contains([]string{"42703", "42883", "42P01", "42704", "42725", "42804", "42601", "22023"}, e.code) || e.statement == "" {
		return false
	}
	words := regexp.MustCompile(`[\pL\d_$]+|[-+*/<>=~!@#%^&|?]+`).FindAllString(e.statement+" "+e.message, -1)
	databases, err := m.AskIn(ctx, m.Config().AgentDatabase(), openDatabases)
	for _, database := range databases {
		names, err := m.AskIn(ctx, database, extensionMembersSQL)
		if err != nil || slices.ContainsFunc(names, func(name string) bool { return name != "=" && slices.Contains(words, name) }) {
			return false
		}
	}
	return err == nil && !slices.Contains(words, "EXTENSION")
}

// likeOptions returns the initdb options for a cluster that pg_upgrade accepts as the running server's successor.
func (m *Upgrader) likeOptions(ctx context.Context, major int) ([]string, error) {
	cfg := m.Config()
	rows, err := m.AskIn(ctx, cfg.AgentDatabase(), `SELECT pg_catalog.to_json(d) FROM
		(SELECT *, pg_catalog.pg_encoding_to_char(encoding) AS charset FROM pg_catalog.pg_database WHERE datname = 'template0') d`)
	if err != nil {
		return nil, err
	}
	var t struct{ Charset, DatCollate, DatCtype, DatLocProvider, DatICULocale, DatLocale string } // as far as the version has them
	if err := json.Unmarshal([]byte(strings.Join(rows, "")), &t); err != nil {
		return nil, fmt.Errorf("read the locale of template0: %w", err)
	}
	control, err := m.Control(ctx)
	if err != nil {
		return nil, err
	}
	args := []string{
		"--encoding=" + t.Charset, "--lc-collate=" + t.DatCollate, "--lc-ctype=" + t.DatCtype,
		"--wal-segsize=" + strconv.Itoa(control.WALSegmentSize>>20),
	}
	if provider := map[string]string{"i": "icu", "b": "builtin"}[t.DatLocProvider]; provider != "" {
		args = append(args, "--locale-provider="+provider, "--"+provider+"-locale="+t.DatICULocale+t.DatLocale)
	}
	if control.ChecksumVersion > 0 {
		args = append(args, "--data-checksums")
	} else if major >= 18 {
		args = append(args, "--no-data-checksums")
	}
	if info, err := os.Stat(cfg.DataDir); err == nil && info.Mode()&0o040 != 0 {
		args = append(args, "--allow-group-access")
	}
	return args, nil
}

// bestTransfer returns the fastest transfer mode that leaves the old data usable. It does not clone if there are
// tablespaces, which may be on other file systems.
func bestTransfer(c, draft pgmgr.Config) string {
	from, err := os.Open(c.DataPath("PG_VERSION"))
	if err != nil {
		return events.TransferCopy
	}
	defer func() { _ = from.Close() }()
	to, err := os.Create(draft.DataPath("clone.tmp"))
	if err != nil {
		return events.TransferCopy
	}
	defer func() { _ = to.Close() }()
	if len(pgmgr.TablespacesOf(c.DataDir)) > 0 || unix.IoctlFileClone(int(to.Fd()), int(from.Fd())) != nil {
		return events.TransferCopy
	}
	return events.TransferClone
}

// checkDefaults warns of settings that were made for the old version's default.
func checkDefaults(c pgmgr.Config, f *events.Findings) {
	params, _ := c.ServerParameters(f.To * 10000)
	if set := c.Parameters[pgconf.MaxLocks]; set != "" && f.From < pgconf.LocksDoubledIn && f.To >= pgconf.LocksDoubledIn {
		f.Note("%s is set to %s. PostgreSQL %d fits fewer locks with the same value, and has doubled its default: "+
			"set it to %d before the upgrade, or remove it",
			pgconf.MaxLocks, params[pgconf.MaxLocks], f.To, 2*pgmgr.Atoi(params[pgconf.MaxLocks]))
	}
}

// checkOutsiders checks what other systems rely on: slots and subscriptions.
func (m *Upgrader) checkOutsiders(ctx context.Context, o events.UpgradeOptions, f *events.Findings) error {
	var logical, subscriptions []string
	for sql, into := range map[string]*[]string{
		"SELECT slot_name FROM pg_catalog.pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary ORDER BY 1":  &logical,
		"SELECT slot_name FROM pg_catalog.pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary ORDER BY 1": &f.Slots,
		SubscriptionsSQL: &subscriptions,
	} {
		var err error
		if *into, err = m.AskIn(ctx, m.Config().AgentDatabase(), sql); err != nil {
			return err
		}
	}
	switch names := strings.Join(logical, ", "); {
	case names == "":
	case f.From >= keepsLogicalState:
		f.Note("logical slots are preserved if their consumers have read everything at the stop; otherwise the upgrade is rolled back: %s", names)
	case o.DropSlots:
		f.Note("logical slots are lost, with the changes that their consumers have not read: %s", names)
	default:
		f.Refuse("pg_upgrade can't preserve logical slots of PostgreSQL %d (%s): let their consumers catch up, and give --drop-slots",
			f.From, names)
	}
	if len(subscriptions) > 0 {
		m.CheckSubscriptions(ctx, subscriptions, f)
	}
	return nil
}

// askPgUpgrade has pg_upgrade check the running server, which it reaches through its socket alone.
func (m *Upgrader) askPgUpgrade(ctx context.Context, next *pgmgr.Manager, o events.UpgradeOptions) error {
	cfg := m.Config()
	at := pgmgr.ListensAt(cfg.DataDir)
	login, err := m.ToolLogin(ctx, "pg_upgrade", events.Upstream{Host: "*", Port: at.Port}, cfg.Superuser)
	if err != nil {
		return err
	}
	defer login.Forget()
	args := []string{"--check", "--old-port=" + strconv.Itoa(at.Port), "--new-port=" + strconv.Itoa(at.Port%65535+1)}
	err = m.pgUpgrade(ctx, next, o, pgmgr.Tool{Args: args, Env: login.Env})
	if err != nil && (at.SocketDir == "" || strings.Contains(err.Error(), pgmgr.HBAConf)) {
		return fmt.Errorf("%w: the check needs a Unix socket, and a `local` line in pg_hba that lets %s into all databases",
			err, cfg.Superuser.Username)
	}
	return err
}

// unknownOption is an error that pg_upgrade would meet for certain. 17.12 gives columns the option pg_attver, which 18.6 lacks.
const unknownOption = "unrecognized parameter"

// trySchema loads the schema into the draft. pg_upgrade does that only once the cluster is down, so its check passes a
// view on a column that the new catalog lacks. This dump differs slightly from pg_upgrade's: see failsForCertain.
func (m *Upgrader) trySchema(ctx context.Context, next *pgmgr.Manager) error {
	cfg := m.Config()
	here, dump := pgmgr.LocalTarget(cfg, pgmgr.AppOperation), filepath.Join(next.Config().RunDir, "schema.sql")
	login, err := m.ToolLogin(ctx, "pg_upgrade", events.Upstream{Host: here.Host, Port: here.Port}, cfg.Superuser)
	if err != nil {
		return err
	}
	defer login.Forget()
	defer func() { _ = os.Remove(dump) }() // the next draft removes it too
	port := strconv.Itoa(here.Port%65535 + 1)
	server := fmt.Sprintf("-c config_file='%s' -c listen_addresses= -p %s -k '%s' -c unix_socket_permissions=0700 -F",
		draftConf(next.Config()), port, cfg.RunDir)
	var said strings.Builder
	for _, t := range []pgmgr.Tool{
		{Name: "pg_dumpall", Env: login.Env, Args: []string{
			"--schema-only", "--no-tablespaces", "--no-subscriptions", "--no-role-passwords",
			"--lock-wait-timeout=10000", "-w", "-d", login.Conninfo, "-f", dump,
		}},
		{Name: "pg_ctl", Commands: true, Args: []string{"start", "-D", next.Config().DataDir, "-l", next.Config().LogFile(), "-o", server}},
		{Name: "psql", Log: &said, Args: []string{
			"-Xqwb", "-v", "VERBOSITY=verbose", "-h", cfg.RunDir, "-p", port, "-U",
			cfg.Superuser.Username, "-d", "postgres", "-o", os.DevNull, "-f", dump,
		}},
		{Name: "pg_ctl", Args: []string{"stop", "-D", next.Config().DataDir}},
	} {
		if _, err := next.RunTool(ctx, t); err != nil {
			return err
		}
	}
	for _, report := range strings.Split(said.String(), "ERROR:")[1:] {
		line, _, _ := strings.Cut(report, "\n")
		// Ignore objects that already exist, such as the superuser.
		if code, message, _ := strings.Cut(strings.TrimSpace(line), ": "); !strings.Contains(message, "already exists") {
			_, statement, _ := strings.Cut(report, "STATEMENT:")
			statement, _, _ = strings.Cut(statement, "\npsql:")
			return &schemaError{code: code, message: message, statement: strings.TrimSpace(statement)}
		}
	}
	return nil
}

// debianCluster returns the directory by which Debian's tools know the data as one of their clusters, or "". An upgrade keeps
// the data directory's path, so they would take the new data for the old version's.
func debianCluster(data string) string {
	files, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("PG_CLUSTER_CONF_ROOT"), "/etc/postgresql"), "*/*/postgresql.conf"))
	for _, file := range files {
		conf, _ := os.ReadFile(file) // the agent's user can read its own cluster's
		dir := filepath.Dir(file)
		if named, _ := pgconf.LastSetting(string(conf), "data_directory"); disk.SameFile(cmp.Or(named, filepath.Join(dir, "pgdata")), data) {
			return dir
		}
	}
	return ""
}

// checkReuse warns if this standby is going to be copied, which takes hours where reusing its files takes seconds.
func (m *Upgrader) checkReuse(ctx context.Context, f *events.Findings) {
	cfg := m.Config()
	if delay, err := m.AskIn(ctx, cfg.AgentDatabase(), "SHOW recovery_min_apply_delay"); err == nil && len(delay) == 1 && delay[0] != "0" {
		f.Note("A FULL COPY IS NEEDED for a delayed replica: it won't have replayed everything at the stop, so it can't reuse its files")
	}
	conninfo, err := cfg.WrittenSetting("primary_conninfo")
	up := pgmgr.UpstreamOf(conninfo)
	if err != nil || up == nil {
		return // it has no upstream to ask
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	who := cfg.RewindCredentials()
	conn, err := pgmgr.UpstreamSession(cfg, *up, who, false).Connect(ctx)
	if err == nil {
		defer pgmgr.HangUp(conn)
		_, err = io.ReadAll(openRemote(ctx, conn, "PG_VERSION", cfg.StallLimit()))
	}
	if err != nil {
		f.Note("A FULL COPY IS NEEDED unless the standby can read files of the primary as %s: admit that user in pg_hba.conf, "+
			"or configure postgresql.authentication.rewind (%v)", who.Username, err)
	}
}
