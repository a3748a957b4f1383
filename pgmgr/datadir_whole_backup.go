package pgmgr

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// isWholeBackup recognizes a restore that has ended and has reached the disk. One from before the host booted may not have.
// mixed is true if the directory has older files too, which the sizes in a manifest don't tell from the backup's.
func isWholeBackup(dir string, mixed bool, booted time.Time) bool {
	control, err := os.Stat(filepath.Join(dir, LiveControl))
	if err != nil || changedAt(control).Before(booted) {
		return false
	}
	return controlCameLast(dir, changedAt(control)) || !mixed && matchesManifest(dir)
}

// changedAt returns the ctime, which no tool can set back.
func changedAt(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}

// controlCameLast recognizes a finished restore. pg_basebackup, pgBackRest and WAL-G write the control file last, so that an
// unfinished one can't be started.
func controlCameLast(dir string, control time.Time) bool {
	later := func(info fs.FileInfo) bool { return info.Mode().IsRegular() && changedAt(info).After(control) }
	return HoldsBackup(dir) && disk.Exists(filepath.Join(dir, "pg_xact")) && !anyDataFile(dir, later)
}

// matchesManifest recognizes a whole base backup, in whatever order it was copied. The manifest must be this backup's, because a
// server keeps that of the backup that it came from. Files directly in the directory don't count: an operator may have edited them.
func matchesManifest(dir string) bool {
	type file struct {
		Path string
		Size int64
	}
	type walRange struct {
		Start string `json:"Start-LSN"`
	}
	var manifest struct {
		Files []file
		WAL   []walRange `json:"WAL-Ranges"`
	}
	text, err := os.ReadFile(filepath.Join(dir, "backup_manifest"))
	if err != nil || json.Unmarshal(text, &manifest) != nil {
		return false
	}
	label, _ := os.ReadFile(filepath.Join(dir, BackupLabel)) // a missing one matches nothing
	begins := func(r walRange) bool { return strings.Contains(string(label), "START WAL LOCATION: "+r.Start+" ") }
	lacking := func(f file) bool {
		info, err := os.Stat(filepath.Join(dir, f.Path))
		return strings.Contains(f.Path, "/") && (err != nil || info.Size() != f.Size)
	}
	return slices.ContainsFunc(manifest.WAL, begins) && !slices.ContainsFunc(manifest.Files, lacking)
}
