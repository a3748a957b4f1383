package backups

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/health"
)

func TestDamageEndsOnlyWhenItsPagesAreReplacedUnderARunningServer(t *testing.T) {
	data := t.TempDir()
	put := func(name string, first, second byte) {
		must(t, os.WriteFile(filepath.Join(data, name), append(bytes.Repeat([]byte{first}, pageSize), second), 0o600))
	}
	damage := health.Damage{BackupRun: good(time.Minute).Good, Pages: []health.DamagedPage{{File: "1", Block: 1}, {File: "2"}}}
	for i, p := range damage.Pages {
		put(p.File, 1, 1)
		damage.Pages[i].Sum, _ = SumOf(data, p)
	}
	tracker := started(t, t.TempDir(), time.Hour, viewOf(5, health.BackupRecord{Damaged: []health.Damage{damage}}))
	tracker.Watch(Member{Name: "a", DataDir: data})
	for _, step := range []struct {
		name string
		do   func()
		over bool
	}{
		{"the same pages", func() { put("postmaster.pid", 1, 1) }, false},
		{"one table is dropped", func() { must(t, os.Remove(filepath.Join(data, "2"))) }, false},
		{"another page changes", func() { put("1", 2, 1) }, false},
		{"the directory is emptied", func() { must(t, os.RemoveAll(data)); must(t, os.Mkdir(data, 0o700)) }, false},
		{"a file can't be read", func() { put("postmaster.pid", 1, 1); must(t, os.Mkdir(filepath.Join(data, "1"), 0o700)) }, false},
		{"the damaged backup is copied", func() { must(t, os.Remove(filepath.Join(data, "1"))); put("1", 1, 1) }, false},
		{"a clean one is copied", func() { put("1", 1, 2) }, true},
	} {
		step.do()
		must(t, tracker.sync())
		if got := tracker.known.DamageOf("a"); got.Member != "a" || got.Over != step.over {
			t.Fatalf("%s: %+v", step.name, got)
		}
	}
}
