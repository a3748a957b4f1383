package pgmgr

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"testing"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestFailoverSlotsAreYieldedWhereverSynchronizationIsTurnedOn(t *testing.T) {
	for name, c := range map[string]struct {
		parameter, direct bool
		files             string
		want              bool
	}{
		"by the parameters":      {true, true, "on", true},
		"by ALTER SYSTEM":        {false, true, "on", true},
		"nowhere":                {false, true, "off", false},
		"on a cascading standby": {false, false, "on", false},
	} {
		state := make(pgdata.SlotFile, 200)
		binary.NativeEndian.PutUint32(state[8:], 5) // the format of PostgreSQL 17
		state[194] = 1                              // failover
		cfg := Config{DataDir: t.TempDir(), RunDir: t.TempDir(), BinDir: t.TempDir(), SyncsSlots: c.parameter, MaySyncSlots: c.direct}
		dir := cfg.DataPath(slotsDir + "/cdc")
		if err := errors.Join(state.SetSynced(false), os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/state", state, 0o600),
			os.WriteFile(cfg.BinDir+"/postgres", []byte("#!/bin/sh\necho "+c.files), 0o700)); err != nil {
			t.Fatal(err)
		}
		Offline(cfg, slog.New(slog.DiscardHandler)).yieldSlots(t.Context())
		if after, err := os.ReadFile(dir + "/state"); err != nil || pgdata.SlotFile(after).UnsyncedFailover() == c.want {
			t.Errorf("%s: yielded: %t, %v", name, !c.want, err)
		}
	}
}
