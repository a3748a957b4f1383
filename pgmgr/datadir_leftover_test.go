package pgmgr

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// writeControl writes the control file of a cleanly stopped PostgreSQL 15. It changes an existing file in its place.
func (h *host) writeControl(checkpointTimeline, recoveryTimeline uint32) {
	b, order := make([]byte, 260), binary.NativeEndian
	for at, value := range map[int]uint32{8: 1300, 16: 1, 48: checkpointTimeline, 144: recoveryTimeline} {
		order.PutUint32(b[at:], value)
	}
	order.PutUint64(b[208:], math.Float64bits(1234567))
	order.PutUint32(b[256:], crc32.Checksum(b[:256], crc32.MakeTable(crc32.Castagnoli)))
	h.must(createWithDirs(h.cfg.DataPath(LiveControl), string(b)))
}

// The fingerprint is taken of the files in left, unless that is "none". Then since changes the directory.
func TestWhoseFilesAMarkedDirectoryHolds(t *testing.T) {
	words := func(text string) func(*host) {
		return func(h *host) {
			for word := range strings.FieldsSeq(text) {
				h.set(word)
			}
		}
	}
	control := func(checkpoint, recovery uint32) func(*host) {
		return func(h *host) { h.writeControl(checkpoint, recovery) }
	}
	copiedControl := func(h *host) {
		path := h.cfg.DataPath(LiveControl)
		h.must(errors.Join(disk.CopyFile(path, path+".new"), os.Chtimes(path+".new", time.Time{}, disk.Modified(path)),
			os.Rename(path+".new", path)))
	}
	ended, recovered := &Fingerprint{Final: true}, Marker{Verb: VerbRecover, Timeline: 2}
	for name, c := range map[string]struct {
		marker Marker
		left   string
		since  func(*host)
		want   contentOrigin
	}{
		"an empty directory":       {Marker{Verb: VerbRewind}, aCluster, words("no=data"), originOperation},
		"an unreadable one":        {Marker{Verb: VerbMethod}, "none", words("no=data data"), originUnknown},
		"a cluster over a removal": {Marker{Verb: verbRemove}, "none", words(aCluster + "data/regent.removed"), originUnknown},
		"WAL after a removal":      {Marker{Verb: verbRemove}, "none", words("data/pg_wal/1"), originUnknown},
		"a server's files after a removal": {Marker{Verb: verbRemove}, "none", words(aCluster + "ran=data empty=data/backup_label"),
			originOther},
		"a cluster after a bootstrap":         {Marker{Verb: verbBootstrap}, "none", words(aCluster + "data/photos"), originOther},
		"a stopped cluster after a clone":     {Marker{Verb: VerbClone}, "none", control(1, 0), originOther},
		"a rewound one after a clone":         {Marker{Verb: VerbClone}, "none", words(aCluster + "rewound"), originUnknown},
		"an unreadable label":                 {Marker{Verb: VerbClone}, "none", words("data/backup_label/file"), originUnknown},
		"an unreadable control file":          {Marker{Verb: verbBootstrap}, "none", words("data/global/pg_control/file"), originOther},
		"an empty one":                        {Marker{Verb: verbBootstrap}, "none", words("empty=data/global/pg_control"), originOperation},
		"a method without a fingerprint":      {Marker{Verb: VerbMethod}, "none", words(aCluster), originOperation},
		"files after a method that left none": {Marker{Verb: VerbMethod, Left: ended}, "", words("data/photos"), originUnknown},
		"PostgreSQL 19 has another field there": {recovered, aCluster, func(h *host) {
			h.must(createWithDirs(h.cfg.DataPath("PG_VERSION"), "19"))
			h.writeControl(2, 3)
		}, originOperation},
		"its first files":                 {Marker{Verb: VerbMethod}, "", words("data/base.tar"), originOperation},
		"its own directory":               {Marker{Verb: verbCopy}, "no=data", words("data/PG_VERSION"), originOperation},
		"its finished cluster and more":   {Marker{Verb: VerbMethod, Whole: true, Left: ended}, aCluster, words("data/photos"), originUnknown},
		"its control file after a kill":   {Marker{Verb: verbCopy}, "data/PG_VERSION", words("data/pg_xact/1"), originOperation},
		"a copy of its control file":      {Marker{Verb: verbCopy, Left: ended}, aCluster, copiedControl, originOther},
		"pg_rewind's label":               {Marker{Verb: VerbRewind}, aCluster, words("rewound"), originOperation},
		"a rewind on a later timeline":    {Marker{Verb: VerbRewind}, aCluster, control(3, 0), originOperation},
		"a recovery on its timeline":      {recovered, aCluster, control(2, 2), originOperation},
		"its damaged control file":        {recovered, aCluster, words(""), originOperation},
		"its promotion":                   {recovered, aCluster, control(2, 3), originOther},
		"its first checkpoint after that": {recovered, aCluster, control(3, 0), originOther},
	} {
		h, k := newHost(t, strings.TrimPrefix(c.left, "none")), c.marker
		k.DataDir, k.Started = h.cfg.DataDir, time.Now()
		if c.left != "none" {
			k.Left = new(fingerprintOf(k.DataDir))
			k.Left.Final = c.marker.Left != nil
		}
		c.since(h)
		if got := k.originOf(k.DataDir); got != c.want {
			t.Errorf("%s: origin %d, want %d", name, got, c.want)
		}
	}
}

func TestOnlyARestoreThatHasEndedIsWhole(t *testing.T) {
	manifest := func(files string) func(*host) {
		return func(h *host) {
			h.must(errors.Join(createWithDirs(h.cfg.DataPath(BackupLabel), "START WAL LOCATION: 0/28 (file)"),
				createWithDirs(h.cfg.DataPath("backup_manifest"), `{"Files": [`+files+`], "WAL-Ranges": [{"Start-LSN": "0/28"}]}`)))
		}
	}
	later := func(word string) func(*host) {
		return func(h *host) {
			control, _ := os.Stat(h.cfg.DataPath(LiveControl))
			for path, _, _ := strings.Cut(word, ">"); ; h.set("no=" + path) { // until the file system's clock has moved
				h.set(word)
				if info, _ := os.Lstat(h.root + "/" + path); changedAt(info).After(changedAt(control)) {
					return
				}
			}
		}
	}
	const restored = "backup=x data/pg_xact/1 data/pg_wal/1 data/global/pg_control"
	for name, c := range map[string]struct {
		given string
		since func(*host)
		whole bool
	}{
		"WAL came later":            {restored, later("data/pg_wal/2"), true},
		"a link came later":         {restored, later("data/pg_xact/link>other"), true},
		"it has no label":           {"data/pg_xact/1 data/global/pg_control", later("other"), false},
		"it has no pg_xact":         {"backup=x data/global/pg_control", later("other"), false},
		"its tablespace is missing": {"data/pg_tblspc/1>ts " + restored, later("other"), false},
		"it has no control file":    {"", manifest(""), false},
		"an operator has edited":    {aCluster, manifest(`{"Path": "postgresql.conf", "Size": 9}`), true},
		"a file is missing":         {aCluster, manifest(`{"Path": "base/9"}`), false},
		"the manifest is damaged":   {aCluster, manifest(`{"Size": "x"}`), false},
	} {
		h := newHost(t, c.given)
		c.since(h)
		if isWholeBackup(h.cfg.DataDir, false, time.Time{}) != c.whole {
			t.Errorf("%s: whole: %t", name, !c.whole)
		}
	}
}

func TestWhatAMarkerRecords(t *testing.T) {
	h := newHost(t, aCluster)
	h.must(h.Mark(verbCopy))
	if k, _ := h.Marked(); k.Left == nil || k.Boot != mono.BootID() || k.path != h.MarkerPath() {
		t.Errorf("a replica method's: %+v", k)
	}
	h.must(h.Mark(VerbMethod))
	done := h.TrackMethod(t.Context())
	if k, _ := h.Marked(); k.Left == nil {
		t.Errorf("a method's, when that begins: %+v", k)
	}
	done()
	h.must(h.markDiscarded())
	if k, _ := h.Marked(); !k.Left.Final || !k.Served {
		t.Errorf("a discarded cluster's: %+v", k)
	}
	h.WriteMarker(Marker{Verb: VerbRewind, DataDir: h.cfg.DataDir, Before: &Marker{Verb: VerbRecover, DataDir: h.cfg.DataDir}})
	if k, _ := h.Marked(); k.Verb != VerbRewind {
		t.Errorf("a rewind's after a recovery: %+v", k)
	}
	h.WriteMarker(Marker{Verb: verbRemove, DataDir: h.cfg.DataDir})
	if k, marked := h.Marked(); marked {
		t.Errorf("that of a removal that has not begun: %+v", k)
	}
	// It names this directory, and is still no marker.
	h.must(createWithDirs(h.MarkerPath(), `{"verb": "custom bootstrap", "data_dir": "`+h.cfg.DataDir+`", "whole": "yes"}`))
	h.TrackMethod(t.Context())()
	if k, _ := h.Marked(); !strings.Contains(k.Describe(), "can't be read") || k.DataDir != h.cfg.DataDir || k.path != h.MarkerPath() {
		t.Errorf("a damaged one: %+v", k)
	}
	h.must(h.Unmark())
	h.TrackMethod(t.Context())()
	if k, marked := h.Marked(); marked {
		t.Errorf("none: %+v", k)
	}
}

func TestAVolumeThatIsMountedDuringAMethodIsNotItsOwn(t *testing.T) {
	h := newHost(t, "")
	h.must(h.Mark(verbCopy))
	done := h.TrackMethod(t.Context())
	h.set("small=data")
	h.set("data/global/pg_control")
	done()
	if k, _ := h.Marked(); k.disposable() {
		t.Errorf("the marker is %+v", k)
	}
}

// File systems give a freed inode's number to the next file.
func TestAFileIsKnownByItsTimeOfBirth(t *testing.T) {
	h := newHost(t, "file")
	var st unix.Statx_t
	h.must(unix.Statx(unix.AT_FDCWD, h.root+"/file", 0, unix.STATX_BTIME, &st))
	if id, _ := identifyFile(h.root + "/file"); strings.HasSuffix(id, "@0.000000000") != (st.Mask&unix.STATX_BTIME == 0) {
		t.Errorf("its identity is %s", id)
	}
	if vanished := (Fingerprint{Entries: map[string]string{"file": ""}}); vanished.shared(Fingerprint{}) != 0 {
		t.Error("a file that neither has is shared")
	}
}

// A restore of the same backup would bring the same time again.
func TestAControlFileThatCannotBeStampedHasNoTime(t *testing.T) {
	if f := stampedFingerprint(newHost(t, aCluster+"readonly=data").cfg.DataDir, Fingerprint{}); f.Modified != 0 {
		t.Errorf("%+v", f)
	}
}

func TestAProcessThatCannotBeInspectedMayUseTheTablespace(t *testing.T) {
	if mountedApart(1<<30, t.TempDir()) {
		t.Error("it counts as having another directory there")
	}
}

func TestWhatTheServerHasLeftIsKilledBeforeADeletion(t *testing.T) {
	h := newHost(t, "marker=clone data/pg_wal/1")
	h.keeperPID = os.Getpid()
	left := h.start(h.cfg.DataDir, "ssh")
	h.expect(deletes(Warrant{}), "-data")
	_, _ = left.Process.Signal(unix.SIGTERM), left.Wait() // that ends it, unless it has been killed
	if got := left.ProcessState.String(); got != "signal: killed" {
		t.Errorf("it has ended with %s", got)
	}
}

func TestFilesThatAreMovedOneByOneStayUntilAllAreSafe(t *testing.T) {
	moves := func(h *host) error { return moveData(h.cfg, h.root+"/run/found") }
	playFates(t, moves, []fate{
		{"no room", "data/photos big=data/big small=run", "! are free"},
		{"other files are in the way", "data/photos run/found/photos", "! exists"},
	})
	h := newHost(t, "data/photos data/pg_notify/1 no=data/pg_notify/1 small=run")
	h.expect(moves, "data>run/found")
	if !disk.Exists(h.root + "/run/found/pg_notify") {
		t.Error("an empty directory is lost")
	}
}
