package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// A binary must be able to apply the stored dynamic configuration before an agent becomes it. The agent runs `agent --check` of
// the new binary, so that checks the configuration too.

// checkStored is the new binary's part. If the store doesn't answer, it goes by the member's copy.
func (d *daemon) checkStored(ctx context.Context) error {
	var stored []byte
	at, err := stores.AddressOf(d.local, d.local.Scope)
	if err == nil {
		stored, err = stores.StoredConfig(ctx, at, stores.Connect)
	}
	if err != nil {
		d.log.Warn("cannot read the dynamic configuration from the store; checking patroni.dynamic.json instead", "err", err)
		stored = cachedDynamic(d.local) // an upgrade may be what repairs the store
	}
	if len(stored) == 0 {
		return nil
	}
	_, pg, _, err := agent.Translate(d.local, stored, false)
	if err == nil {
		err = pg.Validate()
	}
	if err != nil {
		return fmt.Errorf("this binary can't apply the cluster's dynamic configuration: %w", err)
	}
	return nil
}

// cachedDynamic returns the member's copy of the dynamic configuration, or nil. An agent ignores a damaged file too.
func cachedDynamic(local *config.Config) []byte {
	cached, _ := os.ReadFile(filepath.Join(local.Postgres.DataDir, "patroni.dynamic.json"))
	cached, _ = dcs.CompactJSON(cached)
	return cached
}

// checkInstalled checks the binary that an upgrade would execute, and returns its version.
func (d *daemon) checkInstalled(ctx context.Context) (version string, err error) {
	d.checking.Lock()
	defer d.checking.Unlock()
	return checkBinary(ctx, d.binary, d.path)
}
