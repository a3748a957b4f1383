package agent_test

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// On one running server, this tests a separate configuration directory, a file without a superuser, and role-specific
// settings, changed by SIGHUP and through /config.
func TestFilesAndRolesAsThePatroniFileSays(t *testing.T) {
	needsPostgres(t)
	p := member(t, "pg01")
	p.steady()
	p.edit("    superuser: {username: postgres, password: secret}\n", "", "  parameters: {",
		"  use_unix_socket: true\n  config_dir: "+p.dir+"/etc/shop\n  parameters_primary: {work_mem: 6MB}\n  parameters: {")
	p.start()
	p.leads()
	p.shows("work_mem", "6MB")
	p.shows("config_file", filepath.Join(p.dir, "etc/shop/postgresql.conf"))
	started := p.sql("select pg_postmaster_start_time()")
	p.edit("parameters_primary: {work_mem: 6MB}", "parameters_primary: {work_mem: 7MB}\n  proxy_address: 127.0.0.1:6432")
	signal(t, p.cmd.Process.Pid, syscall.SIGHUP)
	p.shows("work_mem", "7MB")
	p.patch(`{"postgresql": {"pg_hba": ["local all all trust"], "pg_hba_primary": ["local all all trust", "host all all 127.0.0.1/32 trust"]}}`)
	p.eventually("the primary's rules", func() string {
		if got := p.sql("select count(*) from pg_hba_file_rules"); got != "2" {
			return got
		}
		return ""
	})
	if again := p.sql("select pg_postmaster_start_time()"); again != started {
		t.Errorf("PostgreSQL was restarted: %s, %s", started, again)
	}
	p.edit("etc/shop", "etc/other")
	signal(t, p.cmd.Process.Pid, syscall.SIGHUP)
	p.says("postgresql.config_dir changed, which takes a restart of the agent")
	if strings.Contains(p.log.String(), "Demoting") {
		t.Error("a change of settings demoted the primary")
	}
	end(t, p, syscall.SIGINT)
}
