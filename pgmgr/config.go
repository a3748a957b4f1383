package pgmgr

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Config describes this host's PostgreSQL. It is filled from the configuration file and the dynamic configuration, and
// its values are final. Strings that are meant for PostgreSQL (parameters, pg_hba lines) are passed on unchanged.
type Config struct {
	// BinDir is the directory of PostgreSQL's binaries. If it is empty, they are found in PATH.
	BinDir string
	// BinName maps the usual names of these binaries to other names. It lists only those that differ.
	BinName map[string]string
	// DataDir is the absolute path of the data directory. Its parent must exist, but the directory itself need not.
	DataDir string
	// ConfigDir holds postgresql.conf, pg_hba.conf and pg_ident.conf, and defaults to DataDir. ConfigBaseName is the name
	// of the main file without .conf, and defaults to "postgresql".
	ConfigDir, ConfigBaseName string
	// RunDir is Regent's own directory, outside the data directory. It holds sockets, password files, the server's startup
	// log, and the marker of an unfinished operation.
	RunDir string
	// Scope is the cluster's name (cluster_name), Name this member's (its
	// application_name and slot).
	Scope, Name string

	// ListenAddresses is PostgreSQL's listen_addresses ("10.0.0.1,127.0.0.1", "*", "").
	ListenAddresses string
	// Port of PostgreSQL.
	Port int
	// UseUnixSocket makes local connections go to the first directory of the
	// parameter unix_socket_directories, or libpq's default directory without one;
	// otherwise they go to the first listen address.
	UseUnixSocket bool
	// UseUnixSocketRepl does the same for local replication connections, regardless of UseUnixSocket.
	UseUnixSocketRepl bool
	// LocalHost overrides where local connections go: a host or a socket directory.
	LocalHost string
	// ConnectHost is the name or address at which others reach this server. It may be empty.
	ConnectHost string
	// Database is where the agent connects; empty: "postgres".
	Database string

	// Superuser, Replication and Rewind are the agent's roles. Rewind may be empty:
	// the superuser is used instead.
	Superuser, Replication, Rewind Credentials

	// Primary and Replica are the settings that apply only in that role.
	Primary, Replica Own
	// Standby is nil in a cluster that has a primary of its own.
	Standby *StandbyCluster
	// SyncsSlots is true if, as a standby, the server streams directly from the primary and sync_replication_slots is on.
	SyncsSlots bool
	// MaySyncSlots is SyncsSlots without that parameter, which ALTER SYSTEM or the base configuration can set too.
	MaySyncSlots bool
	// HoldConsumers makes synchronized_standby_slots follow synchronous_standby_names while the agent manages the latter.
	HoldConsumers bool
	// MeasureWALSpace makes each observation of a running server report the free space for WAL.
	MeasureWALSpace bool

	// Held closes the server to everything but the operator and the agent.
	Held bool

	// Parameters are the merged server parameters, with values in PostgreSQL's syntax. Those that go on the command line
	// (pgconf.CommandLineNames) must come only from the DCS. Recovery settings among them are treated as recoveryConf.
	Parameters map[string]string
	// PgHBA and PgIdent, when not empty, are the whole content of the files.
	PgHBA, PgIdent []string
	// BootstrapHBA is appended to initdb's pg_hba.conf, once, if PgHBA is empty.
	BootstrapHBA []string
	// CustomConf is included instead of postgresql.base.conf.
	CustomConf string
	// recoveryConf are settings for recovery (restore_command, …). primary_conninfo,
	// primary_slot_name and recovery targets in it are ignored.
	RecoveryConf map[string]string

	// InitDB, Basebackup and RewindOptions are extra options of the tools.
	InitDB, Basebackup, RewindOptions []Option
	// PgPassFile is the password file that primary_conninfo names; empty: "pgpass"
	// in RunDir. It is overwritten.
	PgPassFile string

	// UseSlots makes members stream through replication slots named after them.
	UseSlots bool
	// ArchiveKeep bounds, in bytes, the WAL that a standby keeps because it isn't known to be archived.
	ArchiveKeep int64
	// UsePgRewind allows pg_rewind; without it a diverged member needs a clone.
	UsePgRewind bool
	// SaveLostRows limits the time for saving the rows of lost commits before a rewind. With 0, none are saved.
	SaveLostRows time.Duration

	// Sync is true in synchronous mode, which ignores synchronous_standby_names in Parameters. SyncStrict allows no commit
	// without a standby.
	Sync, SyncStrict bool

	// Bootstrap is the method that creates a new cluster. If it has no name, initdb is used. Copies are the methods that
	// create a replica, tried in order. If there are none, pg_basebackup is used.
	Bootstrap Method
	Copies    []Method
	// BootstrapCheck is a command line whose failure forbids a bootstrap.
	BootstrapCheck string
	// BootstrapTarget is set if Bootstrap restores another cluster's backup, and is to be checked like a restore.
	BootstrapTarget *events.RestoreOptions
	// AcceptGap lets the recovery of a bootstrap end at a gap in the archive.
	AcceptGap bool
	// AfterRecovery is SQL that a restore runs on the recovered data, before anybody can log in. It may have passwords.
	AfterRecovery string
	// Unsubscribed, if set, has the subscriptions disabled at that time too, and is told those that were enabled.
	Unsubscribed func(names []string) `json:"-"`
	// PostBootstrap is a command line to run on a new cluster. Users are roles to create in it.
	PostBootstrap string
	Users         []User

	// Callbacks are command lines by event (on_start, …). PrePromote may veto a promotion, BeforeStop is run before an
	// ordinary stop.
	Callbacks              map[string]string
	PrePromote, BeforeStop string

	// StallTimeout is how long a copy, a rewind or a standby's start may make no progress. 0 means five minutes.
	StallTimeout time.Duration
	// StartTimeout limits Start if its options do not. 0 means one minute.
	StartTimeout time.Duration
}

// Option is a long option of one of PostgreSQL's tools, without dashes. An empty value means a flag.
type Option struct{ Name, Value string }

// Credentials of a role, with libpq's options for how it connects. Empty fields are left to libpq's defaults.
type Credentials struct {
	Username, Password                              string
	SSLMode, SSLCert, SSLKey, SSLPassword           string
	SSLRootCert, SSLCRL, SSLCRLDir                  string
	GSSEncMode, ChannelBinding, SSLNegotiation, Krb string
}

// String hides the password, so that a Config can be printed.
func (c Credentials) String() string { return c.Username + ":***" }

// GoString hides it from %#v as well.
func (c Credentials) GoString() string { return c.String() }

// These options are forbidden, because they would break what the operations rely on.
var (
	forbiddenInitDB     = []string{"pgdata", "nosync", "no-sync", "pwfile", "sync-only", "version", "help", "username"}
	forbiddenBasebackup = []string{
		"pgdata", "format", "wal-method", "xlog-method", "gzip", "version", "help", "dbname", "host", "port",
		"username", "password", "write-recovery-conf",
	}
	forbiddenRewind = []string{
		"target-pgdata", "source-pgdata", "source-server", "write-recovery-conf", "dry-run",
		"restore-target-wal", "config-file", "no-ensure-shutdown", "version", "help",
	}
)

// Validate reports every problem of the configuration, joined.
func (c Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !filepath.IsAbs(c.DataDir) {
		bad("data directory %q isn't an absolute path", c.DataDir)
	}
	if c.ConfigDir != "" && !filepath.IsAbs(c.ConfigDir) {
		bad("configuration directory %q isn't an absolute path", c.ConfigDir)
	}
	if !filepath.IsAbs(c.RunDir) {
		bad("run directory %q isn't an absolute path", c.RunDir)
	}
	if PathWithin(c.RunDir, c.DataDir) {
		bad("run directory %s is inside the data directory, where a base backup or a rewind would delete it", c.RunDir)
	}
	if c.Name == "" {
		bad("the member has no name")
	}
	if c.Port < 1 || c.Port > 65535 {
		bad("port %d is out of range", c.Port)
	}
	if c.Superuser.Username == "" {
		bad("the superuser has no name")
	}
	if c.Replication.Username == "" {
		bad("the replication user has no name")
	}
	for _, group := range []struct {
		what      string
		given     []Option
		forbidden []string
	}{
		{"initdb", c.InitDB, forbiddenInitDB},
		{"basebackup", c.Basebackup, forbiddenBasebackup},
		{"rewind", c.RewindOptions, forbiddenRewind},
	} {
		for _, o := range group.given {
			if slices.Contains(group.forbidden, o.Name) {
				bad("option %q of %s is set by Regent itself", o.Name, group.what)
			}
		}
	}
	return errors.Join(errs...)
}

// PathWithin reports whether path is dir or below it.
func PathWithin(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}

// AgentDatabase returns the database to which the agent connects.
func (c Config) AgentDatabase() string {
	return cmp.Or(c.Database, "postgres")
}

// localAddress is where this host's server is reached: a socket directory or a host.
func (c Config) localAddress() string {
	switch {
	case c.LocalHost != "":
		return c.LocalHost
	case c.UseUnixSocket:
		for dir := range strings.SplitSeq(c.Parameters["unix_socket_directories"], ",") {
			if dir = strings.Trim(dir, ` "`); dir != "" && dir[0] != '@' { // the driver knows no abstract sockets
				return pgconf.RelativeTo(c.DataDir, dir)
			}
		}
		return defaultSocketDir()
	}
	first, _, _ := strings.Cut(c.ListenAddresses, ",")
	switch first = strings.TrimSpace(first); first {
	case "", "*", "0.0.0.0", "::":
		return "localhost"
	default:
		return first
	}
}

// defaultSocketDir is where servers built by Debian and the PGDG listen, or PostgreSQL's own default.
func defaultSocketDir() string {
	for _, dir := range []string{"/var/run/postgresql", "/tmp"} {
		if st, err := os.Stat(dir); err == nil && st.IsDir() {
			return dir
		}
	}
	return "/tmp"
}

// PassFile returns the password file of primary_conninfo.
func (c Config) PassFile() string {
	return cmp.Or(c.PgPassFile, filepath.Join(c.RunDir, "pgpass"))
}

// startLimit is StartTimeout or its default.
func (c Config) startLimit() time.Duration {
	if c.StartTimeout <= 0 {
		return time.Minute
	}
	return c.StartTimeout
}

// RewindCredentials returns the role that reads from the upstream for pg_rewind. Following must work without it.
func (c Config) RewindCredentials() Credentials {
	if c.Rewind.Username == "" {
		return c.Superuser
	}
	return c.Rewind
}

// Tool returns the path of one of PostgreSQL's binaries.
func (c Config) Tool(name string) string {
	name = cmp.Or(c.BinName[name], name)
	if c.BinDir == "" {
		return name
	}
	return filepath.Join(c.BinDir, name)
}

// LogFile returns the file for the server's stdout and stderr. That is the server's log, until its own
// logging_collector takes over.
func (c Config) LogFile() string { return filepath.Join(c.RunDir, "postgresql.log") }

// ssl adds the TLS and authentication options that the given PostgreSQL version knows. For version 0 (unknown) it adds
// only those that every version has.
func (c Credentials) ssl(info pgconf.Conninfo, version int) pgconf.Conninfo {
	info = info.Add("sslmode", cmp.Or(c.SSLMode, "prefer")).
		Add("sslcert", c.SSLCert).Add("sslkey", c.SSLKey)
	if version >= 130000 {
		info = info.Add("sslpassword", c.SSLPassword)
	}
	info = info.Add("sslrootcert", c.SSLRootCert).Add("sslcrl", c.SSLCRL)
	if version >= 140000 {
		info = info.Add("sslcrldir", c.SSLCRLDir)
	}
	return info
}

// ToolConninfo returns the connection string for PostgreSQL's own tools. It omits the password, which goes into a
// password file.
func (c Credentials) ToolConninfo(host string, port int, database, app, passFile string, version int) pgconf.Conninfo {
	info := pgconf.Conninfo{}.Add("dbname", database).Add("user", c.Username).Add("passfile", passFile).
		Add("host", host).Add("port", strconv.Itoa(port))
	info = c.ssl(info, version).Add("application_name", app).Add("krbsrvname", c.Krb)
	if version >= 120000 {
		info = info.Add("gssencmode", cmp.Or(c.GSSEncMode, "prefer"))
	}
	if version >= 130000 {
		info = info.Add("channel_binding", cmp.Or(c.ChannelBinding, "prefer"))
	}
	if version >= 170000 {
		info = info.Add("sslnegotiation", c.SSLNegotiation)
	}
	return info
}

// arg returns the option as an argument of a command line.
func (o Option) arg() string {
	if o.Value == "" {
		return "--" + o.Name
	}
	return "--" + o.Name + "=" + o.Value
}

// Method is a custom way to fill the data directory. Without a command it is the built-in method of that name.
type Method struct {
	Name, Command string
	// Args are given to the command, in this order.
	Args []string
	// NoParams omits the standard arguments that every method gets.
	NoParams bool
	// KeepData means that the data directory is not emptied first.
	KeepData bool
	// NoLeader means that the method can create a replica without a member to copy from.
	NoLeader bool
	// recoveryConf are the settings with which a restored cluster recovers. With KeepRecoveryConf, the settings that the
	// command wrote are used too.
	RecoveryConf     map[string]string
	KeepRecoveryConf bool
}

// User is a role that a new cluster begins with. Options are attributes of CREATE ROLE.
type User struct {
	Login   Credentials
	Options []string
}

// StallLimit is StallTimeout or its default.
func (c Config) StallLimit() time.Duration { return cmp.Or(c.StallTimeout, 5*time.Minute) }

// StandbyCluster holds the settings of a member whose cluster follows a remote primary.
type StandbyCluster struct {
	Remote events.Upstream
	// Slot is the slot on the remote. The agent never creates it. If it is empty, no slot is used.
	Slot string
	// Leader takes the place of Config.Replica on the standby leader.
	Leader Own
	// Copies take the place of Config.Copies for every copy that a member makes.
	Copies []Method
	// OwnRestoreCommand is the restore_command that the member has without the section standby_cluster.
	OwnRestoreCommand string
}
