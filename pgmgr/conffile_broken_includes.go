package pgmgr

import (
	"cmp"
	"context"
	"crypto/rand"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// One unknown name, syntax error or missing include in the user's files makes PostgreSQL ignore every reload. Such a line often
// reaches all members at once, and goes unnoticed until the primary is restarted. A standby could then neither leave its upstream nor
// set its synchronous standbys, so none could be promoted. Its postgresql.conf then includes a copy of those files without the line.
//
// Leaving a line out may reset a setting, so only a running standby that loses its upstream begins to do so.

// usableConf is the path of that copy.
func usableConf(c Config) string { return c.ConfPath(c.confName() + ".usable.conf") }

// lineCheck is the result of withoutBrokenLines for a text.
type lineCheck struct{ settings, usable, complaint string }

// usableInclude writes the copy if it is needed, and reports whether it is to be included. That lasts until the files are corrected, or
// the server stops. It outlasts only the restart by which PostgreSQL 12 leaves its upstream.
func (m *Manager) usableInclude(ctx context.Context, cfg Config, detached bool) bool {
	inUse := disk.Exists(usableConf(cfg))
	allowed := detached && inUse
	if m.ForeignPostmaster() != 0 {
		allowed = detached || inUse
	}
	tree := readConfTree(cfg.IncludedConf())
	settings, missing := tree.flat(), ""
	if tree.Incomplete {
		if inUse {
			return allowed
		}
		missing = "an included file or directory cannot be read"
		if last := m.includes.Load(); last != nil { // it has the settings of what is gone
			settings = last.settings
		}
	}
	check, err := m.checkLines(ctx, cfg, &m.includes, settings)
	if err != nil {
		m.Log.Debug("the included files could not be checked", "err", err)
		return allowed && inUse
	}
	complaint := cmp.Or(missing, check.complaint)
	if complaint == "" || !allowed {
		return false
	}
	wrote, err := UpdateFile(cfg, usableConf(cfg), []byte(ConfHeader+check.usable))
	if err != nil {
		m.Log.Warn("cannot write a copy of the included files without their invalid lines", "err", err)
	} else if wrote {
		m.Log.Error("an included configuration file is invalid, and PostgreSQL would not start; until you correct it and run "+
			"`regent reload`, PostgreSQL reads a copy without the invalid lines",
			"included", cfg.IncludedConf(), "copy", usableConf(cfg), "first_error", complaint)
	}
	return err == nil
}

// usableAutoConf turns the invalid lines of postgresql.auto.conf into comments, because PostgreSQL can't be given a copy of that file.
func (m *Manager) usableAutoConf(ctx context.Context, cfg Config, detached bool) (changed bool) {
	path := cfg.DataPath(AutoConf)
	text, _ := disk.ReadIfThere(path) // CleanAutoConf reports the error
	if !activeLine.Match(text) {
		return false
	}
	check, err := m.checkLines(ctx, cfg, &m.autoConf, string(text))
	if err != nil {
		m.Log.Debug(AutoConf+" could not be checked", "err", err)
		return false
	}
	if check.complaint == "" || !detached || m.ForeignPostmaster() == 0 {
		return false
	}
	if changed, err = UpdateFile(cfg, path, []byte(check.usable)); err != nil {
		m.Log.Warn("cannot comment out the invalid lines of "+AutoConf, "err", err)
		return changed
	}
	m.Log.Error("commented out the invalid lines of "+AutoConf+", for which PostgreSQL ignored every reload",
		"path", path, "first_error", check.complaint)
	return changed
}

// checkLines is withoutBrokenLines with a cache. It is called at every write, so that a failover need not wait for it.
func (m *Manager) checkLines(ctx context.Context, cfg Config, last *atomic.Pointer[lineCheck], settings string) (*lineCheck, error) {
	if check := last.Load(); check != nil && check.settings == settings {
		return check, nil
	}
	check, err := m.withoutBrokenLines(ctx, cfg, settings)
	if err == nil {
		last.Store(check)
	}
	return check, err
}

// activeLine matches a line that is neither empty nor a comment.
var activeLine = regexp.MustCompile(`(?m)^[ \t]*[^#\s]`)

// brokenLine matches the errors for which PostgreSQL applies nothing of a reload. An invalid value only costs its own setting.
var brokenLine = regexp.MustCompile(`(unrecognized configuration parameter "[^"]*"|syntax error) in file "([^"]*)" line (\d+)`)

// withoutBrokenLines has postgres read the settings, and comments out the lines with such errors until it finds no more.
func (m *Manager) withoutBrokenLines(ctx context.Context, cfg Config, settings string) (*lineCheck, error) {
	check, lines := &lineCheck{settings: settings}, strings.Split(settings, "\n")
	for removed := true; removed; {
		check.usable, removed = strings.Join(lines, "\n"), false
		file, remove, err := disk.Temporary(filepath.Join(cfg.RunDir, "check-"+rand.Text()+".conf"), []byte(check.usable+"\n"))
		if err != nil {
			return nil, err
		}
		// With the real data directory, an error in its postgresql.auto.conf would hide those of this file.
		args := []string{"-D", "/", "--data-directory=/", "--config-file=" + file, "-C", "config_file"}
		out, _ := m.RunTool(ctx, Tool{Name: "postgres", Args: args}) // only its messages count
		remove()
		for _, found := range brokenLine.FindAllStringSubmatch(out, -1) {
			i := Atoi(found[3]) - 1
			if inFile := found[2] == file && i >= 0 && i < len(lines); inFile && activeLine.MatchString(lines[i]) {
				lines[i], removed, check.complaint = "# invalid: "+lines[i], true, cmp.Or(check.complaint, found[1])
			}
		}
		if name, i := invalidValue(out, lines); i >= 0 && cfg.DataVersion() < 13 {
			lines[i], removed, check.complaint = "# invalid: "+lines[i], true, cmp.Or(check.complaint, "invalid value for "+name)
		}
	}
	return check, ctx.Err()
}

// badValue matches the errors for a value. They name no line.
var badValue = regexp.MustCompile(`(?:value for|valid range for) parameter "([^"]+)"|parameter "([^"]+)" requires a`)

// invalidValue returns a parameter whose value postgres has refused, and the line that sets it, or -1. Such a line prevents only a
// start, but PostgreSQL 12 needs one to leave its upstream.
func invalidValue(out string, lines []string) (name string, line int) {
	if found := badValue.FindStringSubmatch(out); found != nil {
		name = found[1] + found[2]
		for i, text := range slices.Backward(lines) {
			if _, sets := pgconf.LastSetting(text, name); sets {
				return name, i
			}
		}
	}
	return "", -1
}
