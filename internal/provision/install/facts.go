package install

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// findFacts measures the host at its first join. Later runs keep those facts, unless the host was resized.
func (j *join) findFacts(ctx context.Context) error {
	for _, dir := range []*string{&j.DataDir, &j.BinDir} {
		if *dir == "" {
			continue
		}
		*dir = filepath.Clean(*dir)
		if !filepath.IsAbs(*dir) || strings.ContainsFunc(*dir, unicode.IsControl) || *dir != strings.TrimSpace(*dir) {
			return fmt.Errorf("%q is not an absolute path without control characters", *dir)
		}
	}
	defer func() { j.facts = j.withBackRest(ctx, resized(j.facts, memoryMB(), runtime.NumCPU())) }()
	if j.hasData() {
		return errors.Join(j.keepFacts(ctx), j.checkVerifyDir(ctx))
	}
	j.facts = plan.Facts{MemoryMB: memoryMB(), CPUs: runtime.NumCPU(), SocketDir: socketDir()}
	if j.before != nil {
		j.facts = j.before.Facts
	}
	j.chooseRestore()
	need, why := j.neededVersion()
	dir, major, err := j.findPostgres(ctx, need, why)
	if err != nil {
		return err
	}
	j.facts.BinDir = dir
	if mayCreate := !j.peers.created && !j.Restore; mayCreate {
		j.facts.LogsWaits, j.facts.Statements = true, j.libDir() != "" && j.hasLibrary(ctx, "pg_stat_statements", j.libraryPath())
	}
	j.facts.DataDir = cmp.Or(j.DataDir, j.facts.DataDir, filepath.Join(j.host.postgres.home, strconv.Itoa(major), j.Cluster.Name))
	if ours := j.before != nil && j.before.Facts.DataDir == j.facts.DataDir; hasEntries(j.facts.DataDir) && !ours {
		return fmt.Errorf("%s is not empty. Give another --data-dir; on a volume of its own, a directory below the mount point. "+
			"To keep an existing database, adopt it instead (by-hand.md in the manual)", j.facts.DataDir)
	}
	return errors.Join(j.checkLocale(ctx), j.checkBackRest(ctx, major), j.checkVerifyDir(ctx),
		checkDebianClusters("/etc/postgresql", j.Cluster.Ports.Postgres))
}

// resized ignores a small change of the memory, as after a new kernel, because that would ask for a restart.
func resized(f plan.Facts, memoryMB, cpus int) plan.Facts {
	f.CPUs = cpus
	if max(memoryMB-f.MemoryMB, f.MemoryMB-memoryMB) > f.MemoryMB/20 {
		f.MemoryMB = memoryMB
	}
	return f
}

// keepFacts is for a member that has data. Only its binaries may change, as they do in a major upgrade.
func (j *join) keepFacts(ctx context.Context) error {
	if j.facts = j.before.Facts; !j.facts.Creates {
		j.facts.Restoring = plan.Restoring{}
	}
	switch {
	case j.DataDir != "" && j.DataDir != j.facts.DataDir:
		return fmt.Errorf("this member has its data in %s, and --data-dir does not move it", j.facts.DataDir)
	case j.Restore && !j.facts.Restore:
		return fmt.Errorf("this member has data in %s, so --restore does not apply. To restore a cluster that exists, use `regent restore`",
			j.facts.DataDir)
	}
	text, _ := run(ctx, j.host.postgres, "cat", filepath.Join(j.facts.DataDir, "PG_VERSION")) // a copy that is under way may lack it
	if major, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
		j.facts.BinDir = cmp.Or(j.upgradedBinDir(ctx, major), j.facts.BinDir)
		dir, _, err := j.findPostgres(ctx, major, "this member's data is of")
		if err != nil && (j.BinDir != "" || j.verdictOnMemberFile() < edited) {
			return err
		}
		j.facts.BinDir = cmp.Or(dir, j.before.Facts.BinDir)
		if j.addsBackups() {
			return j.checkBackRest(ctx, major)
		}
	}
	return nil
}

// upgradedBinDir returns the binaries that `regent pg-upgrade` has given the agent, or "" if those of the last join still fit.
func (j *join) upgradedBinDir(ctx context.Context, major int) string {
	if has, err := j.majorOf(ctx, j.facts.BinDir); err == nil && has == major {
		return ""
	}
	var note struct{ Programs map[int]string }
	text, _ := run(ctx, j.host.postgres, "cat", filepath.Join(j.facts.DataDir+".regent", "changeover.json"))
	_ = json.Unmarshal([]byte(text), &note) // without it, the usual places are searched
	if dir := note.Programs[major]; filepath.IsAbs(dir) && !strings.ContainsFunc(dir, unicode.IsControl) {
		return dir
	}
	return ""
}

// verdictOnMemberFile tells, before the new text is known, whether somebody has edited the member's file.
func (j *join) verdictOnMemberFile() verdict {
	steps, _ := j.record.compare(j.host, []plan.File{{Path: plan.MemberFile}}) // plan reports an error
	return steps[0].verdict
}

// neededVersion is the major version that this member must have, or 0. why continues "…, but".
func (j *join) neededVersion() (major int, why string) {
	switch {
	case j.peers.version != 0:
		return j.peers.version, "the cluster runs"
	case j.Restore:
		return j.repository.version, "the latest backup is of"
	case j.clones() && j.Cluster.Postgres == 0:
		return j.original.version, "the original's latest backup is of"
	default:
		return j.Cluster.Postgres, "the cluster is planned for"
	}
}

// findPostgres prefers the option, then the binaries of an earlier run, and then looks where packages put them.
func (j *join) findPostgres(ctx context.Context, need int, why string) (dir string, major int, err error) {
	if dir := cmp.Or(j.BinDir, j.facts.BinDir); dir != "" {
		switch major, err := j.majorOf(ctx, dir); {
		case err == nil && (need == 0 || major == need):
			return dir, major, nil
		case j.BinDir != "" && err != nil:
			return "", 0, err
		case j.BinDir != "":
			return "", 0, fmt.Errorf("%s has PostgreSQL %d, but %s version %d", dir, major, why, need)
		}
	}
	installed := map[int]string{}
	for _, dir := range slices.Backward(usualBinDirs()) {
		if major, err := j.majorOf(ctx, dir); err == nil {
			installed[major] = dir
		}
	}
	majors := slices.Sorted(maps.Keys(installed))
	switch {
	case installed[need] != "":
		return installed[need], need, nil
	case need != 0:
		return "", 0, fmt.Errorf("%s PostgreSQL %d, which this host lacks: install it, or give --bin-dir", why, need)
	case len(majors) == 0:
		return "", 0, errors.New("this host has no PostgreSQL server of version 12 or later: install one, or give --bin-dir")
	case len(majors) > 1:
		return "", 0, fmt.Errorf("this host has the PostgreSQL versions %v: choose one with `regent init %s --postgres N`, or give --bin-dir",
			majors, j.Cluster.Name)
	}
	return installed[majors[0]], majors[0], nil
}

func usualBinDirs() (dirs []string) {
	for _, pattern := range []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/local/pgsql/bin"} {
		found, _ := filepath.Glob(pattern) // the patterns are valid
		dirs = append(dirs, found...)
	}
	if path, err := exec.LookPath("postgres"); err == nil {
		if real, err := filepath.EvalSymlinks(path); err == nil {
			dirs = append(dirs, filepath.Dir(real))
		}
	}
	return dirs
}

func (j *join) majorOf(ctx context.Context, dir string) (int, error) {
	out, err := run(ctx, j.host.postgres, filepath.Join(dir, "postgres"), "--version")
	if err != nil {
		return 0, fmt.Errorf("the user postgres cannot run PostgreSQL in %s: %w", dir, err)
	}
	major, _ := strconv.Atoi(regexp.MustCompile(`\d+`).FindString(out)) // 0 is too old
	if major < 12 {
		return 0, fmt.Errorf("%s has %s, and Regent needs version 12 or later", dir, strings.TrimSpace(out))
	}
	return major, nil
}

// memoryMB is the host's memory, or the limit of the container that it is.
func memoryMB() int {
	var info syscall.Sysinfo_t
	_ = syscall.Sysinfo(&info) // it fails only for a bad pointer
	total := uint64(info.Totalram) * uint64(info.Unit)
	for _, file := range []string{"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"} {
		text, _ := os.ReadFile(file) // only a container has a limit there
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			total = min(total, limit)
		}
	}
	return int(total >> 20)
}

// socketDir is where psql looks by default: packages have the first directory, and a build from source uses the second.
func socketDir() string {
	if exists("/var/run/postgresql") {
		return "/var/run/postgresql"
	}
	return "/tmp"
}

// checkLocale matters on every member, because a standby without the databases' locale refuses all connections.
func (j *join) checkLocale(ctx context.Context) error {
	plain := strings.NewReplacer("-", "").Replace
	want := j.Cluster.Creation.Locale
	out, err := run(ctx, nil, "locale", "-a")
	if err != nil || slices.ContainsFunc(strings.Fields(out), func(name string) bool { return strings.EqualFold(plain(name), plain(want)) }) {
		return nil // without the tool, PostgreSQL reports a missing locale
	}
	return fmt.Errorf("this host lacks the locale %s: generate it, or give `regent init` another --locale", want)
}

// checkDebianClusters refuses a cluster of Debian that has the port, even if it is stopped, because it would start at boot.
func checkDebianClusters(dir string, port int) error {
	starts, _ := filepath.Glob(filepath.Join(dir, "*", "*", "start.conf")) // the pattern is valid
	for _, start := range starts {
		mode, _ := nolink.Read(start) // an unreadable cluster doesn't start
		conf, _ := nolink.Read(filepath.Join(filepath.Dir(start), "postgresql.conf"))
		if regexp.MustCompile(`(?m)^\s*auto\b`).Match(mode) && regexp.MustCompile(`(?m)^\s*port\s*=\s*'?`+strconv.Itoa(port)+`\b`).Match(conf) {
			name, version := filepath.Base(filepath.Dir(start)), filepath.Base(filepath.Dir(filepath.Dir(start)))
			return fmt.Errorf("the port %d belongs to Debian's cluster %s/%s. To keep its data in use, adopt it (by-hand.md in the manual). "+
				"Otherwise run:\n  pg_ctlcluster %[2]s %[3]s stop; echo disabled > %[4]s", port, version, name, start)
		}
	}
	return nil
}
