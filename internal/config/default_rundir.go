package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	runDirSuffix = ".regent"
	// lastResort survives a reboot, but many systems delete its old files.
	lastResort = "/var/tmp"
)

// displacedRunDir returns the default run directory if that can't be beside the data directory, and otherwise "". It goes by
// the data directory's owner and not by the environment, so that the agent and root's commands agree.
func displacedRunDir(dataDir string) string {
	var data unix.Stat_t
	if dataDir == "" || unix.Stat(dataDir, &data) != nil || data.Uid == 0 {
		return "" // its volume may not be mounted yet
	}
	return chooseRunDir(dataDir, data.Uid, runDirPlaces(dataDir, data.Uid))
}

// runDirPlaces lists the alternatives, best first. Their names must never change.
func runDirPlaces(dataDir string, uid uint32) (places []string) {
	sum := sha256.Sum256([]byte(filepath.Clean(dataDir)))
	name := fmt.Sprintf("regent-%x", sum[:6])
	if u, err := user.LookupId(strconv.Itoa(int(uid))); err == nil && filepath.IsAbs(u.HomeDir) {
		places = append(places, filepath.Join(u.HomeDir, name))
	}
	return append(places, filepath.Join("/var/lib/regent", name), filepath.Join(lastResort, name))
}

// chooseRunDir prefers a directory that is in use, so that a change of permissions doesn't move it.
func chooseRunDir(dataDir string, uid uint32, places []string) string {
	beside := dataDir + runDirSuffix
	entries, err := os.ReadDir(beside)
	absent := errors.Is(err, fs.ErrNotExist)
	if len(entries) > 0 || err != nil && !absent {
		return ""
	}
	for _, dir := range places {
		if st := (unix.Stat_t{}); unix.Lstat(dir, &st) == nil && st.Uid == uid {
			return dir
		}
	}
	if !absent || mayCreate(uid, beside) {
		return ""
	}
	for _, dir := range places {
		if mayCreate(uid, dir) && suitsRunDir(dir, dataDir) {
			return dir
		}
	}
	return ""
}

func mayCreate(uid uint32, path string) bool {
	var st unix.Stat_t
	parent := filepath.Dir(path)
	return errors.Is(unix.Lstat(path, &st), fs.ErrNotExist) && unix.Stat(parent, &st) == nil && mayWrite(uid, parent, st)
}

func suitsRunDir(dir, dataDir string) bool {
	parent, _ := filepath.EvalSymlinks(filepath.Dir(dir)) // both exist
	data, _ := filepath.EvalSymlinks(dataDir)
	shared := fileSystemOf(parent) == unix.NFS_SUPER_MAGIC // other members may have the same home and the same data_dir
	return !shared && !within(parent, data) && len(filepath.Join(dir, longestSocket)) <= maxSocketPath
}

func fileSystemOf(dir string) int64 {
	var st unix.Statfs_t
	_ = unix.Statfs(dir, &st) // 0 if unknown
	return int64(st.Type)
}

// RunDirNotice says where the run directory is, if it is neither configured nor beside the data directory.
func RunDirNotice(c *Config) []Problem {
	if c.displacedRunDir == "" {
		return nil
	}
	fix, parent := "", filepath.Dir(c.displacedRunDir)
	if parent == lastResort || slices.Contains([]int64{unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC}, fileSystemOf(parent)) {
		fix = "files may not last there: stop the agent, move the directory to a persistent volume, and set regent.run_dir"
	}
	v := validator{c: c, root: c.root}
	v.add(Notice, "regent.run_dir", "is "+c.displacedRunDir+", because it could not be created beside the data directory", fix)
	return v.problems
}
