package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/config/stores"
	"github.com/pgregent/regent/internal/daemon/agent"
)

// A binary must be able to apply the stored dynamic configuration before an agent becomes it. Agents of every release run
// `agent --check` of the new binary, so that checks the configuration too. The binaries of former releases don't, and are
// asked in another way.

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

// surrogate matches the beginning of JSON's escapes for characters such as emojis. YAML refuses them.
var surrogate = regexp.MustCompile(`\\u[dD]`)

// askAboutStored has a binary of any release validate the dynamic configuration, as the section bootstrap.dcs of a file in
// dir. Only its errors about that section count, and its limit on keys. A file has other limits than the store's value.
func askAboutStored(ctx context.Context, path, dir string, stored []byte) error {
	if len(stored) == 0 {
		return nil
	}
	f, err := os.CreateTemp(dir, "upgrade-*.yml")
	if err != nil {
		return nil // a full disk must not prevent an upgrade
	}
	defer func() { _ = os.Remove(f.Name()) }()
	_, err = fmt.Fprintf(f, "bootstrap:\n  dcs: %s\n", surrogate.ReplaceAll(stored, []byte(`\u1`)))
	if errors.Join(err, f.Close()) != nil {
		return nil
	}
	cmd := exec.CommandContext(ctx, path)
	cmd.Args, cmd.Env, cmd.WaitDelay = []string{"regent", "config", "validate", f.Name()}, []string{}, time.Second
	out, _ := cmd.Output() // it always fails, because the file has nothing else
	var reasons []string
	for line := range bytes.Lines(out) {
		placed, isError := strings.CutPrefix(strings.TrimSpace(string(line)), "error: "+f.Name())
		_, reason, _ := strings.Cut(placed, ": ")
		reason, _, _ = strings.Cut(reason, " — ")
		if setting, ok := strings.CutPrefix(reason, "bootstrap.dcs."); isError && (ok || strings.HasPrefix(reason, "a mapping has more than")) {
			reasons = append(reasons, setting)
		}
	}
	if len(reasons) > 0 {
		return fmt.Errorf("%s can't apply the cluster's dynamic configuration: %s", path, strings.Join(reasons, "; "))
	}
	return nil
}

// checkInstalled checks the binary that an upgrade would execute, and returns its version.
func (d *daemon) checkInstalled(ctx context.Context, a *agent.Agent) (version string, err error) {
	d.checking.Lock()
	defer d.checking.Unlock()
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	if version, err = checkBinary(ctx, d.binary, d.path); err != nil {
		return "", err
	}
	d.mu.Lock()
	dir := d.local.Regent.RunDir
	d.mu.Unlock()
	stored, _ := dcs.CompactJSON(a.Snapshot().Store.View.Config.Raw) // on one line; nil if there is none
	return version, d.logs.Secrets().Error(askAboutStored(ctx, d.binary, dir, stored))
}
