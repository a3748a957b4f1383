package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"
)

// A server can answer the agent's kept session and yet be of no use to anybody: a volume hangs, or no new session
// comes about. The probes here find that out. They need no table, and write no WAL.

// Volume is a file system that the server writes to.
type Volume struct {
	// Dir is one of the server's directories on it.
	Dir string
	// HoldsWAL: a growing WAL position proves that it works.
	HoldsWAL bool
	device   uint64
}

// Volumes are those of the WAL, the data directory and the tablespaces, each once. The call blocks if one hangs for reads.
func (m *Manager) Volumes() (volumes []Volume) {
	dataDir := m.config().DataDir
	seen := map[uint64]bool{0: true}
	for i, dir := range volumesOf(dataDir) {
		if device := deviceOf(dir); !seen[device] {
			seen[device] = true
			volumes = append(volumes, Volume{Dir: dir, HoldsWAL: i == 0, device: device})
		}
	}
	return volumes
}

// CompletedWrites changes whenever the volume's device completes a write, whoever asked for it. It never blocks. It is
// empty where the kernel doesn't count them.
func (v Volume) CompletedWrites() string { return completedWrites(v.device) }

// Probe writes one page to the volume and flushes it. On a volume that hangs it doesn't return, and can't be
// cancelled. The file has no name, so no backup sees it and nothing stays behind.
func (v Volume) Probe() error {
	f, err := os.OpenFile(v.Dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EISDIR) {
		// NFS has no such files. pg_basebackup and pg_rewind pass over names that begin like this.
		path := filepath.Join(v.Dir, "pgsql_tmp.regent_probe")
		if f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
			defer func() { _ = os.Remove(path) }() // else by the next probe
		}
	}
	if err != nil {
		return fmt.Errorf("probe %s: %w", v.Dir, err)
	}
	_, err = f.Write(make([]byte, leastWork))
	if err = errors.Join(err, unix.Fdatasync(int(f.Fd())), f.Close()); err != nil {
		return fmt.Errorf("probe %s: %w", v.Dir, err)
	}
	return nil
}

// Admission is what came of an attempt to open a new session. The zero value: nothing is wrong with the server. It has
// let the agent in, or refused it for a cause that concerns the agent alone.
type Admission struct {
	// Fault is why the server takes no new session, for a cause of its own.
	Fault string
	// Closed: the fault is that it is starting or shutting down.
	Closed bool
	// Full: max_connections is used up for ordinary roles.
	Full bool
}

const fullSQL = `SELECT pg_catalog.count(*) - 1 >= pg_catalog.current_setting('max_connections')::pg_catalog.int4
  - pg_catalog.current_setting('superuser_reserved_connections')::pg_catalog.int4
  - COALESCE(pg_catalog.current_setting('reserved_connections', true), '0')::pg_catalog.int4
  FROM pg_catalog.pg_stat_activity WHERE backend_type = 'client backend'`

// ProbeSession opens a new session. Only ctx limits the wait: a busy server may take long, and still work.
func (m *Manager) ProbeSession(ctx context.Context) Admission {
	cfg, err := m.config().local(appMonitor).config()
	if err != nil {
		return Admission{}
	}
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err == nil {
		defer hangUp(conn)
		r, err := row(ctx, conn, fullSQL)
		return Admission{Full: err == nil && r[0] == "t"}
	}
	var answer *pgconn.PgError
	switch {
	case ctx.Err() != nil:
		return Admission{Fault: "a login gets no answer"}
	case !errors.As(err, &answer):
		if words := refusalBeforeFork(ctx, cfg); words != "" {
			return Admission{Fault: words}
		}
		return Admission{}
	case answer.Code == codeTooManyConnections:
		return Admission{Full: true}
	case answer.Code == codeCannotConnectNow:
		return Admission{Fault: answer.Message, Closed: true}
	}
	switch answer.Code[:min(2, len(answer.Code))] {
	case "53", "58", "XX": // insufficient resources, system error, internal error
		return Admission{Fault: answer.Message}
	default:
		return Admission{}
	}
}

// refusalBeforeFork is what a postmaster says that can't start a backend; empty if it can. It says that in an old form
// of the protocol, which pgconn doesn't read.
func refusalBeforeFork(ctx context.Context, cfg *pgconn.Config) string {
	network, address := pgconn.NetworkAddress(cfg.Host, cfg.Port)
	conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Second)) // a backend says nothing until it is asked
	said, _ := io.ReadAll(io.LimitReader(conn, 512))
	if words, isError := strings.CutPrefix(string(said), "E"); isError {
		return strings.TrimRight(words, "\x00\n")
	}
	return ""
}
