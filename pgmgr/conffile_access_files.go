package pgmgr

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// hostsConf gives each of the server's host names its certificate, since PostgreSQL 19.
const hostsConf = "pg_hosts.conf"

// accessFiles are files in the syntax of pg_hba.conf, with all that they include by a directive or by @name.
type accessFiles struct {
	paths []string
	// lines has the words of each line that is no directive.
	lines [][]string
}

// accessWord is a comment, or a word in which quotes protect blanks and #. A list with commas is one word.
var accessWord = regexp.MustCompile(`#.*|(?:"[^"]*"|,\s*|[^\s"#])+`)

// readAccessFiles skips what it cannot read, because PostgreSQL reports that.
func readAccessFiles(c Config, paths ...string) (a accessFiles) {
	for _, path := range paths {
		a.read(pgconf.RelativeTo(c.DataDir, path))
	}
	return a
}

func (a *accessFiles) read(path string) {
	text, err := os.ReadFile(path)
	if err != nil || slices.Contains(a.paths, path) {
		return
	}
	a.paths = append(a.paths, path)
	beside := func(name string) string { return pgconf.RelativeTo(filepath.Dir(path), name) }
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		var words, included []string
		for _, word := range accessWord.FindAllString(line, -1) {
			if word[0] != '#' {
				words = append(words, strings.ReplaceAll(word, `"`, ""))
			}
		}
		switch {
		case len(words) == 2 && words[0] == "include_dir":
			included, _ = filepath.Glob(filepath.Join(beside(words[1]), "*.conf")) // a bad pattern just finds nothing
		case len(words) == 2 && strings.HasPrefix(words[0], "include"):
			included = words[1:]
		case len(words) > 0:
			a.lines = append(a.lines, words)
		}
		for item := range strings.SplitSeq(strings.Join(words, ","), ",") {
			if name, ok := strings.CutPrefix(strings.TrimSpace(item), "@"); ok {
				included = append(included, name)
			}
		}
		for _, name := range included {
			a.read(beside(name))
		}
	}
}

// hostsFiles returns a pg_hosts.conf with its includes, and the certificate, key and authority of each line.
func hostsFiles(c Config, path string) []string {
	a := readAccessFiles(c, path)
	for _, words := range a.lines {
		a.paths = append(a.paths, words[1:min(4, len(words))]...)
	}
	return a.paths
}
