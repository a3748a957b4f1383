package pgmgr

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestANewVolumeIsUsedAndLosesNoFile(t *testing.T) {
	for entries, usable := range map[string]bool{
		"lost+found/": true, "lost+found/ .keep": true, "lost+found/#12": false, ".ssh/key": false, ".keep notes": false,
	} {
		cfg := Config{DataDir: filepath.Join(t.TempDir(), "data"), RunDir: t.TempDir()}
		for name := range strings.FieldsSeq(entries) {
			dir, file := filepath.Split(name)
			err := os.MkdirAll(cfg.DataPath(dir), 0o700)
			if file != "" {
				err = errors.Join(err, os.WriteFile(cfg.DataPath(name), nil, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		m := Offline(cfg, slog.New(slog.DiscardHandler))
		seen, err := m.ObserveData(t.Context()).Content, m.clearNewVolume("clone")
		if empty, _ := disk.IsEmpty(cfg.DataDir); empty != usable || usable && seen != events.DataEmpty {
			t.Errorf("%s is seen as %s, and emptied: %t, %v", entries, seen, empty, err)
		}
		for name := range strings.FieldsSeq(entries) {
			if found, _ := filepath.Glob(cfg.DataDir + "*/" + name); len(found) != 1 && !strings.HasSuffix(name, "/") {
				t.Errorf("%s is lost", name)
			}
		}
	}
}
