package pgmgr

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// confTree is a configuration file together with all that it includes.
type confTree struct {
	// Files are those that could be read.
	Files []string
	// Incomplete is set if a file or directory that has to be included could not be read.
	Incomplete bool
	text       []byte
}

// readConfTree follows the includes of these files. It skips what it cannot read, because PostgreSQL reports that.
func readConfTree(paths ...string) confTree {
	var t confTree
	for _, path := range paths {
		t.read(path, true)
	}
	return t
}

// allConf reads the files that the server reads at its start.
func (c Config) allConf() confTree { return readConfTree(c.ConfFile(), c.DataPath(AutoConf)) }

func (t *confTree) read(path string, required bool) {
	b, err := os.ReadFile(path)
	t.Incomplete = t.Incomplete || err != nil && required
	if err != nil || slices.Contains(t.Files, path) {
		return
	}
	t.Files = append(t.Files, path)
	for line := range strings.Lines(string(b) + "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		if !includeLine.MatchString(line) {
			t.text = append(t.text, line...)
			continue
		}
		for _, directive := range []string{"include", "include_if_exists"} {
			if name, ok := pgconf.LastSetting(line, directive); ok {
				t.read(pgconf.RelativeTo(filepath.Dir(path), name), directive == "include")
			}
		}
		if name, ok := pgconf.LastSetting(line, "include_dir"); ok {
			dir := pgconf.RelativeTo(filepath.Dir(path), name)
			entries, err := os.ReadDir(dir)
			t.Incomplete = t.Incomplete || err != nil
			for _, e := range entries {
				if strings.HasSuffix(e.Name(), ".conf") && e.Name()[0] != '.' {
					t.read(filepath.Join(dir, e.Name()), !e.IsDir())
				}
			}
		}
	}
}

var includeLine = regexp.MustCompile(`(?i)^\s*include(_if_exists|_dir)?[ \t=]`)

// flat returns the settings of all files as the text of one.
func (t confTree) flat() string { return string(t.text) }

// setting returns the value that wins, or "" if no file sets the parameter.
func (t confTree) setting(name string) string {
	value, _ := pgconf.LastSetting(string(t.text), name)
	return value
}

// IncludedConf is the file that the generated configuration includes.
func (c Config) IncludedConf() string {
	return pgconf.RelativeTo(c.ConfPath(""), cmp.Or(c.CustomConf, c.BaseConf()))
}

// inDataDir reports whether an existing file is really in the data directory, so that a backup contains it.
func (c Config) inDataDir(path string) bool { return PathWithin(disk.RealPath(path), c.Home()) }
