package pgfacts

import (
	"debug/elf"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var tools = []string{
	"postgres", "initdb", "pg_ctl", "pg_controldata", "pg_basebackup", "pg_rewind", "pg_waldump", "pg_upgrade", "pg_dumpall",
	"vacuumdb", "pg_checksums", "pg_amcheck",
}

const namesSQL = `SELECT 'parameter', lower(name) FROM pg_settings
UNION SELECT 'reloadable', lower(name) FROM pg_settings WHERE context NOT IN ('postmaster', 'internal')
UNION SELECT 'relation', relname FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace
UNION SELECT 'function', proname FROM pg_proc
UNION SELECT 'column', attname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE relnamespace = 'pg_catalog'::regnamespace`

// version is a running server of one major version, and what its binaries know.
type version struct {
	conn    *pgconn.PgConn
	names   map[fact]bool
	strings string // the constant data of all its tools
}

func startVersion(t *testing.T, major int) version {
	t.Helper()
	bin, data, socket := pgtest.BinDirOf(t, major), pgtest.EmptyDataDir(t), pgtest.SocketDir(t)
	run := func(tool string, args ...string) string {
		cmd := exec.Command(filepath.Join(bin, tool), args...)
		cmd.Dir = socket
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", tool, err, out)
		}
		return string(out)
	}
	run("initdb", "-D", data, "-U", "postgres", "--no-sync", "--locale=C")
	run("pg_ctl", "start", "-D", data, "-l", "log", "-o", "-F -h '' -p 5432 -k "+socket)
	t.Cleanup(func() { run("pg_ctl", "stop", "-D", data) })
	conn, err := pgconn.Connect(t.Context(), fmt.Sprintf("host=%s port=5432 user=postgres dbname=postgres", socket))
	testcluster.Must(t, err)
	t.Cleanup(func() { _ = conn.Conn().Close() })

	v := version{conn: conn, names: map[fact]bool{}}
	results, err := conn.Exec(t.Context(), namesSQL).ReadAll()
	testcluster.Must(t, err)
	for _, row := range results[0].Rows {
		v.names[fact{string(row[0]), string(row[1])}] = true
	}
	for _, tool := range tools {
		binary, err := elf.Open(filepath.Join(bin, tool))
		if os.IsNotExist(err) { // then this version lacks its options
			continue
		}
		testcluster.Must(t, err)
		constants, err := binary.Section(".rodata").Data()
		testcluster.Must(t, err)
		testcluster.Must(t, binary.Close())
		v.strings += string(constants)
		for _, name := range option.FindAllString(run(tool, "--help"), -1) {
			v.names[fact{"option", tool + " " + name}] = true
		}
	}
	return v
}

func (v version) knows(t *testing.T, f fact) bool {
	switch f.kind {
	case "query":
		_, err := v.conn.Prepare(t.Context(), "", f.name, nil)
		return err == nil
	case "event": // only PostgreSQL 17 and later have a catalog of wait events
		return strings.Contains(v.strings, "\x00"+f.name+"\x00")
	case "message":
		return strings.Contains(v.strings, f.name)
	default:
		return v.names[f]
	}
}
