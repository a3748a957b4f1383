package pgmgr

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// With Config.Held a server runs only for the operator, and has no outside effects. Applications cannot log in, no WAL
// is archived, and no subscription or scheduler runs. So its data can be discarded without a trace.

// ControlSum returns a checksum of a data directory's control file, or "" if it cannot be read. PostgreSQL changes that
// file before it accepts the first session.
func ControlSum(dataDir string) string {
	b, err := os.ReadFile(Config{DataDir: dataDir}.DataPath(LiveControl))
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:12])
}

// holdWorkers turns a held server's workers off, in the parameters of its command line and by the returned options. Only
// a restart undoes that, so it does nothing if no worker would run. It applies to standbys too, which may be promoted.
func (m *Manager) holdWorkers(ctx context.Context, params map[string]string, control pgdata.Control, standby bool) (options []string) {
	cfg := m.Config()
	if !cfg.Held {
		return nil
	}
	list, err := m.SettingInFiles(ctx, cfg, GUCPreload)
	harmless, all := workerlessOf(list)
	if err == nil && all && !MayHaveSubscriptions(cfg) {
		return nil
	}
	settings := NoWorkers()
	params[GUCWorkers] = settings[GUCWorkers]
	delete(settings, GUCWorkers)
	// A standby needs as many workers as its primary. A held primary that has some runs without the other libraries.
	if _, raised := cfg.CommandLine(params, control, standby); raised[GUCWorkers].Old != "" && !all {
		settings[GUCPreload] = harmless
	}
	return asOptions(settings)
}

// overridesHold matches the lines of postgresql.auto.conf that could set one of the heldParameters.
var overridesHold = regexp.MustCompile(`(?im)^\s*(archive_command|archive_library|include)`)

// HoldAutoConf keeps postgresql.auto.conf from overriding a hold, and undoes that afterwards. The command line would win too,
// but only a restart could then resume archiving.
func HoldAutoConf(c Config) (changed bool, err error) {
	// ALTER SYSTEM must never find the block. It would drop the marks, which are comments, and keep the settings for good.
	if c.Held {
		if err := barAlterSystem(c); err != nil {
			return false, err
		}
	}
	path := c.DataPath(AutoConf)
	b, err := disk.ReadIfThere(path)
	if err != nil {
		return false, err
	}
	conf := pgconf.WithoutHold(string(b))
	if c.Held && overridesHold.MatchString(conf) {
		settings := c.heldParameters()
		settings["hba_file"] = hbaInUse(c) // an included file may name another
		conf = pgconf.WithHold(conf, settings)
	}
	if conf != string(b) {
		if changed, err = UpdateFile(c, path, []byte(conf)); err != nil {
			return changed, err
		}
	}
	return changed, barAlterSystem(c)
}

// barAlterSystem makes ALTER SYSTEM fail during a hold, because the archiver would act on a new command before the agent could notice
// it. It fails while a directory has the name of its temporary file, which pg_basebackup and pg_rewind do not copy.
func barAlterSystem(c Config) error {
	bar := c.DataPath(AutoConf + ".tmp")
	info, err := os.Lstat(bar)
	switch barred := err == nil && info.IsDir(); {
	case c.Held && !barred:
		return errors.Join(os.RemoveAll(bar), os.Mkdir(bar, 0o700))
	case !c.Held && barred:
		return os.RemoveAll(bar)
	}
	return nil
}

// HBAFile returns the pg_hba.conf that the configuration names.
func HBAFile(c Config) string {
	if path := c.Parameters["hba_file"]; path != "" {
		return pgconf.RelativeTo(c.DataDir, path)
	}
	return c.ConfPath(HBAConf)
}

// hbaInUse is the file that the server reads. It differs from HBAFile if ALTER SYSTEM has named another.
func hbaInUse(c Config) string {
	auto, _ := os.ReadFile(c.DataPath(AutoConf)) // there may be none
	if path, _ := pgconf.LastSetting(pgconf.WithoutHold(string(auto)), "hba_file"); path != "" {
		return pgconf.RelativeTo(c.DataDir, path)
	}
	return HBAFile(c)
}

// agentsRoles may log in to a held server.
func agentsRoles(c Config) []string {
	return slices.Compact(slices.Sorted(slices.Values([]string{
		c.Superuser.Username, c.Replication.Username, c.RewindCredentials().Username,
	})))
}

// RulesToWrite returns the content that a pg_hba.conf must have, and whether Regent should write it. A file that the
// operator maintains is changed only to add or remove the rules of a hold.
func RulesToWrite(c Config, path string) (content string, write bool, err error) {
	if len(c.PgHBA) > 0 && c.Parameters["hba_file"] == "" && path == HBAFile(c) {
		content, write = ConfHeader+JoinLines(c.PgHBA), true
	} else {
		b, err := os.ReadFile(path)
		if err != nil && c.Held {
			return "", false, fmt.Errorf("block application logins: %w", err)
		}
		content = pgconf.WithoutHold(string(b))
		write = c.Held || content != string(b)
	}
	if c.Held {
		block, _ := pgconf.HoldRules(content, path, agentsRoles(c))
		content = block + content
	}
	return content, write, nil
}

// HoldsClients reports whether pg_hba.conf has the rules of a hold.
func (m *Manager) HoldsClients() bool {
	b, _ := os.ReadFile(hbaInUse(m.Config().OfRole(RolePrimary))) // an unreadable file has none
	return pgconf.HasHold(string(b))
}

// CheckHold finds what would keep a hold from working on this member.
func (m *Manager) CheckHold(f *events.Findings) {
	cfg := m.Config().OfRole(RolePrimary)
	path := hbaInUse(cfg)
	cfg.Held = true
	rules, _, err := RulesToWrite(cfg, path)
	if !PathWithin(path, cfg.DataDir) {
		if err = errors.Join(err, unix.Access(filepath.Dir(path), unix.W_OK)); err != nil {
			f.Refuse("--hold has to add rules to %s: let the agent's user write to its directory (%v)", path, err)
		}
	}
	if _, groups := pgconf.HoldRules(pgconf.WithoutHold(rules), path, agentsRoles(cfg)); len(groups) > 0 {
		f.Note("pg_hba.conf rules for %s don't apply during the hold: %s need rules that name them, or rules for all",
			strings.Join(groups, ", "), strings.Join(agentsRoles(cfg), ", "))
	}
}

// VerifyHold asks the running server whether it is held.
func (m *Manager) VerifyHold(ctx context.Context) error {
	return m.withLocal(ctx, "verify the hold", func(conn *pgconn.PgConn) error {
		r, err := QueryRow(ctx, conn, `SELECT current_setting('hba_file'), current_setting('`+GUCPreload+`'), current_setting('`+GUCWorkers+`'),
			current_setting('archive_mode') <> 'off' AND concat(current_setting('archive_command'), current_setting('archive_library', true)) <> '',
			EXISTS (SELECT FROM pg_subscription WHERE subenabled)`)
		if err != nil {
			return err
		}
		rules, _ := os.ReadFile(r[0]) // an unreadable file has no hold
		switch _, all := workerlessOf(r[1]); {
		case !pgconf.HasHold(string(rules)):
			return fmt.Errorf("PostgreSQL reads %s, which lets applications in", r[0])
		case r[3] == "t":
			return errors.New("PostgreSQL archives WAL")
		case r[2] != "0" && (!all || r[4] == "t"):
			return errors.New("PostgreSQL may run background workers")
		}
		return nil
	})
}
