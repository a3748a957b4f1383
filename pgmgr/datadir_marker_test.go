package pgmgr

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Each case lists the files, by name and content, that the agent finds when it starts again.
func TestOnlyWhatAnInterruptedVerbLeftIsDisposable(t *testing.T) {
	t.Parallel()
	began := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	control := func(initdb time.Time) string {
		return string(binary.NativeEndian.AppendUint64(nil, uint64(initdb.Unix())<<32|4711)) + "\x14\x05"
	}
	older, newer := control(began.Add(-time.Second)), control(began)
	label := func(of string) string { return "START WAL LOCATION: 0/2000028\nLABEL: " + of + "\nSTART TIMELINE: 1\n" }
	type files map[string]string
	for _, c := range []struct {
		name string
		verb string
		// The argument is this clone's label.
		files func(ours string) files
		want  bool
	}{
		{"nothing", VerbClone, func(string) files { return nil }, true},
		{"WAL that came before the first file", VerbClone, func(string) files { return files{"pg_wal/0001": ""} }, true},
		{"a part of the copy", VerbClone, func(o string) files { return files{"backup_label": label(o), "base/1/1": ""} }, true},
		{"the whole copy", VerbClone, func(o string) files { return files{"backup_label": label(o), "global/pg_control": older} }, true},
		{"a copy after a power failure", VerbClone, func(string) files { return files{"backup_label": "", "PG_VERSION": ""} }, true},
		{"a user's label before ours", VerbClone, func(o string) files { return files{"backup_label": label("nightly, " + o)} }, true},
		{
			"a restored backup",
			VerbClone, func(string) files { return files{"backup_label": label("nightly"), "global/pg_control": older} }, false,
		},
		{"a backup that is being restored", VerbClone, func(string) files { return files{"PG_VERSION": "15"} }, false},
		{"a dead primary's files over the copy", VerbClone, func(o string) files {
			return files{"backup_label": label(o), "global/pg_control": older, "postmaster.opts": "postgres"}
		}, false},
		{"photos", VerbClone, func(string) files { return files{"photos.tar": "x"} }, false},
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
		{"the rest of a removed copy", VerbClone, func(string) files { return files{removedName: older, "base/1/1": ""} }, true},
	} {
		t.Run(c.verb+"/"+c.name, func(t *testing.T) {
			dir := t.TempDir()
			k := Marker{Verb: c.verb, DataDir: dir, Started: began}
			for name, content := range c.files(k.Label()) {
				path := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if got := k.originOf(dir) == originOperation; got != c.want {
				t.Errorf("left by the interrupted %s: %t, want %t", c.verb, got, c.want)
			}
		})
	}
}

func TestAMarkerStoresNothingThatIsFoundOutOnReading(t *testing.T) {
	b, err := json.Marshal(Marker{Verb: VerbClone, DataDir: "/d", Foreign: true, Unread: "names /e"})
	if want := `{"verb":"clone","data_dir":"/d","started":"0001-01-01T00:00:00Z"}`; err != nil || string(b) != want {
		t.Errorf("stored %s (%v), want %s", b, err, want)
	}
}

// The operation writes left, and the fingerprint is taken. Then a shell command changes the directory.
func TestAFingerprintEndsWithItsFiles(t *testing.T) {
	t.Parallel()
	const (
		part    = `mkdir -p global pg_xact; echo 15 >PG_VERSION; `
		label   = `printf '\nLABEL: nightly\n' >backup_label; `
		cluster = part + `echo one >global/pg_control; `
		another = part + `echo two >global/pg_control; `
		// tick waits for the file system's clock. The old files are moved, since not every file system has a time of birth.
		tick  = `touch ../a ../b; until [ ../b -nt ../a ]; do touch ../b; done; `
		clear = `mkdir ../old; mv * ../old; `
		// copied is a base backup whose control file did not come last.
		copied = label + cluster + tick + `echo x >pg_xact/0000; echo 'START WAL LOCATION: 0/28 (file)' >>backup_label; ` +
			`echo '{"Files": [{"Path": "pg_xact/0000", "Size": 2}], "WAL-Ranges": [{"Start-LSN": "0/28"}]}' >backup_manifest; `
	)
	for _, c := range []struct {
		name, verb, left string
		ended            bool
		since            string
		want             contentOrigin
	}{
		{"its own part", verbCopy, part, true, "", originOperation},
		{"its own cluster", verbCopy, cluster, true, "", originOperation},
		{"its own cluster after a kill", verbCopy, cluster, false, "touch more", originOperation},
		{"it goes on after a kill", verbCopy, "", false, part, originOperation},
		{"it ends after a kill", verbCopy, part, false, label + cluster, originOther},
		{"it may not have ended after a kill", verbCopy, part, false, label + cluster + tick + "touch pg_xact/0000", originUnknown},
		{"a copied backup after a kill", verbCopy, "", false, copied, originOther},
		{"a part of that", verbCopy, "", false, copied + ": >pg_xact/0000", originUnknown},
		{"a copy with an older manifest", verbCopy, "", false, copied + "sed -i s,0/28,1/28, backup_label", originUnknown},
		{"a copy over older files", verbCopy, part, false, copied, originUnknown},
		{"the same backup again", verbCopy, cluster, true, clear + cluster, originOther},
		{"the same backup over it", verbCopy, cluster, true, tick + cluster, originUnknown},
		{"the same with its times", verbCopy, cluster + "cp -a . ../backup", true, "cp -a ../backup/. .", originUnknown},
		{"its own cluster after a chown", verbCopy, cluster, true, tick + "chown -R $UID .; chmod -R g+rw .", originOperation},
		{"the same after a kill", verbCopy, cluster, false, tick + "chown -R $UID .", originOperation},
		{"another backup over it", verbCopy, cluster, true, another, originOther},
		{"a delta restore", verbCopy, part, true, cluster, originOther},
		{"a restore that is under way", verbCopy, part, true, clear + part, originUnknown},
		{"an archive beside its part", verbCopy, part, true, "touch base.tar", originUnknown},
		{"an archive after a kill", verbCopy, "", false, "touch base.tar", originUnknown},
		{"another directory after a kill", verbCopy, "", false, "cd ..; mv data old; mkdir data; cd data; " + cluster, originOther},
		{"its recovery goes on after a kill", VerbMethod, cluster, false, another, originOperation},
		{"a cluster after a kill", VerbMethod, "", false, label + cluster, originUnknown},
		{"a cluster in its place", VerbMethod, part, false, clear + cluster, originOther},
		{"pg_basebackup was removing its failed copy", VerbClone, label + cluster, false, "rm backup_label", originUnknown},
		{"a backup in its place", VerbClone, part, false, clear + label + cluster, originOther},
		{"a server's files in its place", VerbClone, part, false, clear + cluster + "touch postmaster.opts", originOther},
		{"its own data", VerbRewind, cluster, false, another, originOperation},
		{"a copy of that", VerbRewind, cluster, false, clear + cluster, originUnknown},
		{"another member's files", VerbRewind, cluster, false, clear + another, originOther},
		{"a backup over it", VerbRewind, cluster, false, label + another, originOther},
		{"its own backup", VerbRecover, label + cluster, false, another, originOperation},
		{"a backup over it", VerbRecover, cluster, false, label + another, originOther},
	} {
		t.Run(c.verb+"/"+c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			run := func(script string) {
				if out, err := exec.Command("bash", "-ec", `mkdir -p "$0"; cd "$0"; `+script, dir).CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			run(c.left)
			k := Marker{Verb: c.verb, DataDir: dir, Left: new(stampedFingerprint(dir, Fingerprint{}))}
			k.Left.Final = c.ended
			run(c.since)
			if got := k.originOf(dir); got != c.want {
				t.Errorf("origin %d, want %d", got, c.want)
			}
		})
	}
}

// withCluster returns a Manager whose data directory has the few files that tell a restored backup.
func withCluster(t *testing.T) *Manager {
	t.Helper()
	c := Config{DataDir: t.TempDir(), RunDir: t.TempDir()}
	err := errors.Join(os.Mkdir(c.DataPath("global"), 0o700), os.Mkdir(c.DataPath("pg_xact"), 0o700),
		os.WriteFile(c.DataPath(BackupLabel), []byte("\nLABEL: nightly\n"), 0o600), os.WriteFile(c.DataPath(LiveControl), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return Offline(c, slog.New(slog.DiscardHandler))
}

func TestARemovalThatCannotBeginLeavesHalfRewoundDataMarked(t *testing.T) {
	t.Parallel()
	m := withCluster(t)
	obstacle := m.Config().DataPath(removedName) // the rename fails, as on a full disk
	if err := errors.Join(m.Mark(VerbRewind), os.Mkdir(obstacle, 0o700)); err != nil {
		t.Fatal(err)
	}
	if m.wipe(t.Context(), "clone") == nil || os.Remove(obstacle) != nil {
		t.Fatal("the removal has begun")
	}
	if k, marked := m.Marked(); !marked || k.Verb != VerbRewind || k.Foreign {
		t.Errorf("the marker is %+v, want that of the rewind", k)
	}
}

func TestTheMarkerOfADiscardedClusterEndsWithIt(t *testing.T) {
	t.Parallel()
	m := withCluster(t)
	err := m.markDiscarded()
	if k, _ := m.Marked(); err != nil || !k.disposable() {
		t.Fatalf("the marker is %+v (%v), want a disposable one", k, err)
	}
	dir, backup := m.Config().DataDir, withCluster(t).Config().DataDir
	if err := errors.Join(os.RemoveAll(dir), os.Rename(backup, dir)); err != nil {
		t.Fatal(err)
	}
	if k, marked := m.Marked(); marked {
		t.Errorf("a backup in its place was %s", k.Describe())
	}
}

func TestAPowerFailureMayHaveCutAFinishedMethodShort(t *testing.T) {
	t.Parallel()
	dir := withCluster(t).Config().DataDir
	for booted, want := range map[time.Duration]bool{-time.Hour: true, time.Second: false} {
		if got := isWholeBackup(dir, false, time.Now().Add(booted)); got != want {
			t.Errorf("booted %s after the control file was written: whole: %t", booted, got)
		}
	}
}
