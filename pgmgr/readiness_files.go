package pgmgr

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// readyStep limits one query to the local server.
const readyStep = 30 * time.Second

// serverFiles is the current content of the server's configuration files, as the running server parses it. Its next
// start would use that.
type serverFiles struct {
	Standby bool
	Lines   []confLine
	// BadRules are the lines of pg_hba.conf that don't parse; 0 stands for the file as a whole.
	BadRules                     []int
	HBAFile, LibDir, LibraryPath string
	Databases                    []databaseKey
}

type confLine struct {
	File, Name, Value, Error string
	Line                     int
	AtStart                  bool // a change takes a restart
}

// serverFilesSQL leaves out the text of pg_hba.conf's errors, which may quote a password. A rule with a type and an error is
// only a warning: hostssl while ssl is off.
const serverFilesSQL = `SELECT json_build_object('Standby', pg_is_in_recovery(),
 'Lines', (SELECT json_agg(json_build_object('File', f.sourcefile, 'Line', f.sourceline, 'Name', lower(f.name), 'Value', f.setting, 'Error', error,
   'AtStart', s.context = 'postmaster') ORDER BY seqno) FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name)),
 'BadRules', ARRAY(SELECT coalesce(line_number, 0) FROM pg_hba_file_rules WHERE error IS NOT NULL AND type IS NULL),
 'HBAFile', current_setting('hba_file'), 'LibraryPath', current_setting('dynamic_library_path'),
 'LibDir', (SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'),
 'Databases', ARRAY(SELECT json_build_object('Name', datname, 'OID', oid::text) FROM pg_database
   WHERE datallowconn AND NOT datistemplate AND datconnlimit <> -2 ORDER BY datname))`

func (c *readyCheck) askServer(ctx context.Context) (*serverFiles, error) {
	ctx, cancel := context.WithTimeout(ctx, readyStep)
	defer cancel()
	rows, err := c.m.AskIn(ctx, c.cfg.AgentDatabase(), serverFilesSQL)
	if code := SQLCode(err); code == CodeUndefinedFile || code == CodeNotAllowed {
		for _, role := range []Role{RolePrimary, RoleReplica} {
			if _, unread := os.ReadFile(HBAFile(c.cfg.OfRole(role))); unread != nil &&
				strings.Contains(err.Error(), HBAFile(c.cfg.OfRole(role))) {
				c.wouldNotStart("pg_hba.conf", unread.Error(), "Restore that file")
			}
		}
	}
	if err != nil {
		return nil, err
	}
	s := &serverFiles{}
	return s, json.Unmarshal([]byte(strings.Join(rows, "")), s)
}

// last is the line that decides a parameter; the zero value if there is none.
func (s *serverFiles) last(name string) confLine {
	for _, l := range slices.Backward(s.Lines) {
		if l.Name == name {
			return l
		}
	}
	return confLine{}
}

func (s *serverFiles) value(name string) string { return s.last(name).Value }

func (l confLine) altered() bool { return filepath.Base(l.File) == AutoConf }

// where tells the operator where to change the line.
func (l confLine) where() string {
	if l.altered() {
		return "with ALTER SYSTEM"
	}
	return "where it is set (regent config explain " + l.Name + ")"
}

// asPrimary is the value that a parameter would have after a promotion.
func (c *readyCheck) asPrimary(s *serverFiles, name string) string {
	_, primary := ParameterIn(c.cfg.Primary.Parameters, name)
	_, replica := ParameterIn(c.cfg.Replica.Parameters, name)
	if l := s.last(name); l.altered() || !s.Standby || !primary && !replica {
		return l.Value
	}
	value, _ := ParameterIn(c.cfg.OfRole(RolePrimary).Parameters, name)
	return value
}

func (c *readyCheck) wouldNotStart(about, why, remedy string) {
	c.found(FlawStart, about, fmt.Sprintf("PostgreSQL on %s would not start again: %s", c.cfg.Name, why),
		fmt.Sprintf("%s. Do not restart %s before that", remedy, c.cfg.Name))
}

// files finds what would fail the next start.
func (c *readyCheck) files(ctx context.Context, s *serverFiles) {
	if len(s.BadRules) > 0 {
		c.wouldNotStart("pg_hba.conf", fmt.Sprintf("%s has an error in line %d", s.HBAFile, s.BadRules[0]),
			"Correct the rule and reload; SELECT line_number, error FROM pg_hba_file_rules shows the error")
	}
	if err := c.refusedKey(s); err != nil {
		c.wouldNotStart("ssl_key_file", "it can't use its TLS key: "+err.Error(), "Give the file to PostgreSQL's user, with the mode 0600")
	}
	preload := s.last("shared_preload_libraries")
	for _, library := range pgconf.LibraryList(preload.Value) {
		if c.lacks(s, library) {
			c.wouldNotStart(library, fmt.Sprintf("shared_preload_libraries names %s, which is not installed", library),
				"Install the library, or remove it from the parameter "+preload.where())
		}
	}
	if library := c.asPrimary(s, "archive_library"); library != "" && c.archives(s) && c.lacks(s, library) {
		c.found(FlawArchive, "archive_library",
			fmt.Sprintf("%s cannot archive WAL: archive_library names %s, which is not installed", c.cfg.Name, library),
			fmt.Sprintf("Install the library on %s, or correct archive_library", c.cfg.Name))
	}
	if disk.Exists(usableConf(c.cfg)) {
		c.wouldNotStart("included files", "it runs without the invalid lines of "+c.cfg.IncludedConf()+" and of what that includes",
			"Correct them, and run `regent reload`")
	}
	if slices.ContainsFunc(s.Lines, func(l confLine) bool { return l.Error != "" }) {
		c.badLines(ctx, s)
	}
}

// refusedKey returns why PostgreSQL would not open its TLS key. A running server keeps the one that it has.
func (c *readyCheck) refusedKey(s *serverFiles) error {
	on, _ := pgconf.ParseBool(s.value("ssl"))
	if perHost, _ := pgconf.ParseBool(s.value("ssl_sni")); !on || perHost {
		return nil
	}
	path := pgconf.RelativeTo(c.cfg.DataDir, cmp.Or(s.value("ssl_key_file"), "server.key"))
	var key unix.Stat_t
	if err := cmp.Or(unix.Stat(path, &key), unix.Access(path, unix.R_OK)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if own := int(key.Uid) == os.Geteuid(); own && key.Mode&0o077 != 0 || key.Uid == 0 && key.Mode&0o037 != 0 {
		return fmt.Errorf("%s has the mode %#o", path, key.Mode&0o777)
	}
	return nil
}

// badLines lets the binary decide: the server reports the same error for an invalid value as for one that waits for a restart.
func (c *readyCheck) badLines(ctx context.Context, s *serverFiles) {
	ctx, cancel := context.WithTimeout(ctx, readyStep)
	defer cancel()
	out, err := c.m.RunTool(ctx,
		Tool{Name: "postgres", Args: []string{"-D", c.cfg.DataDir, "--config-file=" + c.cfg.ConfFile(), "-C", "config_file"}})
	if exit := (&exec.ExitError{}); !errors.As(err, &exit) || !exit.Exited() {
		if err != nil {
			c.unchecked("its configuration files", err)
		}
		return
	}
	// Only the place is reported: the binary's message quotes the line, which may hold a password.
	why, remedy := "its configuration files have an error",
		"Correct them; SELECT * FROM pg_file_settings WHERE error IS NOT NULL shows the error"
	for _, l := range s.Lines {
		if l.Error != "" && l.File != "" && (!l.AtStart || strings.Contains(strings.ToLower(out), `"`+l.Name+`"`)) {
			why = fmt.Sprintf("%s, line %d: %s", l.File, l.Line, strings.TrimPrefix(l.Name+": "+l.Error, ": "))
			remedy = "Correct that line"
			break
		}
	}
	c.wouldNotStart("postgresql.conf", why, remedy)
}

// overrides finds parameters that ALTER SYSTEM overrides. It reports no values, because they may be secrets.
func (c *readyCheck) overrides(s *serverFiles) {
	role := RolePrimary
	if s.Standby {
		role = RoleReplica
	}
	configured := c.cfg.OfRole(role).Parameters
	for _, l := range s.Lines {
		want, set := ParameterIn(configured, l.Name)
		if !set || !l.altered() || l != s.last(l.Name) || !AlterSystemWins(l.Name) ||
			sameValue(want, l.Value) || l.Name == GUCSyncNames && c.cfg.Sync {
			continue
		}
		c.found(FlawOverride, l.Name, fmt.Sprintf("On %s, ALTER SYSTEM overrides the configured value of %s", c.cfg.Name, l.Name),
			fmt.Sprintf("On %s, run ALTER SYSTEM RESET %s and SELECT pg_reload_conf(). To keep the value, first set it with regent edit-config",
				c.cfg.Name, l.Name))
	}
}

func sameValue(a, b string) bool {
	x, isBool := pgconf.ParseBool(a)
	y, alsoBool := pgconf.ParseBool(b)
	return isBool && alsoBool && x == y || strings.ReplaceAll(a, " ", "") == strings.ReplaceAll(b, " ", "")
}

// AlterSystemWins is false for the parameters that the agent gives on the command line or removes from postgresql.auto.conf.
func AlterSystemWins(name string) bool {
	return !slices.Contains(pgconf.CommandLineNames(), name) && !slices.Contains(pgconf.RecoveryGUCs(), name)
}

// AlteredValue is the value that ALTER SYSTEM has given a parameter in a data directory.
func AlteredValue(dataDir, name string) (value string, set bool, err error) {
	text, err := disk.ReadIfThere(filepath.Join(dataDir, AutoConf))
	value, set = pgconf.LastSetting(string(text), name)
	return value, set, err
}

// readOnly finds a server-wide default_transaction_read_only. It checks the files, because the agent's own sessions
// always have the parameter off.
func (c *readyCheck) readOnly(s *serverFiles) {
	const name = "default_transaction_read_only"
	if on, _ := pgconf.ParseBool(c.asPrimary(s, name)); !on || c.cfg.Standby != nil {
		return
	}
	remedy := fmt.Sprintf("Turn it off where it is set; regent config explain %s on %s shows where", name, c.cfg.Name)
	if s.last(name).altered() {
		remedy = fmt.Sprintf("On %s, run ALTER SYSTEM RESET %s and SELECT pg_reload_conf()", c.cfg.Name, name)
	}
	c.found(FlawReadOnly, name,
		fmt.Sprintf("%s is on for the whole server on %s, so clients' writes fail while it is the primary", name, c.cfg.Name), remedy)
}

func (c *readyCheck) archives(s *serverFiles) bool {
	mode := c.asPrimary(s, "archive_mode")
	on, _ := pgconf.ParseBool(mode)
	return on || strings.EqualFold(mode, "always")
}

// lacks reports whether a library is in none of the places where PostgreSQL looks for it.
func (c *readyCheck) lacks(s *serverFiles, library string) bool {
	places := []string{library}
	name := library
	if c.cfg.DataVersion() >= 18 { // it searches the path for these too
		name = strings.TrimPrefix(name, "$libdir/")
	}
	if !strings.Contains(name, "/") {
		for dir := range strings.SplitSeq(cmp.Or(s.value("dynamic_library_path"), s.LibraryPath), ":") {
			places = append(places, dir+"/"+name)
		}
	}
	for _, place := range places {
		if rest, ok := strings.CutPrefix(place, "$libdir"); ok {
			place = s.LibDir + rest
		}
		for _, suffix := range []string{"", ".so"} {
			if info, err := os.Stat(pgconf.RelativeTo(c.cfg.DataDir, place+suffix)); err == nil && !info.IsDir() {
				return false
			}
		}
	}
	return true
}

// serverSaid is the server's own message in an error.
func serverSaid(err error) string {
	if e := (&pgconn.PgError{}); errors.As(err, &e) {
		return e.Message
	}
	return err.Error()
}
