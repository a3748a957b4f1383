package pgmgr

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// emptied removes what the data directory holds, as an operator would.
func (n *node) emptied() {
	n.t.Helper()
	entries, err := os.ReadDir(n.config().DataDir)
	n.must("read the data directory", err)
	for _, e := range entries {
		n.must("empty the data directory", os.RemoveAll(filepath.Join(n.config().DataDir, e.Name())))
	}
}

// restored fills the data directory with a base backup that an operator takes of the other node.
func (n *node) restored(of *node) {
	n.t.Helper()
	out, err := exec.Command(filepath.Join(pgtest.BinDir(n.t), "pg_basebackup"), "-D", n.config().DataDir, "-X", "stream", "--no-sync",
		"-h", "127.0.0.1", "-p", fmt.Sprint(of.config().Port), "-U", "postgres", "-c", "fast").CombinedOutput()
	if err != nil {
		n.t.Fatalf("restore a backup: %v: %s", err, out)
	}
}

func TestABackupRestoredAfterAnInterruptedCloneIsKept(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.interruptClone(a, "PG_VERSION", CloneOptions{})
	b.fastClone()
	b.emptied()
	b.restored(a)

	st := b.observe()
	if st.Data.Content != events.DataBroken || !st.Data.SystemID.Valid() || !strings.Contains(st.Data.Problem, b.markerPath()) {
		t.Errorf("observed as %+v, want it broken, with the way out", st.Data)
	}
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}), ErrRefused)
	b.wantClass("bootstrap", b.Bootstrap(b.ctx()), ErrRefused)
	if !exists(filepath.Join(b.config().DataDir, "global", "pg_control")) {
		t.Fatal("the restored backup is gone")
	}
	b.must("do what the message says", os.Remove(b.markerPath()))
	b.startReplica(a).awaitStreaming(a)
}

func TestACloneInterruptedAtItsEndStartsOver(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	done := filepath.Join(b.config().RunDir, "copy-done")
	b.wrapped("pg_basebackup", `$REAL "$@"; : > `+done+`; exec /bin/sleep 1000`)
	cfg := b.config()
	cfg.Basebackup = append(cfg.Basebackup, Option{Name: "label", Value: "a user's"})
	b.must("reconfigure", b.Reconfigure(cfg))
	err := b.cancelWhen(done, func(ctx context.Context) error { return b.Clone(ctx, a.upstream(), CloneOptions{}) })
	b.wantClass("interrupted clone", err, ErrUnavailable)
	b.unwrapped()
	if !exists(filepath.Join(b.config().DataDir, "global", "pg_control")) {
		t.Error("the copy isn't whole, so this shows nothing")
	}
	b.wantRecreatable()
	b.must("clone again", b.Clone(b.ctx(), a.upstream(), CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
}

func TestFilesThatAreNoClustersAreKeptUnderAMarkerToo(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.must("mark", b.mark(verbClone))
	file := filepath.Join(b.config().DataDir, "thesis.txt")
	b.must("write a file", os.WriteFile(file, []byte("years of work"), 0o600))
	if st := b.observe(); st.Data.Content != events.DataBroken || !strings.Contains(st.Data.Problem, b.markerPath()) {
		t.Errorf("observed as %+v, want it broken, with the way out", st.Data)
	}
	b.wantClass("bootstrap", b.Bootstrap(b.ctx()), ErrRefused)
	for _, replace := range []bool{false, true} {
		b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: replace}), ErrRefused)
	}
	if !exists(file) {
		t.Error("the file is gone")
	}
}

// Each case lists the files, by name and content, that the agent finds when it starts again.
func TestOnlyWhatAnInterruptedVerbLeftIsDisposable(t *testing.T) {
	t.Parallel()
	began := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	control := func(initdb time.Time) string {
		return string(binary.NativeEndian.AppendUint64(nil, uint64(initdb.Unix())<<32|4711)) + "\x14\x05"
	}
	older, newer := control(began.Add(-time.Hour)), control(began)
	label := func(of string) string { return "START WAL LOCATION: 0/2000028\nLABEL: " + of + "\nSTART TIMELINE: 1\n" }
	type files map[string]string
	for _, c := range []struct {
		name string
		verb string
		// The argument is this clone's label.
		files func(ours string) files
		want  bool
	}{
		{"nothing", verbClone, func(string) files { return nil }, true},
		{"WAL that came before the first file", verbClone, func(string) files { return files{"pg_wal/0001": ""} }, true},
		{"a part of the copy", verbClone, func(o string) files { return files{"backup_label": label(o), "base/1/1": ""} }, true},
		{"the whole copy", verbClone, func(o string) files { return files{"backup_label": label(o), "global/pg_control": older} }, true},
		{"a copy after a power failure", verbClone, func(string) files { return files{"backup_label": "", "PG_VERSION": ""} }, true},
		{"a user's label before ours", verbClone, func(o string) files { return files{"backup_label": label("nightly, " + o)} }, true},
		{
			"a restored backup",
			verbClone, func(string) files { return files{"backup_label": label("nightly"), "global/pg_control": older} }, false,
		},
		{"a backup that is being restored", verbClone, func(string) files { return files{"PG_VERSION": "15"} }, false},
		{"a dead primary's files over the copy", verbClone, func(o string) files {
			return files{"backup_label": label(o), "global/pg_control": older, "postmaster.opts": "postgres"}
		}, false},
		{"photos", verbClone, func(string) files { return files{"photos.tar": "x"} }, false},
		{
			"a part of a new cluster",
			verbBootstrap, func(string) files { return files{"PG_VERSION": "15", "pg_hba.conf": "", "base/1/1": ""} }, true,
		},
		{"a new cluster", verbBootstrap, func(string) files { return files{"PG_VERSION": "15", "global/pg_control": newer} }, true},
		{"an old cluster", verbBootstrap, func(string) files { return files{"PG_VERSION": "15", "global/pg_control": older} }, false},
		{"a restored backup", verbBootstrap, func(string) files { return files{"backup_label": label("x"), "PG_VERSION": "15"} }, false},
		{"a new cluster that has run", verbBootstrap, func(string) files {
			return files{"global/pg_control": newer, "postmaster.opts": "postgres"}
		}, false},
		{"photos", verbBootstrap, func(string) files { return files{"photos.tar": "x"} }, false},
		{
			"the rest of a removed cluster",
			verbRemove, func(string) files { return files{removedName: older, "postmaster.opts": "x"} }, true,
		},
		{
			"a cluster put there since",
			verbRemove, func(string) files { return files{"global/pg_control": older, "PG_VERSION": "15"} }, false,
		},
		{
			"a cluster put over the rest",
			verbRemove, func(string) files { return files{removedName: older, "global/pg_control": older} }, false,
		},
		{"the rest of a removed copy", verbClone, func(string) files { return files{removedName: older, "base/1/1": ""} }, true},
	} {
		t.Run(c.verb+"/"+c.name, func(t *testing.T) {
			dir := t.TempDir()
			k := marker{Verb: c.verb, DataDir: dir, Started: began}
			for name, content := range c.files(k.label()) {
				path := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if got := k.made(dir); got != c.want {
				t.Errorf("left by the interrupted %s: %t, want %t", c.verb, got, c.want)
			}
		})
	}
}

// The verdict "clone" lets the agent remove the data where the settings allow it.
func TestAMarkerAloneCondemnsNoData(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.restored(a)
	for what, mark := range map[string]func() error{
		"of a copy":            func() error { return b.mark(verbClone) },
		"of a rewind":          func() error { return b.mark(verbRewind) },
		"that can't be read":   func() error { return os.WriteFile(b.markerPath(), []byte("{"), 0o600) },
		"of another directory": func() error { return b.writeMarker(marker{Verb: verbRewind, DataDir: "/elsewhere"}) },
	} {
		b.must("mark", mark())
		d, err := b.Judge(b.ctx(), a.upstream())
		if !errors.Is(err, ErrBroken) || !strings.Contains(err.Error(), b.markerPath()) {
			t.Errorf("a restored backup under a marker %s: verdict %q, error %v; want an error with the way out", what, d.Verdict, err)
		}
	}
	b.must("reinitialize", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}))
	b.wantVerdict(a, events.VerdictFollow)
}

// The data volume is mounted over a directory that was found empty.
func TestDataThatAppearsDuringACopyIsKept(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	volume, b := newNode(t, "volume").config().DataDir, emptyNode(t, "b")
	dir := b.config().DataDir
	b.wrapped("pg_basebackup", `case "$*" in *--pgdata*) /bin/mkdir -p `+dir+`; /bin/cp -a `+volume+`/. `+dir+`;; esac; exec $REAL "$@"`)
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}), ErrUnavailable)
	b.unwrapped()
	// The same while the upstream was being asked, before there is a marker.
	b.must("unmark", b.unmark())
	b.wantClass("copy", b.fill(b.ctx(), b.config(), copying{upstream: a.upstream()}), ErrRefused)
	if !exists(filepath.Join(dir, "global", "pg_control")) {
		t.Error("the data is gone")
	}
}
