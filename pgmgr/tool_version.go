package pgmgr

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// MinVersion is the oldest server that is supported.
const MinVersion = 120000

// versionCache caches the version of the binary with this FileID.
type versionCache struct {
	mu      sync.Mutex
	id      FileID
	version int
}

// ServerVersion is the version of the installed binary in the form of server_version_num (150020 for 15.20). A running
// server may be older, until its next restart.
func (m *Manager) ServerVersion(ctx context.Context) (int, error) {
	const op = "find the server's version"
	path := m.Config().BinaryPath("postgres")
	id, err := FileIDOf(path)
	if err != nil {
		return 0, Broken(op, fmt.Errorf("no usable postgres binary: %w", err))
	}
	m.version.mu.Lock()
	defer m.version.mu.Unlock()
	if m.version.version != 0 && m.version.id == id {
		return m.version.version, nil
	}
	out, err := m.RunTool(ctx, Tool{Name: "postgres", Args: []string{"--version"}})
	if err != nil {
		if ctx.Err() != nil {
			return 0, Unavailable(op, err)
		}
		return 0, orClassed(ErrBroken, op, err)
	}
	v, err := parseVersion(out)
	if err != nil {
		return 0, Broken(op, err)
	}
	if v < MinVersion {
		return 0, Broken(op, fmt.Errorf("PostgreSQL %d is too old, 12 is needed", v/10000))
	}
	m.version.id, m.version.version = id, v
	return v, nil
}

// parseVersion reads "postgres (PostgreSQL) 15.20 (Debian …)"; betas and
// development versions count as the release's first.
func parseVersion(out string) (int, error) {
	match := regexp.MustCompile(`\) (\d+)(?:\.(\d+))?`).FindStringSubmatch(out)
	if match == nil {
		return 0, fmt.Errorf("unexpected answer to postgres --version: %q", strings.TrimSpace(out))
	}
	return Atoi(match[1])*10000 + Atoi(match[2]), nil
}

// checkDataVersion refuses a data directory of another major version.
func (m *Manager) checkDataVersion(ctx context.Context) error {
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return err
	}
	b, err := os.ReadFile(m.Config().DataPath("PG_VERSION"))
	if err != nil {
		return Broken("read PG_VERSION", err)
	}
	if data := strings.TrimSpace(string(b)); data != strconv.Itoa(version/10000) {
		return Broken("check the data directory's version",
			fmt.Errorf("the data is from PostgreSQL %s, but the installed binaries are %d: set postgresql.bin_dir to those of %s, or "+
				"name another data_dir",
				data, version/10000, data))
	}
	return nil
}

// ProgramsMajor returns the major version of the binaries.
func ProgramsMajor(ctx context.Context, c Config) (int, error) {
	c.RunDir = "/"
	version, err := Offline(c, slog.New(slog.DiscardHandler)).ServerVersion(ctx)
	return version / 10000, err
}
