package pgmgr

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestASegmentThatThePrivateServerHasFilledIsArchived(t *testing.T) {
	const history, first = "00000002.history", "000000020000000000000004"
	for checkpoint, want := range map[events.LSN][]string{
		0x4FFFF00: {history},
		0x4FFFFD0: {history, first}, // the shutdown checkpoint itself ends in the next segment
		0x5001000: {history, first},
	} {
		cfg := Config{DataDir: t.TempDir()}
		if err := os.MkdirAll(cfg.WALPath("archive_status"), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{
			history, "000000010000000000000004", "000000020000000000000003", "archive_status/000000020000000000000003.done",
			first, "000000020000000000000005",
		} {
			if err := os.WriteFile(cfg.WALPath(name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		control := pgdata.Control{CheckpointLSN: checkpoint, CheckpointTL: 2, WALSegmentSize: 16 << 20}
		if err := new(Manager).tidyRestored(cfg, control); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadyFiles(cfg); err != nil || !slices.Equal(got, want) {
			t.Errorf("with the checkpoint at %s, %v are ready (%v)", checkpoint, got, err)
		}
	}
}

func TestRecoveryConfIsCombinedWithWhatTheCommandWrote(t *testing.T) {
	type set = map[string]string
	const command, target = "restore_command", "recovery_target_name"
	const both = "restore_command = 'written'\nrecovery_target_name = 'written'\n"
	for _, c := range []struct {
		name               string
		keep               bool
		files, given, want set
	}{
		{
			"the command has the target", true, set{AutoConf: target + " = 'written'\n"},
			set{command: "given"}, set{command: "given", target: "written"},
		},
		{
			"recovery_conf has the target", true, set{AutoConf: command + " = 'written'\n"},
			set{target: "given"}, set{command: "written", target: "given"},
		},
		{"postgresql.auto.conf wins", true, set{AutoConf: both}, set{target: "given"}, set{command: "written", target: "written"}},
		{"postgresql.conf loses", true, set{"postgresql.conf": both}, set{target: "given"}, set{command: "written", target: "given"}},
		{
			"an included file", true, set{"postgresql.conf": "include 'pitr.conf'\n", "pitr.conf": both},
			nil, set{command: "written", target: "written"},
		},
		{"nothing is kept", false, set{AutoConf: both}, set{command: "given"}, set{command: "given"}},
		{
			"the only restore_command", false, set{"postgresql.conf": both},
			set{"recovery_target": "immediate"}, set{command: "written", "recovery_target": "immediate"},
		},
		{"no recovery is asked for", false, set{"postgresql.conf": both}, nil, nil},
	} {
		cfg := Config{DataDir: t.TempDir(), Bootstrap: Method{KeepRecoveryConf: c.keep, RecoveryConf: c.given}}
		for name, text := range c.files {
			if err := os.WriteFile(filepath.Join(cfg.DataDir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := recoveryOf(cfg, false); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
