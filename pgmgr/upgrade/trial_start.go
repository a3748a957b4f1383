package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A trial starts a real server on empty data, with the configuration files that this member is going to have. Only what
// would disturb the running server is overridden: it listens on a private socket, archives nothing, logs to its own file and
// takes little memory.

// trial is such a server, on the data of the embedded Manager.
type trial struct {
	*pgmgr.Manager
	// member is the real configuration, for one role.
	member pgmgr.Config
	// rules maps the files that were written as substitutes to the member's files that they stand for.
	rules map[string]string
}

func (t *trial) port() int        { return t.member.Port%65535 + 1 }
func (t *trial) confFile() string { return filepath.Join(t.Config().RunDir, "trial.conf") }

// moved returns the trial's path for a file of the member.
func (t *trial) moved(path string) string {
	for _, dir := range []string{filepath.Clean(t.member.DataDir), t.member.Home()} {
		if name, inside := strings.CutPrefix(filepath.Clean(path), dir+"/"); inside {
			return t.Config().DataPath(name)
		}
	}
	return path
}

// newTrial copies the member's files to the draft, and generates the rest as a start would. The caller must call end.
func (m *Upgrader) newTrial(ctx context.Context, draft *pgmgr.Manager, role pgmgr.Role) (t *trial, err error) {
	t = &trial{Manager: draft, member: m.Config().OfRole(role), rules: map[string]string{}}
	version, err := draft.ServerVersion(ctx)
	if err != nil {
		return t, err
	}
	if err := carryFiles(t.member, draft.Config()); err != nil {
		return t, fmt.Errorf("copy the configuration: %w", err)
	}
	// The copy of the generated file may name the member's data directory. Nothing may be started with it.
	_, err = pgmgr.CleanAutoConf(draft.Config(), pgmgr.HeldNames{})
	if err := errors.Join(err, disk.WritePrivate(draft.Config().DataPath("postgresql.conf"), nil)); err != nil {
		return t, err
	}
	params, _ := t.member.ServerParameters(version)
	rejected, err := draft.AskPostgres(ctx, draft.Config(), params)
	if err != nil {
		return t, err
	}
	maps.DeleteFunc(params, func(name, _ string) bool { return rejected[name] != "" })
	for _, r := range []struct {
		setting, name string
		lines         []string
	}{{"hba_file", pgmgr.HBAConf, t.member.PgHBA}, {"ident_file", pgmgr.IdentConf, t.member.PgIdent}} {
		path := t.moved(cmp.Or(params[r.setting], t.member.ConfPath(r.name)))
		if len(r.lines) > 0 && params[r.setting] == "" { // next to the real file, so that its includes are found
			path = filepath.Join(filepath.Dir(path), "."+r.name+".trial")
			t.rules[path] = t.member.ConfPath(r.name)
			if err := disk.WritePrivate(path, []byte(pgmgr.ConfHeader+pgmgr.JoinLines(r.lines))); err != nil {
				return t, err
			}
		}
		params[r.setting] = path
	}
	cfg := t.member
	cfg.CustomConf, cfg.DataDir = t.moved(cfg.IncludedConf()), draft.Config().DataDir
	params["data_directory"] = cfg.DataDir // the included file may name the member's
	fixed := map[string]string{}           // as on the command line, where they win over ALTER SYSTEM
	for _, name := range pgconf.ClusterWideNames() {
		if params[name] != "" {
			fixed[name] = params[name]
		}
	}
	return t, errors.Join(disk.WritePrivate(t.confFile(), []byte(pgmgr.RenderConf(cfg, params, version, role, nil))), t.set(fixed))
}

// set overrides settings, in the file that is read last.
func (t *trial) set(settings map[string]string) error {
	old, err := disk.ReadIfThere(t.Config().DataPath(pgmgr.AutoConf))
	if err != nil {
		return err
	}
	return disk.WritePrivate(t.Config().DataPath(pgmgr.AutoConf), []byte(string(old)+"\n"+pgconf.Format(settings)))
}

// ask reads a setting without a start.
func (t *trial) ask(ctx context.Context, name string) (string, error) {
	out, err := t.RunTool(ctx, pgmgr.Tool{Name: "postgres", Args: []string{
		"-D", t.Config().DataDir, "--config-file=" + t.confFile(), "-c", "log_min_messages=fatal",
		"-c", "external_pid_file=" + t.Config().DataPath("trial.pid"), "-C", name,
	}})
	out = strings.TrimSuffix(out, "\n")
	return out[strings.LastIndexByte(out, '\n')+1:], err
}

// start starts the trial server. If that fails, the error has PostgreSQL's own messages.
func (t *trial) start(ctx context.Context) error {
	harmless := map[string]string{
		"listen_addresses": "",
		"port":             strconv.Itoa(t.port()), "unix_socket_directories": t.member.RunDir, "unix_socket_permissions": "0700",
		"external_pid_file": t.Config().DataPath("trial.pid"), "archive_mode": "off",
		pgmgr.GUCSyncNames: "", "shared_buffers": "32MB", "huge_pages": "off",
		"logging_collector": "off", "log_destination": "stderr", "log_line_prefix": "",
		"log_min_messages": "warning", "log_error_verbosity": "default",
		"lc_messages": "C", "fsync": "off", "default_transaction_read_only": "off", "restart_after_crash": "off",
	}
	if t.Config().DataVersion() < 15 {
		harmless["stats_temp_directory"] = "pg_stat_tmp"
	}
	log := filepath.Join(t.Config().RunDir, "trial.log")
	if err := errors.Join(t.set(harmless), os.RemoveAll(log)); err != nil {
		return err
	}
	_, err := t.RunTool(ctx, pgmgr.Tool{Name: "pg_ctl", Commands: true, Args: []string{
		"start", "-D", t.Config().DataDir, "-l", log, "-o", "-c config_file='" + strings.ReplaceAll(t.confFile(), "'", `'\''`) + "'",
	}})
	if err == nil || ctx.Err() != nil {
		return err
	}
	said, _ := os.ReadFile(log) // without a log, pg_ctl's error is used
	return errors.New(t.plain(cmp.Or(startFailure(string(said)), err.Error())))
}

var (
	logLevel = regexp.MustCompile(`(LOG|WARNING|FATAL|PANIC|DETAIL|HINT|CONTEXT): +`)
	// routineLines includes what a library's worker causes under NoWorkers.
	routineLines = regexp.MustCompile(`starting PostgreSQL|listening on|database system|background workers|increasing .*` + pgmgr.GUCWorkers)
)

// startFailure extracts the messages of a server that did not start, without the routine ones.
func startFailure(log string) string {
	var found []string
	for line := range strings.Lines(log) {
		if at := logLevel.FindStringIndex(line); at != nil && !routineLines.MatchString(line) {
			found = append(found, strings.Join(strings.Fields(line[at[0]:]), " "))
		}
	}
	return fmt.Sprintf("%.2000s", strings.Join(found, " | "))
}

// plain replaces the trial's paths in a message with the member's.
func (t *trial) plain(message string) string {
	for written, real := range t.rules {
		message = strings.ReplaceAll(message, written, real)
	}
	return strings.NewReplacer(t.Config().DataDir, t.member.DataDir, t.confFile(), t.member.ConfFile()).Replace(message)
}

// end stops the server, and removes the member's ALTER SYSTEM settings from the draft, because they would override the
// draft's own.
func (t *trial) end(ctx context.Context) (err error) {
	ctx = context.WithoutCancel(ctx)
	if pgmgr.PIDFile(t.Config().DataDir) > 0 {
		_, err = t.RunTool(ctx, pgmgr.Tool{Name: "pg_ctl", Args: []string{"stop", "-D", t.Config().DataDir, "-m", "fast"}})
	}
	for path := range t.rules {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return errors.Join(err, t.EndLeftovers(ctx), disk.WritePrivate(t.Config().DataPath(pgmgr.AutoConf), nil))
}

// TryStarts starts the draft in each role that has a configuration of its own.
func (m *Upgrader) TryStarts(ctx context.Context, draft *pgmgr.Manager, f *events.Findings) error {
	roles := []pgmgr.Role{pgmgr.RolePrimary}
	if m.Config().DiffersByRole() {
		roles = append(roles, pgmgr.RoleReplica)
	}
	for _, role := range roles {
		t, err := m.newTrial(ctx, draft, role)
		if err == nil {
			t.checkHugePages(ctx, f)
			err = t.start(ctx)
		}
		if err == nil {
			err = t.checkFilesStay(ctx)
		}
		if err == nil && role == roles[len(roles)-1] && m.IsStandbyDir() {
			err = t.checkOwnCertificates(ctx, f)
		}
		if err = errors.Join(err, t.end(ctx)); err != nil && len(roles) > 1 {
			return fmt.Errorf("as a %s: %w", role, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// checkFilesStay finds files that the trial has read from the old data directory by an absolute path, and that the new one won't have.
func (t *trial) checkFilesStay(ctx context.Context) error {
	if on, err := t.ask(ctx, "ssl"); err != nil || on != "on" {
		return err
	}
	for _, name := range []string{"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_dh_params_file"} {
		path, err := t.ask(ctx, name)
		if err != nil {
			return err
		}
		if filepath.IsAbs(path) && !disk.Exists(t.moved(path)) {
			return fmt.Errorf(
				"%s is %s, whose name is reserved for PostgreSQL's own files, so it isn't copied to the new data directory: move it", name, path)
		}
	}
	return nil
}

// checkHugePages compares the huge pages that the real shared memory needs with those that the kernel has. The trial
// cannot allocate them, because the running server uses them.
func (t *trial) checkHugePages(ctx context.Context, f *events.Findings) {
	if on, err := t.ask(ctx, "huge_pages"); err != nil || on != "on" {
		return // the start tells what is wrong
	}
	needed, err := t.ask(ctx, "shared_memory_size_in_huge_pages")
	size, unknown := t.ask(ctx, "huge_page_size")
	if err != nil || unknown != nil || pgmgr.Atoi(needed) <= 0 {
		f.Note("huge_pages is on; not checked: whether the kernel has enough of them")
		return
	}
	if size == "0" {
		info, _ := os.ReadFile("/proc/meminfo") // then none are found
		size = pgproc.Field(string(info), "Hugepagesize")
	}
	has := 0
	for _, name := range []string{"nr_hugepages", "nr_overcommit_hugepages"} {
		b, _ := os.ReadFile("/sys/kernel/mm/hugepages/hugepages-" + size + "kB/" + name) // a kernel without them has none
		has += pgmgr.Atoi(strings.TrimSpace(string(b)))
	}
	if has < pgmgr.Atoi(needed) {
		f.Refuse("huge_pages is on, PostgreSQL %d needs %s huge pages, and the kernel has %d: raise vm.nr_hugepages",
			t.Config().DataVersion(), needed, has)
	}
}

// checkOwnCertificates warns if a standby's TLS files are in the data directory. A new copy brings the primary's files,
// and no symbolic links.
func (t *trial) checkOwnCertificates(ctx context.Context, f *events.Findings) error {
	on, err := t.ask(ctx, "ssl")
	if err != nil || on != "on" {
		return err
	}
	cert, err := t.ask(ctx, "ssl_cert_file")
	key, unknown := t.ask(ctx, "ssl_key_file")
	if err := errors.Join(err, unknown); err != nil {
		return err
	}
	for _, path := range []string{cert, key} {
		if !filepath.IsAbs(path) || t.moved(path) != path {
			f.Note("%s is in the data directory, so a standby that is copied gets the primary's, or none if that is a symbolic "+
				"link: if members have their own, keep them outside of the data directory", path)
		}
	}
	return nil
}
