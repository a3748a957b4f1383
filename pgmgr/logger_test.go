package pgmgr_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/pgmgr"
)

// The setting log.loggers and the field %(name)s go by the package that logs.
func TestThePartsOfPgmgrLogAsPatroniPostgresql(t *testing.T) {
	cfg := pgmgr.Config{DataDir: t.TempDir()}
	if err := errors.Join(os.WriteFile(cfg.DataPath("PG_VERSION"), nil, 0o600), os.Chmod(cfg.DataDir, 0o770)); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	pgmgr.Offline(cfg, logging.Open(&out, logging.Options{Format: "%(name)s"}).Logger).RepairMode()
	if got := strings.TrimSpace(out.String()); got != "patroni.postgresql" {
		t.Errorf("the warning comes from %q", got)
	}
}
