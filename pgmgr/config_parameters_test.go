package pgmgr

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestCommandLineInItsExactOrder(t *testing.T) {
	t.Parallel()
	cfg := Config{BinDir: "/b", DataDir: "/d", Scope: "main",
		Port: 5433, ListenAddresses: "10.0.0.1,127.0.0.1", Parameters: map[string]string{
			"max_connections": "200", "wal_level": "hot_standby", "port": "1",
			"cluster_name": "x", "hot_standby": "off", "max_worker_processes": "1",
			"track_commit_timestamp": "yes", "work_mem": "8MB",
		}}
	params, warnings := cfg.ServerParameters(150000)
	args, raised := cfg.CommandLine(params, pgdata.Control{MaxConnections: 300, MaxWALSenders: 5}, false)
	want := "/b/postgres -D /d --config-file=/d/postgresql.conf --listen_addresses=10.0.0.1,127.0.0.1 --port=5433 --cluster_name=main " +
		"--wal_level=replica --hot_standby=on --max_connections=200 --max_wal_senders=10 --max_prepared_transactions=0 " +
		"--max_locks_per_transaction=64 --track_commit_timestamp=on --max_replication_slots=10 --max_worker_processes=8 --wal_log_hints=on"
	if got := strings.Join(args, " "); got != want || len(raised) > 0 {
		t.Errorf("command line\n%s, want\n%s; raised %v", got, want, raised)
	}
	if len(warnings) != 2 {
		t.Errorf("warnings: %q", warnings)
	}
	args, raised = cfg.CommandLine(params, pgdata.Control{MaxConnections: 300, MaxWALSenders: 5}, true)
	if got := strings.Join(args, " "); !strings.Contains(got, "--max_connections=300 --max_wal_senders=10") || len(raised) != 1 {
		t.Errorf("a standby's command line: %s; raised %v", got, raised)
	}
}
