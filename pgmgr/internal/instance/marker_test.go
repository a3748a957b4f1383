package instance

import (
	"encoding/binary"
	"encoding/json"
	"os"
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
			VerbBootstrap, func(string) files { return files{"PG_VERSION": "15", "pg_hba.conf": "", "base/1/1": ""} }, true,
		},
		{"a new cluster", VerbBootstrap, func(string) files { return files{"PG_VERSION": "15", "global/pg_control": newer} }, true},
		{"an old cluster", VerbBootstrap, func(string) files { return files{"PG_VERSION": "15", "global/pg_control": older} }, false},
		{"a restored backup", VerbBootstrap, func(string) files { return files{"backup_label": label("x"), "PG_VERSION": "15"} }, false},
		{"a new cluster that has run", VerbBootstrap, func(string) files {
			return files{"global/pg_control": newer, "postmaster.opts": "postgres"}
		}, false},
		{"photos", VerbBootstrap, func(string) files { return files{"photos.tar": "x"} }, false},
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
			if got := k.made(dir); got != c.want {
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
