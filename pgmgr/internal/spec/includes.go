package spec

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// ConfTree is a configuration file together with all that it includes.
type ConfTree struct {
	// Files are those that could be read.
	Files []string
	text  []byte
}

// ReadConfTree follows the includes of these files. It skips what it cannot read, because PostgreSQL reports that.
func ReadConfTree(paths ...string) ConfTree {
	var t ConfTree
	for _, path := range paths {
		t.read(path)
	}
	return t
}

func (t *ConfTree) read(path string) {
	b, err := os.ReadFile(path)
	if err != nil || slices.Contains(t.Files, path) {
		return
	}
	t.Files = append(t.Files, path)
	for line := range strings.Lines(string(b) + "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		t.text = append(t.text, line...)
		for _, directive := range []string{"include", "include_if_exists"} {
			if name, ok := pgconf.LastSetting(line, directive); ok {
				t.read(pgconf.RelativeTo(filepath.Dir(path), name))
			}
		}
		if name, ok := pgconf.LastSetting(line, "include_dir"); ok {
			dir := pgconf.RelativeTo(filepath.Dir(path), name)
			entries, _ := os.ReadDir(dir)
			for _, e := range entries {
				if strings.HasSuffix(e.Name(), ".conf") && e.Name()[0] != '.' {
					t.read(filepath.Join(dir, e.Name()))
				}
			}
		}
	}
}

// Setting returns the value that wins, or "" if no file sets the parameter.
func (t ConfTree) Setting(name string) string {
	value, _ := pgconf.LastSetting(string(t.text), name)
	return value
}

// IncludedConf is the file that the generated configuration includes.
func (c Config) IncludedConf() string {
	return pgconf.RelativeTo(c.ConfPath(""), cmp.Or(c.CustomConf, c.BaseConf()))
}

// InDataDir reports whether an existing file is really in the data directory, so that a backup contains it.
func (c Config) InDataDir(path string) bool { return Within(disk.RealPath(path), c.Home()) }
