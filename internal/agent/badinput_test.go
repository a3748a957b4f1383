package agent_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// These are a new user's typical mistakes. Each ends the agent before it has changed anything, with a message that says
// what to change. docs/reference/messages.md lists them.
func TestBadInputIsRefusedWithWhatToDo(t *testing.T) {
	needsPostgres(t)
	listening := func(t *testing.T, port int) {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
	}
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		spoil func(t *testing.T, p *process)
		want  []string
	}{
		"no binaries": {func(_ *testing.T, p *process) {
			p.edit("bin_dir: "+pgtest.BinDir(p.t), "bin_dir: /nowhere")
		}, []string{"postgresql.bin_dir /nowhere can't be read", "name the directory with postgres in it"}},
		"some binaries": {func(t *testing.T, p *process) {
			must(t, os.Mkdir(filepath.Join(p.dir, "some"), 0o755))
			must(t, os.WriteFile(filepath.Join(p.dir, "some", "postgres"), []byte("#!/bin/sh\n"), 0o755))
			p.edit("bin_dir: "+pgtest.BinDir(p.t), "bin_dir: "+filepath.Join(p.dir, "some"))
		}, []string{"lacks initdb, pg_ctl", "install PostgreSQL's server package"}},
		"no file":    {func(_ *testing.T, p *process) { p.file += ".not" }, []string{"doesn't exist"}},
		"empty file": {func(_ *testing.T, p *process) { p.write("") }, []string{"the configuration is empty"}},
		"unreadable file": {func(t *testing.T, p *process) { must(t, os.Chmod(p.file, 0)) },
			[]string{"permission denied", "give the file to the agent's user"}},
		"half a file": {func(t *testing.T, p *process) {
			b, err := os.ReadFile(p.file)
			must(t, err)
			p.write(string(b[:strings.Index(string(b), "authentication")]))
		}, []string{"postgresql.authentication.replication.username is not defined", "give username and password"}},
		"a file that ends in a list": {func(t *testing.T, p *process) {
			b, err := os.ReadFile(p.file)
			must(t, err)
			p.write(string(b[:strings.Index(string(b), "locale: C]")]))
		}, []string{"not readable as YAML", "check the indentation"}},
		"data directory out of reach": {func(_ *testing.T, p *process) {
			p.edit("data_dir: "+p.data, "data_dir: "+filepath.Join(locked(p), "data"))
		},
			[]string{"permission denied", "postgresql.data_dir"}},
		"data directory that can't be made": {func(t *testing.T, p *process) {
			dir := filepath.Join(p.dir, "ro")
			must(t, os.Mkdir(dir, 0o500))
			p.edit("data_dir: "+p.data, "data_dir: "+filepath.Join(dir, "data"))
		}, []string{"can't be made or filled", "make it for the agent's user"}},
		"run directory that can't be made": {func(_ *testing.T, p *process) { p.edit("run_dir: "+p.dir+"/r,", "run_dir: "+locked(p)+"/r,") },
			[]string{"make regent.run_dir", "name a directory that this user may write"}},
		"raft directory that can't be made": {func(_ *testing.T, p *process) {
			p.edit("data_dir: "+p.dir+"/raft", "data_dir: "+locked(p)+"/raft")
		},
			[]string{"raft.data_dir", "may not write in", "name another directory"}},
		"PostgreSQL's port is taken": {func(t *testing.T, p *process) { listening(t, p.pg) },
			[]string{"postgresql.listen", "another program listens on", "change postgresql.listen"}},
		"REST port is taken": {func(t *testing.T, p *process) { listening(t, p.rest) },
			[]string{"another program listens on", "change restapi.listen"}},
		"raft port is taken": {func(t *testing.T, p *process) { listening(t, p.raft) },
			[]string{"another program listens on", "change raft.self_addr"}},
		"a name that doesn't resolve": {func(_ *testing.T, p *process) {
			p.edit(fmt.Sprintf("listen: 127.0.0.1:%d", p.pg), fmt.Sprintf("listen: no-such-host.invalid:%d", p.pg))
		}, []string{"postgresql.listen", "no such host"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := member(t, "pg01")
			c.spoil(t, p)
			p.refused(c.want...)
			p.eventually("no process is left", func() string {
				if left := pgtest.ProcessesIn(p.dir); len(left) > 0 {
					return fmt.Sprint(left)
				}
				return ""
			})
			for _, dir := range []string{"raft", "journal"} {
				if _, err := os.Stat(filepath.Join(p.dir, dir)); err == nil && !strings.Contains(name, "raft") {
					t.Errorf("the refused agent has made %s", dir)
				}
			}
		})
	}
}

// locked makes a directory that its owner can't even enter.
func locked(p *process) string {
	p.t.Helper()
	dir := filepath.Join(p.dir, "locked")
	if err := os.Mkdir(dir, 0); err != nil {
		p.t.Fatal(err)
	}
	return dir
}

// The agent waits for its peers, and says which name doesn't resolve.
func TestUnresolvablePeersAreNamedAtStart(t *testing.T) {
	testset.OnlyAll(t)
	needsPostgres(t)
	p := member(t, "pg01")
	p.edit(", password: secret}\nbootstrap", ", partner_addrs: [\"no-such-host.invalid:1\"], password: secret}\nbootstrap",
		fmt.Sprintf("connect_address: 127.0.0.1:%d\n  data_dir", p.pg), fmt.Sprintf("connect_address: no-such-host.invalid:%d\n  data_dir", p.pg))
	p.start()
	p.says("raft.partner_addrs names a host that doesn't resolve here: no-such-host.invalid")
	p.says("postgresql.connect_address")
	p.says("waiting for the DCS")
	end(t, p, syscall.SIGTERM)
}

// A problem that would prevent a start is no reason to leave a running primary unmanaged until its lease ends.
func TestAgentManagesARunningServerWhateverIsWrong(t *testing.T) {
	needsPostgres(t)
	p := member(t, "pg01")
	p.steady()
	p.start()
	p.leads()
	started := p.sql("select pg_postmaster_start_time()")
	signal(t, p.cmd.Process.Pid, syscall.SIGKILL)
	<-p.ended
	p.edit("bin_dir: "+pgtest.BinDir(t), "bin_dir: /nowhere")
	p.start()
	p.says("postgresql.bin_dir /nowhere can't be read")
	p.leads()
	if again := p.sql("select pg_postmaster_start_time()"); again != started {
		t.Errorf("PostgreSQL was restarted: %s, then %s", started, again)
	}
	p.edit("bin_dir: /nowhere", "bin_dir: "+pgtest.BinDir(t))
	signal(t, p.cmd.Process.Pid, syscall.SIGHUP)
	end(t, p, syscall.SIGTERM)
}

// Until the restart, the agent connects to the old port, and publishes that one.
func TestAChangedPortCountsAfterTheRestart(t *testing.T) {
	testset.OnlyAll(t)
	needsPostgres(t)
	p := member(t, "pg01")
	p.start()
	p.leads()
	old, next := p.pg, pgtest.FreePort(t)
	says := func(what, path, want string) {
		t.Helper()
		p.eventually(what, func() string {
			if _, body := p.get(path); !strings.Contains(body, want) {
				return body
			}
			return ""
		})
	}
	p.edit(fmt.Sprintf("127.0.0.1:%d\n", old), fmt.Sprintf("127.0.0.1:%d\n", next))
	signal(t, p.cmd.Process.Pid, syscall.SIGHUP)
	says("GET /patroni", "/patroni",
		fmt.Sprintf(`"pending_restart": true, "pending_restart_reason": {"port": {"old_value": "%d", "new_value": "%d"}}`, old, next))
	says("GET /cluster", "/cluster", `"pending_restart_reason": {"port": `)
	p.leads()
	says("GET /cluster", "/cluster", fmt.Sprintf(`"port": %d`, old))
	if got := p.sql("select 1"); got != "1" {
		t.Errorf("the old port: %s", got)
	}
	// Another agent, which never knew the old port, finds the server too.
	if out, err := p.upgrade(); err != nil {
		t.Fatalf("regent upgrade: %v: %s", err, out)
	}
	p.leads()
	says("GET /cluster", "/cluster", fmt.Sprintf(`"port": %d`, old))

	resp, err := http.Post(p.url("/restart"), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("POST /restart: %s", resp.Status)
	}
	says("GET /cluster", "/cluster", fmt.Sprintf(`"port": %d`, next))
	p.pg = next
	if got := p.sql("select 1"); got != "1" {
		t.Errorf("the new port: %s", got)
	}
	p.leads()
	end(t, p, syscall.SIGTERM)
}

// The agent ends with PostgreSQL's own message. It leaves neither a partial data directory nor its bootstrap claim
// behind, so the next start can create the cluster once there is space.
func TestAFullDiskDuringBootstrap(t *testing.T) {
	testset.OnlyAll(t)
	needsPostgres(t)
	disk, _ := pgtest.SmallDisk(t) // smaller than a new cluster with segments of 16 MB
	data := filepath.Join(disk, "data")
	p := member(t, "pg01")
	p.edit("data_dir: "+p.data, "data_dir: "+data)
	p.refused("No space left on device")
	if left, err := os.ReadDir(data); len(left) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left in the data directory: %v, %v", left, err)
	}
	p.eventually("no process is left", func() string { // the keeper ends after the agent
		if left := append(pgtest.ProcessesIn(p.dir), pgtest.ProcessesIn(disk)...); len(left) > 0 {
			return fmt.Sprint(left)
		}
		return ""
	})
	p.edit("data_dir: "+data, "data_dir: "+p.data)
	p.start()
	p.leads()
	end(t, p, syscall.SIGTERM)
}

// The log is written asynchronously, and the check must flush it before it exits.
func TestCheckPrintsAllItsWarnings(t *testing.T) {
	testset.OnlyAll(t)
	needsPostgres(t)
	p := member(t, "pg01")
	p.edit("scope: demo\n", "scope: demo\nno_such_key: 1\n", "  data_dir: "+p.data, "  callbacks: {on_start: /not/there}\n  data_dir: "+p.data)
	for run := range 50 {
		out, err := command(pgtest.Binary(t, "regent"), "agent", "--check", p.file)
		if err != nil || !strings.Contains(out, "no_such_key") || !strings.Contains(out, "postgresql.callbacks.on_start") {
			t.Fatalf("run %d: %v\n%s", run, err, out)
		}
	}
}
