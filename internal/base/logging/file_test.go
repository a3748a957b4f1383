package logging

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestFilesRotateUnderPatronisNames(t *testing.T) {
	dir := t.TempDir()
	var stderr bytes.Buffer
	log := Open(&stderr, Options{Dir: dir, Format: "%(message)s", Size: 10, Keep: 2, Mode: 0o640})
	for _, line := range []string{"first", "second", "third", "fourth", "5", "6"} {
		log.Info(line)
	}
	log.Close()
	for name, want := range map[string]string{"patroni.log": "6\n", "patroni.log.1": "fourth\n5\n", "patroni.log.2": "third\n"} {
		path := filepath.Join(dir, name)
		if got := read(t, path); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 3 || stderr.Len() > 0 {
		t.Errorf("%d files, %v, and on stderr: %s", len(files), err, stderr.String())
	}
}

// A reload keeps the lines in order, and knows the size of the file that it reopens.
func TestAReloadKeepsLinesInOrder(t *testing.T) {
	o := Options{Dir: t.TempDir(), Format: "%(message)s", Size: 1000, Keep: 1}
	log := Open(os.Stderr, o)
	want := ""
	for i := range 150 {
		log.Info(strconv.Itoa(1000 + i))
		want += strconv.Itoa(1000+i) + "\n"
		log.Reload(o)
	}
	log.Close()
	if got := read(t, filepath.Join(o.Dir, FileName)); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Lines that can't be written to the file go to stderr, with the reason given once. The file is used again when it
// works.
func TestWhatTheFileDoesNotTakeIsOnStderr(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "later")
	stderr := &bytes.Buffer{}
	log := Open(stderr, Options{Dir: dir, Format: "%(message)s"})
	log.Info("one")
	log.Info("two")
	log.Close()
	if said := stderr.String(); strings.Count(said, "no such file or directory") != 1 || !strings.HasSuffix(said, "\none\ntwo\n") {
		t.Errorf("stderr: %q", said)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	log.Reload(Options{Dir: dir, Format: "%(message)s"})
	log.Info("three")
	log.Close()
	if got := read(t, filepath.Join(dir, FileName)); got != "three\n" {
		t.Errorf("%q", got)
	}
}

// /dev/full accepts no write, like a full disk.
func TestAFullDiskIsSurvived(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/dev/full", filepath.Join(dir, FileName)); err != nil {
		t.Fatal(err)
	}
	stderr := &bytes.Buffer{}
	log := Open(stderr, Options{Dir: dir, Format: "%(message)s"})
	log.Info("one")
	log.Info("two")
	log.Close()
	if said := stderr.String(); strings.Count(said, "no space left on device") != 1 || !strings.HasSuffix(said, "\none\ntwo\n") {
		t.Errorf("stderr: %q", said)
	}
}

// A pipe without a reader simulates the hanging disk. Even opening it blocks forever.
func TestADiskThatHangsHoldsNobodyUp(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	stderr := &bytes.Buffer{}
	log := Open(stderr, Options{Dir: dir, Format: "%(levelname)s %(message)s", Queue: 2})
	began := time.Now()
	for range 5 {
		log.Info("line")
	}
	if took := time.Since(began); took > time.Second {
		t.Errorf("five lines took %v", took)
	}
	disk, err := os.OpenFile(path, os.O_RDONLY, fs.ModeNamedPipe)
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	got := make([]byte, len("INFO line\n")*2)
	if _, err := disk.Read(got); err != nil {
		t.Fatal(err)
	}
	for log.lost > 0 { // until there is room for the note
		log.Info("later")
	}
	log.Close()
	if !strings.Contains(stderr.String(), "its disk hangs; lines are dropped") {
		t.Errorf("stderr: %q", stderr.String())
	}
}

// stuck blocks every write until it is released.
type stuck struct {
	free chan struct{}
	bytes.Buffer
}

func (s *stuck) Write(b []byte) (int, error) {
	<-s.free
	return s.Buffer.Write(b)
}

// A container's log driver may block, and the agent still has to renew its lease.
func TestAReaderOfStderrThatHangsHoldsNobodyUp(t *testing.T) {
	reader := &stuck{free: make(chan struct{})}
	log := Open(reader, Options{Format: "%(message)s", Queue: 2})
	for range 9 {
		log.Info("line") // would never return
	}
	close(reader.free)
	for log.lost > 0 { // until there is room for the note
		log.Info("later")
	}
	log.Close()
	if got := reader.String(); !strings.Contains(got, "line\nline\n") || !strings.Contains(got, "log lines were lost") {
		t.Errorf("%q", got)
	}
}
