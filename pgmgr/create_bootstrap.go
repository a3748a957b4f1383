package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/script"
)

// BootstrapSource is a bootstrap method as it is to run.
type BootstrapSource struct {
	Method Method
	// Recover finishes the recovery of the method's data, as Settle does.
	Recover func(ctx context.Context, cfg Config, recovery map[string]string) error
}

// Bootstrap creates a new cluster in the empty data directory. It runs initdb with the configured options and the
// superuser's name and password, appends bootstrap's pg_hba lines, and writes the configuration of a primary. A custom
// bootstrap method may replace initdb. Its data has then finished recovery when Bootstrap returns.
//
// The server is not started. The caller starts it as a primary and then calls PostBootstrap. Until then the directory
// counts as empty.
//
// A directory left by an interrupted bootstrap or clone is re-created. Bootstrap returns ErrRefused if the directory
// holds anything else, or if a server runs. Each successful call creates a cluster with a new system identifier, so the
// caller must ensure that no other member bootstraps. plan is called for a custom method.
func (m *Manager) Bootstrap(ctx context.Context, plan func(context.Context, Config) (BootstrapSource, error)) error {
	const op = "bootstrap"
	cfg := m.Config()
	verb, byMethod := verbBootstrap, cfg.Bootstrap.Name != ""
	if byMethod {
		verb = VerbMethod
		defer m.markMethodRunning()()
		if cfg.Bootstrap.Command == "" {
			return Broken(op, fmt.Errorf("bootstrap.method names %s, which has no command", cfg.Bootstrap.Name))
		}
	}
	if cfg.BootstrapCheck != "" {
		if said, err := (script.Command{Line: cfg.BootstrapCheck, Grace: hookGrace}).Run(ctx); err != nil {
			return Unavailable(op, fmt.Errorf("regent.bootstrap.check: %w", withComplaint(err, said)))
		}
	}
	if err := m.takeEmptyDir(ctx, op, verb); err != nil {
		return err
	}
	if err := disk.Remove(PostBootstrapNote(cfg)); err != nil {
		return Unavailable(op, err)
	}
	if err := m.createCluster(ctx, cfg, plan); err != nil {
		return m.discard(ctx, op, err)
	}
	k, marked := m.Marked()
	if !marked { // as when initdb's time is earlier than the marker's
		return m.Unmark()
	}
	k.Whole = true
	m.WriteMarker(k)
	return nil
}

// createCluster fills the marked directory.
func (m *Manager) createCluster(ctx context.Context, cfg Config, plan func(context.Context, Config) (BootstrapSource, error)) error {
	byMethod := cfg.Bootstrap.Name != ""
	if byMethod {
		defer m.TrackMethod(ctx)()
	}
	var recovery map[string]string
	var err error
	var source BootstrapSource
	if !byMethod {
		err = m.Initdb(ctx, cfg)
	} else if source, err = plan(ctx, cfg); err == nil {
		cfg.Bootstrap = source.Method
		recovery, err = m.FillByMethod(ctx, cfg)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(ForgetGenerated(cfg), m.fillConfigDir(cfg)); err != nil {
		return Unavailable("fill the directory of configuration files", err)
	}
	if err := appendBootstrapHBA(cfg); err != nil {
		return Unavailable("write pg_hba.conf", err)
	}
	if _, err := m.WriteConfig(ctx, RolePrimary, nil); err != nil {
		return err
	}
	if byMethod {
		if err := source.Recover(ctx, cfg, recovery); err != nil {
			return fmt.Errorf("recover the data of method %s: %w", cfg.Bootstrap.Name, err)
		}
	}
	m.ForgetControl()
	return nil
}

// takeEmptyDir ensures that the directory may be filled, and sets the marker. It wipes what an interrupted operation of
// this agent left.
func (m *Manager) takeEmptyDir(ctx context.Context, op, verb string, tablespaces ...string) error {
	empty, err := m.mustBeFillable(ctx, op, Warrant{})
	if err != nil {
		return err
	}
	if !empty {
		k, _ := m.Marked()
		m.Log.Info("re-creating the data directory", "left_by", k.Verb)
		if err := m.Delete(ctx, op, Warrant{}); err != nil {
			return err
		}
	}
	return m.Mark(verb, tablespaces...)
}

// mustBeFillable refuses while a server runs, and if the directory holds anything that the warrant does not cover.
func (m *Manager) mustBeFillable(ctx context.Context, op string, w Warrant) (empty bool, err error) {
	if m.hasBootstrapServer() { // its agent was killed
		if _, err := m.stopMethodServer(ctx); err != nil {
			return false, Unavailable(op, err)
		}
	}
	if err := m.MustBeDown(ctx, op); err != nil {
		return false, err
	}
	if err := m.clearNewVolume(op); err != nil {
		return false, err
	}
	if err := m.mayDelete(ctx, op, w); err != nil {
		return false, err
	}
	return m.IsDataDirEmpty()
}

// discard empties a directory that a failed operation has partly filled, and returns that operation's error. If that fails or
// is interrupted, the marker stays and the next call tries again. Files that the operation did not write are kept.
func (m *Manager) discard(ctx context.Context, op string, cause error) error {
	if ctx.Err() == nil {
		if err := m.Delete(ctx, op, Warrant{}); err != nil {
			m.Log.Warn("the data directory is left as it is after a failure", "err", err)
		}
	}
	return OrUnavailable(op, cause)
}

// Initdb runs initdb with the password in a file that only this user reads and that is gone afterwards.
func (m *Manager) Initdb(ctx context.Context, cfg Config) error {
	args := []string{"--pgdata=" + cfg.DataDir, "--username=" + cfg.Superuser.Username}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	for _, o := range append(authOptions(cfg, version), cfg.InitDB...) {
		args = append(args, o.arg())
	}
	if cfg.Superuser.Password != "" {
		file, remove, err := disk.Temporary(filepath.Join(cfg.RunDir, "initdb.pwfile"), []byte(cfg.Superuser.Password+"\n"))
		if err != nil {
			return Unavailable("write password file", err)
		}
		defer remove()
		args = append(args, "--pwfile="+file)
	}
	_, err = m.RunTool(ctx, Tool{Name: "initdb", Args: args, Writes: true})
	return err
}

// authOptions makes PostgreSQL before 14 store SCRAM passwords if pg_hba asks for SCRAM. Those versions default to md5,
// and then no role could log in, not even the agent's. The option goes to initdb, which stores the superuser's password
// and also writes password_encryption into the configuration.
func authOptions(c Config, version int) []Option {
	const scram = "scram-sha-256"
	asked := func(line string) bool { return strings.Contains(line, scram) }
	chosen := func(o Option) bool { return o.Name == "auth" || strings.HasPrefix(o.Name, "auth-") }
	// initdb's own rules would ask for a password that the superuser does not have, except over the Unix socket.
	keptOut := c.Superuser.Password == "" && !c.UseUnixSocket && len(c.PgHBA) == 0
	none := c.Superuser.Password+c.Replication.Password+c.Rewind.Password == ""
	if version >= 140000 || none || keptOut || slices.ContainsFunc(c.InitDB, chosen) {
		return nil
	}
	switch c.Parameters["password_encryption"] {
	case scram:
	case "":
		if !slices.ContainsFunc(c.PgHBA, asked) && !slices.ContainsFunc(c.BootstrapHBA, asked) {
			return nil
		}
	default:
		return nil
	}
	return []Option{{Name: "auth-host", Value: scram}}
}

// appendBootstrapHBA appends bootstrap's lines to initdb's pg_hba.conf. It happens
// under the marker, so a repeated bootstrap begins with a fresh file.
func appendBootstrapHBA(c Config) error {
	if len(c.BootstrapHBA) == 0 || len(c.PgHBA) > 0 || c.Parameters["hba_file"] != "" {
		return nil
	}
	path, added := c.ConfPath(HBAConf), "\n"+JoinLines(c.BootstrapHBA)
	b, err := disk.ReadIfThere(path)                       // a method may bring no configuration
	if err != nil || strings.HasSuffix(string(b), added) { // a file outside the data directory keeps the lines of a failed bootstrap
		return err
	}
	return disk.WritePrivate(path, []byte(string(b)+added))
}

// rewindFunctions returns the functions that a role must be allowed to execute on pg_rewind's source.
func rewindFunctions() []string {
	return []string{
		"pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)",
		"pg_read_binary_file(text)", "pg_read_binary_file(text, bigint, bigint, boolean)",
	}
}

// muteLogging keeps passwords out of the server's log and its statistics, and lets commits complete without a
// synchronous standby. Settings of extensions that are not loaded are harmless placeholders.
const muteLogging = `SET log_statement = 'none'; SET log_min_duration_statement = -1; SET log_min_error_statement = 'panic';
SET log_duration = off; SET debug_print_parse = off; SET debug_print_rewritten = off; SET debug_print_plan = off;
SET "pg_stat_statements.track_utility" = 'off'; SET "pgaudit.log" = 'none'; SET "auto_explain.log_min_duration" = '-1';
SET synchronous_commit = 'local'; SET statement_timeout = 0; SET client_min_messages = 'error'`

// muteNewer has the settings that only some versions have. Setting an unknown one would log an ERROR.
const muteNewer = `SELECT pg_catalog.set_config(name, value, false) FROM pg_catalog.pg_settings JOIN (VALUES
('log_transaction_sample_rate', '0'), ('log_min_duration_sample', '-1'), ('log_statement_sample_rate', '0'),
('log_parameter_max_length_on_error', '0'), ('debug_print_raw_parse', 'off')) AS muted (name, value) USING (name)`

// ensureRole creates or alters one role. The error names the role and the server's message, never the statement.
func ensureRole(ctx context.Context, conn *pgconn.PgConn, c Credentials, options string) error {
	if c.Username == "" {
		return nil
	}
	if c.Password != "" {
		options += " PASSWORD " + pgconf.QuoteLiteral(c.Password)
	}
	verb, err := QueryColumn(ctx, conn, "SELECT CASE count(*) WHEN 0 THEN 'CREATE' ELSE 'ALTER' END FROM pg_catalog.pg_roles "+
		"WHERE rolname = "+pgconf.QuoteLiteral(c.Username))
	if err == nil {
		_, err = conn.Exec(ctx, verb[0]+" ROLE "+pgconf.QuoteIdent(c.Username)+" WITH "+options).ReadAll()
	}
	if err != nil {
		return fmt.Errorf("create role %s: %w", c.Username, err)
	}
	return nil
}

// EnsureMemberRoles creates or updates the replication role, and pg_rewind's role if that is not the superuser.
func EnsureMemberRoles(ctx context.Context, conn *pgconn.PgConn, cfg Config) error {
	if err := ensureRole(ctx, conn, cfg.Replication, "REPLICATION LOGIN"); err != nil {
		return err
	}
	if cfg.Rewind.Username == "" || cfg.Rewind.Username == cfg.Superuser.Username {
		return nil
	}
	options := "LOGIN"
	if cfg.Rewind.Username == cfg.Replication.Username {
		options = "REPLICATION LOGIN"
	}
	if err := ensureRole(ctx, conn, cfg.Rewind, options); err != nil {
		return err
	}
	var grants []string
	for _, f := range rewindFunctions() {
		grants = append(grants, "GRANT EXECUTE ON FUNCTION pg_catalog."+f+" TO "+pgconf.QuoteIdent(cfg.Rewind.Username))
	}
	if _, err := conn.Exec(ctx, strings.Join(grants, ";")).ReadAll(); err != nil {
		return fmt.Errorf("grant the privileges for pg_rewind to %s: %w", cfg.Rewind.Username, err)
	}
	return nil
}
