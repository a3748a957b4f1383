package procs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ChosenPostgres is the environment variable that names the directory of the binaries. scripts/postgres-server.sh prints such a
// directory for each version.
const ChosenPostgres = "REGENT_POSTGRES"

// oldest is the oldest version that is supported; preferred is the one that is taken when there
// is a choice.
const (
	oldest    = 12
	preferred = 15
)

// FindPostgres returns the directory of PostgreSQL's binaries. It tries Chosen, then the directories of the Debian and PGDG
// packages, which are not in PATH, and then PATH.
func FindPostgres() (string, error) {
	if dir := os.Getenv(ChosenPostgres); dir != "" {
		if !hasServer(dir) {
			return "", fmt.Errorf("%s=%s: no initdb there that may be run", ChosenPostgres, dir)
		}
		return dir, nil
	}
	if dir := installed("/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin"); dir != "" {
		return dir, nil
	}
	if initdb, err := exec.LookPath("initdb"); err == nil {
		if real, err := filepath.EvalSymlinks(initdb); err == nil {
			return filepath.Dir(real), nil
		}
	}
	return "", fmt.Errorf("no PostgreSQL server (%d or newer) in PATH, /usr/lib/postgresql or /usr/pgsql-*: "+
		"install it, on Debian with: apt-get install postgresql-%d", oldest, preferred)
}

// installed returns the matching directory of the preferred version, or else of the newest.
func installed(patterns ...string) string {
	best, bestMajor := "", 0
	for _, pattern := range patterns {
		found, err := filepath.Glob(pattern)
		if err != nil {
			continue // no pattern of ours is malformed
		}
		for _, dir := range found {
			name := filepath.Base(filepath.Dir(dir))
			major, err := strconv.Atoi(name[strings.LastIndexByte(name, '-')+1:])
			if err != nil || major < oldest || !hasServer(dir) {
				continue
			}
			if major == preferred {
				return dir
			}
			if major > bestMajor {
				best, bestMajor = dir, major
			}
		}
	}
	return best
}

func hasServer(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, "initdb"))
	return err == nil && info.Mode().IsRegular() && unix.Access(filepath.Join(dir, "initdb"), unix.X_OK) == nil
}
