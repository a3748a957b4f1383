package pgmgr

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Configuration files in the data directory go into every backup. data_directory wins over the -D of pg_ctl, so a copy
// that had it would run on the original's data. These files therefore leave the locations to PostgreSQL's defaults.

// locationNames are the parameters that say where a server's files are.
var locationNames = []string{"data_directory", "hba_file", "ident_file"}

// addLocations adds those locations to the parameters that PostgreSQL would not find by itself, and removes the others.
func (m *Manager) addLocations(c Config, params map[string]string) {
	included := readConfTree(c.IncludedConf())
	if named := included.setting("data_directory"); !c.inDataDir(c.ConfPath("")) {
		params["data_directory"] = c.DataDir // for tools that are given only the configuration, such as Debian's
	} else if named != "" {
		params["data_directory"] = c.DataDir // a later line can override a setting, but not unset it
		m.Log.Warn("an included file sets data_directory; remove that line, or a restored backup will run on this member's data",
			"files", strings.Join(included.Files, ", "))
	}
	for name, file := range map[string]string{"hba_file": HBAConf, "ident_file": IdentConf} {
		params[name] = cmp.Or(params[name], c.ConfPath(file))
		// A server that reads another file reports a pending restart only if the new one is named.
		reads := m.serverReads(name)
		changes := reads != "" && !disk.SameFile(reads, params[name]) && m.ForeignPostmaster() != 0
		if params[name] == c.DataPath(file) && included.setting(name) == "" && !changes {
			delete(params, name)
		}
	}
}

// commentOut disables the lines that set one of the parameters.
func commentOut(conf []byte, names ...string) (out []byte) {
	for line := range strings.Lines(string(conf)) {
		if slices.ContainsFunc(names, func(name string) bool { _, sets := pgconf.LastSetting(line, name); return sets }) {
			name := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune("= \t", r) })[0]
			line = "# Regent has disabled " + name + ", which a backup must not inherit.\n#" + line
		}
		out = append(out, line...)
	}
	return out
}

// portableConf prepares a configuration file from elsewhere for the data directory.
func portableConf(conf []byte) []byte {
	return commentOut(commentOut(conf, locationNames...), "external_pid_file")
}

// dropLocations disables the locations in the original configuration, where they have no effect on this member. Earlier
// releases have also written them to generated files that are no longer rewritten, such as those of retained data.
func (m *Manager) dropLocations(c Config) {
	drop := func(path string, generatedOnly bool) {
		b, err := os.ReadFile(path)
		if err != nil || generatedOnly && !isGenerated(b) {
			return
		}
		if clean := commentOut(b, locationNames...); len(clean) != len(b) {
			if _, err := UpdateFile(c, path, clean); err != nil {
				m.Log.Warn("cannot remove data_directory, hba_file and ident_file from a configuration file", "file", path, "err", err)
			}
		}
	}
	if c.inDataDir(c.BaseConf()) {
		drop(c.BaseConf(), false)
	}
	if unused := c.DataPath("postgresql.conf"); !disk.SameFile(unused, c.ConfFile()) {
		drop(unused, true)
	}
	retained, _ := filepath.Glob(c.Home() + RetainedInfix + "*") // a bad pattern just finds nothing
	for _, dir := range append(retained, c.Home()+FailedEnd) {
		drop(filepath.Join(dir, filepath.Base(c.ConfFile())), true)
		drop(filepath.Join(dir, filepath.Base(c.BaseConf())), false)
	}
}
