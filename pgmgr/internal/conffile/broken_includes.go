package conffile

import (
	"cmp"
	"context"
	"crypto/rand"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// One unknown name or syntax error in the user's files makes PostgreSQL ignore every reload. Such a line often reaches all members
// at once, and goes unnoticed until the primary is restarted. A standby could then neither leave its upstream nor set its
// synchronous standbys, so none could be promoted. Its postgresql.conf then includes a copy of those files without the line.

// UsableConf is the path of that copy.
func UsableConf(c spec.Config) string { return c.ConfPath(c.ConfName() + ".usable.conf") }

// includeCheck is the result of withoutBrokenLines for the settings of the user's files.
type includeCheck struct{ settings, usable, complaint string }

// usableInclude writes the copy if it is needed, and reports whether it is to be included.
//
// Leaving a line out may reset a setting, so only a standby that loses its upstream begins to use the copy. That lasts until the
// files are corrected, or the server stops. The check runs at other writes too, so that a failover need not wait for it.
func (m *Manager) usableInclude(ctx context.Context, cfg spec.Config, detached bool) bool {
	tree := spec.ReadConfTree(cfg.IncludedConf())
	settings, check := tree.Flat(), m.includes.Load()
	if check == nil || check.settings != settings {
		var err error
		if check, err = m.withoutBrokenLines(ctx, cfg, settings); err != nil {
			m.Log.Debug("the included files could not be checked", "err", err)
			return disk.Exists(UsableConf(cfg)) && m.ForeignPostmaster() != 0
		}
		m.includes.Store(check)
	}
	needed := detached || disk.Exists(UsableConf(cfg))
	if check.complaint == "" || !needed || tree.Incomplete || m.ForeignPostmaster() == 0 {
		return false
	}
	wrote, err := instance.UpdateFile(cfg, UsableConf(cfg), []byte(Header+check.usable))
	if err != nil {
		m.Log.Warn("cannot write a copy of the included files without their invalid lines", "err", err)
	} else if wrote {
		m.Log.Error("an included configuration file is invalid, and PostgreSQL would not start; until you correct it and run "+
			"`regent reload`, PostgreSQL reads a copy without the invalid lines",
			"included", cfg.IncludedConf(), "copy", UsableConf(cfg), "first_error", check.complaint)
	}
	return err == nil
}

// brokenLine matches the errors for which PostgreSQL applies nothing of a reload. An invalid value only costs its own setting.
var brokenLine = regexp.MustCompile(`(unrecognized configuration parameter "[^"]*"|syntax error) in file "([^"]*)" line (\d+)`)

// withoutBrokenLines has postgres read the settings, and removes the lines with such errors until it finds no more.
func (m *Manager) withoutBrokenLines(ctx context.Context, cfg spec.Config, settings string) (*includeCheck, error) {
	check, lines := &includeCheck{settings: settings}, strings.Split(settings, "\n")
	for removed := true; removed; {
		check.usable, removed = strings.Join(lines, "\n"), false
		file, remove, err := disk.Temporary(filepath.Join(cfg.RunDir, "check-"+rand.Text()+".conf"), []byte(check.usable))
		if err != nil {
			return nil, err
		}
		args := []string{"-D", cfg.DataDir, "--config-file=" + file, "-C", "config_file"}
		out, _ := m.Run(ctx, instance.Tool{Name: "postgres", Args: args}) // only its messages count
		remove()
		for _, found := range brokenLine.FindAllStringSubmatch(out, -1) {
			if i := spec.Atoi(found[3]) - 1; found[2] == file && i >= 0 && i < len(lines) && lines[i] != "" {
				lines[i], removed, check.complaint = "", true, cmp.Or(check.complaint, found[1])
			}
		}
	}
	return check, ctx.Err()
}
