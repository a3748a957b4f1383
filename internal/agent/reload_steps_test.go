package agent_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// untouched are keys that TestEverySettingIsTakenUpByAReload leaves alone.
func untouched() []string {
	keys := []string{
		// TestPlannedChangesFailNoTransaction brings the section in by a reload, beside a real PgBouncer.
		"regent.pgbouncer",
		"bootstrap",                  // counts when a cluster is created
		"postgresql.bin_name.initdb", // likewise
		"ctl",                        // read by each command; by agents: TestMembersAreShownTheCertificateOfTheLastGoodReload
		"raft", "regent.raft",        // TestWitnessesVoteAndReload
		"consul", "etcd", "etcd3", // TestLogins, TestTokens
		"regent.dcs_target", "regent.move", // chaos/e2e/cli moves clusters
		"log.max_queue_size",             // TestAReaderOfStderrThatHangsHoldsNobodyUp
		"log.deduplicate_heartbeat_logs", // TestARepeatedHeartbeatIsLeftOutOnRequest
		// What pg_rewind is told: pgmgr, whose whole configuration is replaced at once.
		"postgresql.rewind", "postgresql.bin_name.pg_rewind", "postgresql.authentication.rewind",
		// They take a second cluster: TestAStandbyClusterOnAnArchive and TestLifeOfAStandbyCluster in chaos/e2e/cli.
		"standby_cluster", "postgresql.parameters_standby_leader", "postgresql.pg_hba_standby_leader", "postgresql.pg_ident_standby_leader",
		"regent.archive_keep_size",     // it takes an archive: TestAGapIsReportedUntilItIsClosed, which sets it from the start
		"regent.save_lost_rows",        // it takes a failover: TestAcknowledgedRowsAreOnThePrimaryOrSaved changes it on a running cluster
		"regent.reinit_if_wal_removed", // TestTheFileAllowsToReplaceOnlyOldData
		"regent.limit_member_slots",    // it takes a small disk: TestABrokenMemberFillsNoDisk
		"regent.declared",              // the agents' own record: TestADeclarationAppliesOnlyWhatHasChanged
		"postgresql.pg_ctl_timeout",
		"regent.verify_members",   // TestMembersAreVerifiedOnlyIfTheFileSaysSo
		"regent.members_tls_name", // the same
		"regent.bootstrap",        // only a new cluster uses it
		"regent.router",           // another process reads it: TestTheLimitCountsWaitingClientsAndSparesCancelRequests reloads a router
		"postgresql.listen",       // TestAChangedPortCountsAfterTheRestart
	}
	for name := range strings.FieldsSeq(tlsKeys) { // as those of the role for replication, which show
		keys = append(keys, "postgresql.authentication.superuser."+name)
	}
	return keys
}

// tlsKeys are how a role connects.
const tlsKeys = "sslmode sslcert sslkey sslpassword sslrootcert sslcrl sslcrldir sslnegotiation gssencmode channel_binding"

// prepare makes what later settings name.
func (w *pair) prepare() {
	w.t.Helper()
	for _, statement := range []string{
		"create role boss superuser login password 'secret'", "create role copier replication login password 'secret'", "create database shop",
	} {
		if out := w.primary.sql(statement); out != "" {
			w.t.Fatal(out)
		}
	}
	w.script("teller", `echo "$0 $*" >>`+w.dir+"/told")
}

func (w *pair) script(name, text string) string {
	w.t.Helper()
	path := filepath.Join(w.dir, name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
		w.t.Fatal(err)
	}
	return path
}

func (w *pair) told(texts ...string) string { return contains(filepath.Join(w.dir, "told"), texts...) }

// machine returns the steps for the state machine's settings, which both members have.
func (w *pair) machine() []step {
	go1 := func(want func(events.Settings) bool) func() string {
		return func() string {
			for _, p := range []*process{w.primary, w.replica} {
				if s := w.settings(p); !want(s) {
					return fmt.Sprintf("%s goes by %+v", p.file, s)
				}
			}
			return ""
		}
	}
	return []step{
		{map[string]any{"ttl": 15, "loop_wait": 2, "retry_timeout": 3, "primary_start_timeout": 100, "primary_stop_timeout": 20,
			"regent.stop_wait": 7, "member_slots_ttl": "1h"},
			go1(func(s events.Settings) bool {
				return s.TTL == 15*time.Second && s.LoopWait == 2*time.Second && s.RetryTimeout == 3*time.Second &&
					s.PrimaryStartTimeout == 100*time.Second && s.PrimaryStopTimeout == 20*time.Second && s.StopWait == 7*time.Second &&
					s.MemberSlotsTTL == time.Hour
			})},
		{map[string]any{"maximum_lag_on_failover": "3MB", "max_timelines_history": 9, "check_timeline": true,
			"ignore_slots": []any{map[string]any{"name": "theirs"}}, "failsafe_mode": true},
			go1(func(s events.Settings) bool {
				return s.MaximumLagOnFailover == 3<<20 && s.MaxTimelinesHistory == 9 && s.CheckTimeline && len(s.IgnoreSlots) == 1 && s.Failsafe
			})},
		{map[string]any{"regent.takeover_after": 8, "primary_race_backoff": 4},
			go1(func(s events.Settings) bool {
				return s.TakeoverAfter == 8*time.Second && s.RaceBackoff == 4*time.Second
			})},
		{map[string]any{"regent.takeover_in_failsafe": true}, go1(func(s events.Settings) bool { return s.TakeoverInFailsafe })},
		{map[string]any{"manage_synchronized_standby_slots": true}, go1(func(s events.Settings) bool { return s.HoldConsumers })},
		{map[string]any{"regent.stall_timeout": 40}, go1(func(s events.Settings) bool { return s.StallTimeout == 40*time.Second })},
		{map[string]any{"synchronous_cross_site": "prefer_remote", "regent.site_cascade": true},
			go1(func(s events.Settings) bool { return s.CrossSite == events.CrossSitePreferRemote && s.SiteCascade })},
		{map[string]any{"synchronous_cross_site": "any", "regent.site_cascade": nil},
			go1(func(s events.Settings) bool { return s.CrossSite == "" && !s.SiteCascade })},
		{map[string]any{"regent.takeover": "lease"}, go1(func(s events.Settings) bool { return s.TakeoverAfter == 0 })},
		{map[string]any{"synchronous_mode": true, "synchronous_mode_strict": true, "synchronous_node_count": 2,
			"maximum_lag_on_syncnode": 5000000}, func() string {
			_, body := w.replica.get("/patroni")
			s := w.settings(w.primary)
			if !strings.Contains(body, `"sync_standby": true`) || !s.SyncStrict || s.SyncCount != 2 || s.MaximumLagOnSync != 5000000 {
				return fmt.Sprintf("%+v; %s", s, body)
			}
			return ""
		}},
		{map[string]any{"synchronous_mode": nil, "synchronous_mode_strict": nil, "postgresql.use_slots": false}, func() string {
			return w.primary.has("select count(*) from pg_replication_slots", "0")
		}},
		{map[string]any{"postgresql.use_slots": true}, func() string { return w.primary.has("select count(*) from pg_replication_slots", "1") }},
		{map[string]any{"slots": map[string]any{"backup": map[string]any{"type": "physical"}}}, func() string {
			return w.primary.has("select count(*) from pg_replication_slots", "2")
		}},
		{map[string]any{"slots": nil}, func() string { return w.primary.has("select count(*) from pg_replication_slots", "1") }},
		{map[string]any{"regent.fencing": "off"}, func() string { return w.shows("/patroni", `"fencing": "off"`) }},
		{map[string]any{"regent.fencing": nil, "pause": true}, func() string {
			return w.shows("/patroni", `"pause": true`, `"fencing": "paused"`)
		}},
		{map[string]any{"pause": false}, func() string { return w.shows("/patroni", `"fencing": "armed"`) }},
	}
}

// shows looks for texts in what the primary answers.
func (w *pair) shows(path string, texts ...string) string {
	_, body := w.primary.get(path)
	for _, text := range texts {
		if !strings.Contains(body, text) {
			return path + " lacks " + text + ": " + body
		}
	}
	return ""
}

// rules is a pg_hba of that many lines which lets everybody in.
func rules(lines int) []any {
	out := []any{"local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"}
	for len(out) < lines {
		out = append(out, "local all nobody reject")
	}
	return out
}

// postgres tests the settings that can be shared or local. round makes the values unique.
func (w *pair) postgres(round int, to place) {
	w.t.Helper()
	w.play(to, w.server(round)...)
	w.change(round, to)
}

func (w *pair) server(round int) []step {
	custom := filepath.Join(w.dir, fmt.Sprintf("custom%d.conf", round))
	if err := os.WriteFile(custom, fmt.Appendf(nil, "geqo_threshold = %d\n", 20+round), 0o644); err != nil {
		w.t.Fatal(err)
	}
	number := func(first int) string { return fmt.Sprint(first + round) }
	count := "select count(*) from pg_hba_file_rules"
	ident := func(p *process, text string) string { return contains(filepath.Join(p.data, "pg_ident.conf"), text) }
	return []step{
		{map[string]any{"postgresql.parameters.vacuum_cost_limit": 200 + round}, func() string {
			return both(w.primary.has("show vacuum_cost_limit", number(200)), w.replica.has("show vacuum_cost_limit", number(200)))
		}},
		{map[string]any{"postgresql.parameters_primary": map[string]any{"vacuum_cost_limit": 300 + round},
			"postgresql.parameters_replica": map[string]any{"vacuum_cost_limit": 400 + round}}, func() string {
			return both(w.primary.has("show vacuum_cost_limit", number(300)), w.replica.has("show vacuum_cost_limit", number(400)))
		}},
		{map[string]any{"postgresql.pg_hba": rules(5 + round), "postgresql.pg_ident": []any{"all" + number(0) + " a b"}}, func() string {
			return both(w.primary.has(count, number(5)), w.replica.has(count, number(5)), ident(w.primary, "all"+number(0)),
				ident(w.replica, "all"+number(0)))
		}},
		{map[string]any{"postgresql.pg_hba_primary": rules(10 + round), "postgresql.pg_hba_replica": rules(20 + round),
			"postgresql.pg_ident_primary": []any{"first" + number(0) + " a b"}, "postgresql.pg_ident_replica": []any{"second" + number(0) + " a b"}},
			func() string {
				return both(w.primary.has(count, number(10)), w.replica.has(count, number(20)), ident(w.primary, "first"+number(0)),
					ident(w.replica, "second"+number(0)))
			}},
		{map[string]any{"postgresql.custom_conf": custom}, func() string { return w.primary.has("show geqo_threshold", number(20)) }},
		{map[string]any{"postgresql.custom_conf": nil, "postgresql.recovery_conf": map[string]any{"recovery_min_apply_delay": number(0) + "ms"}},
			func() string {
				return w.replica.has("show recovery_min_apply_delay", number(0)+"ms")
			}},
		{map[string]any{"postgresql.use_pg_rewind": true, "postgresql.remove_data_directory_on_rewind_failure": true}, func() string {
			if s := w.settings(w.replica); !s.UsePgRewind || !s.RemoveDataDir {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		}},
		{map[string]any{"postgresql.use_pg_rewind": nil, "postgresql.remove_data_directory_on_rewind_failure": nil}, func() string {
			if s := w.settings(w.replica); s.RemoveDataDir {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		}},
		{map[string]any{"postgresql.remove_data_directory_on_diverged_timelines": true}, func() string {
			if s := w.settings(w.replica); !s.RemoveDataDir {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		}},
	}
}

// change tests the scripts that run on a reload, a restart, a reinitialization and a change of the leader.
func (w *pair) change(round int, to place) {
	w.t.Helper()
	tell := func(on string) string { return filepath.Join(w.dir, fmt.Sprintf("%s.%d", on, round)) }
	for _, name := range []string{"on_start", "on_stop", "on_restart", "on_reload", "on_role_change", "before_stop", "pre_promote", "mine"} {
		if err := os.Link(filepath.Join(w.dir, "teller"), tell(name)); err != nil {
			w.t.Fatal(err)
		}
	}
	w.play(to, step{map[string]any{
		"postgresql.callbacks": map[string]any{
			"on_start": tell("on_start"), "on_stop": tell("on_stop"), "on_restart": tell("on_restart"), "on_reload": tell("on_reload"),
			"on_role_change": tell("on_role_change"),
		},
		"postgresql.before_stop": tell("before_stop"), "postgresql.pre_promote": tell("pre_promote"),
		"postgresql.create_replica_methods":       []any{"mine", "basebackup"},
		"postgresql.mine":                         map[string]any{"command": tell("mine") + " and fail"},
		"postgresql.basebackup":                   []any{map[string]any{"max-rate": fmt.Sprintf("90%dM", round)}},
		"postgresql.parameters.vacuum_cost_delay": round,
	}, func() string {
		return w.told(tell("on_reload")+" on_reload primary demo", tell("on_reload")+" on_reload replica demo")
	}})
	w.request(w.replica, "/restart")
	w.play(to, step{nil, func() string { return w.told(tell("on_restart") + " on_restart replica demo") }})
	w.request(w.replica, "/reinitialize")
	w.play(to, step{nil, func() string {
		return both(w.told(tell("on_stop")+" on_stop replica demo", tell("mine")+" and fail --", tell("on_start")+" on_start replica demo"),
			w.replica.logged(fmt.Sprintf("--max-rate=90%dM", round)))
	}})
	w.replica.streams()
	w.primary.switchover()
	w.primary, w.replica = w.replica, w.primary
	w.primary.leads()
	w.replica.streams()
	w.play(to, step{nil, func() string {
		return w.told(tell("before_stop"), tell("pre_promote"), tell("on_role_change")+" on_role_change primary demo")
	}})
}

func (w *pair) request(p *process, path string) {
	w.t.Helper()
	p.eventually(path, func() string { return p.answers(path, "", http.StatusOK) })
}

func (w *pair) logs() []step {
	q, folder := w.replica, filepath.Join(w.dir, "log")
	if err := os.Mkdir(folder, 0o755); err != nil {
		w.t.Fatal(err)
	}
	logged := func(text string) func() string { return func() string { return q.logged(text) } }
	return []step{
		{map[string]any{"log.type": "json", "log.static_fields": map[string]any{"site": "north"}}, logged(`"site":"north"`)},
		{map[string]any{"log.format": []any{map[string]any{"levelname": "severity"}, "message"}}, logged(`"severity":"INFO"`)},
		{map[string]any{"log.type": "plain", "log.static_fields": nil, "log.format": "%(asctime)s|%(levelname)s|%(message)s",
			"log.dateformat": "today"}, logged("today|DEBUG|")},
		{map[string]any{"log.level": "ERROR", "log.loggers": map[string]any{"patroni.ha": "DEBUG"}, "log.format": "%(name)s=%(levelname)s"},
			logged("patroni.ha=DEBUG")},
		{map[string]any{"log.level": "DEBUG", "log.format": nil, "log.dir": folder, "log.mode": "0640", "log.file_size": 400, "log.file_num": 2},
			func() string {
				q.get("/patroni") // which is a line
				info, err := os.Stat(filepath.Join(folder, "patroni.log.2"))
				if err != nil {
					return err.Error()
				}
				if info.Mode().Perm() != 0o640 {
					return info.Mode().String()
				}
				return ""
			}},
		{map[string]any{"log.dir": nil, "log.dateformat": nil, "log.loggers": nil, "log.mode": nil, "log.file_size": nil,
			"log.file_num": nil}, nil},
	}
}

// tags and the site are published, for load balancers and for the other members.
func (w *pair) tags() []step {
	return []step{
		{map[string]any{"site": "east"}, func() string { return w.shows("/cluster", `"site": "east"`) }},
		{map[string]any{"site": nil}, func() string {
			if _, body := w.primary.get("/cluster"); strings.Contains(body, `"site"`) {
				return "it still has a site: " + body
			}
			return ""
		}},
		{map[string]any{"tags": map[string]any{"noloadbalance": true, "clonefrom": true, "failover_priority": 7, "sync_priority": 3,
			"replicatefrom": "nobody", "site": "north"}}, func() string {
			code, _ := w.replica.get("/replica")
			if code != http.StatusServiceUnavailable {
				return fmt.Sprint("GET /replica: ", code)
			}
			return w.shows("/cluster", `"noloadbalance": true`, `"clonefrom": true`, `"failover_priority": 7`, `"sync_priority": 3`,
				`"replicatefrom": "nobody"`, `"site": "north"`)
		}},
		{map[string]any{"tags": map[string]any{"nofailover": true, "nosync": true, "nostream": true}}, func() string {
			if _, body := w.replica.get("/patroni"); strings.Contains(body, "replication_state") {
				return "it streams: " + body
			}
			return w.shows("/cluster", `"nofailover": true`, `"nosync": true`, `"nostream": true`)
		}},
		{map[string]any{"tags": nil}, func() string {
			if _, body := w.replica.get("/patroni"); !strings.Contains(body, `"replication_state": "streaming"`) {
				return "it doesn't stream: " + body
			}
			return ""
		}},
	}
}

// primarys returns the steps for settings that only a primary shows, or only a file may have.
func (w *pair) primarys() []step {
	p := w.primary
	device := filepath.Join(w.dir, "watchdog")
	if err := syscall.Mkfifo(device, 0o600); err != nil {
		w.t.Fatal(err)
	}
	kernel, err := os.OpenFile(device, os.O_RDWR|syscall.O_NONBLOCK, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = kernel.Close() })
	const sessions = "select count(*) > 0 from pg_stat_activity where usename = 'boss'"
	return []step{
		{map[string]any{"postgresql.connect_address": fmt.Sprintf("localhost:%d", p.pg), "postgresql.proxy_address": "127.0.0.1:6432"},
			func() string {
				if url := w.settings(p).ProxyURL; url != "postgres://127.0.0.1:6432/postgres" {
					return "proxy_url is " + url
				}
				return w.shows("/cluster", `"host": "localhost"`)
			}},
		{map[string]any{"postgresql.authentication.superuser": map[string]any{"username": "boss", "password": "secret"}},
			func() string { return p.has(sessions, "t") }},
		{map[string]any{"regent.backup": map[string]any{"command": "true", "max_age": "2h"}},
			func() string { return w.shows("/metrics", "regent_cluster_backup_max_age_seconds{", "} 7200\n") }},
		{map[string]any{"regent.backup": map[string]any{"command": "true", "full_on": "Sun", "verify_in": "/var/tmp", "verify_on": "daily"}},
			func() string {
				return w.shows("/metrics", "regent_cluster_verification_max_age_seconds{", "} 259200\n")
			}},
		{map[string]any{"postgresql.database": "shop"}, func() string { return p.has(sessions+" and datname = 'shop'", "t") }},
		{map[string]any{"postgresql.use_unix_socket": true}, func() string { return p.has(sessions+" and client_addr is null", "t") }},
		{map[string]any{"watchdog": map[string]any{"mode": "required", "device": device, "driver": "testing", "safety_margin": 4}},
			func() string {
				told := make([]byte, 100)
				if n, err := kernel.Read(told); !strings.Contains(string(told[:max(n, 0)]), "T11\n") { // of ttl's 15 seconds
					return fmt.Sprintf("the device was told %q, %v", told[:max(n, 0)], err)
				}
				return ""
			}},
		{map[string]any{"watchdog": nil, "regent.fencing": "off"}, func() string { return w.shows("/patroni", `"fencing": "off"`) }},
		{map[string]any{"regent.fencing": nil}, func() string { return w.shows("/patroni", `"fencing": "armed"`) }},
	}
}

// replicas returns the steps for how a replica connects to its primary, and with which binaries.
func (w *pair) replicas() []step {
	q, bin := w.replica, filepath.Join(w.dir, "bin")
	real := func(program string) string { return filepath.Join(pgtest.BinDir(w.t), program) }
	err := os.Mkdir(bin, 0o755)
	for link, program := range map[string]string{"initdb": "initdb", "pg_rewind": "pg_rewind", "our-postgres": "postgres"} {
		err = errors.Join(err, os.Symlink(real(program), filepath.Join(bin, link)))
	}
	if err != nil {
		w.t.Fatal(err)
	}
	names := map[string]any{"postgres": "our-postgres"}
	for _, program := range []string{"pg_controldata", "pg_basebackup"} {
		names[program] = "our-" + program
		w.script(filepath.Join("bin", "our-"+program), `echo "$0 $*" >>`+w.dir+"/told\nexec "+real(program)+` "$@"`)
	}
	login := map[string]any{"username": "copier", "password": "secret"}
	for name := range strings.FieldsSeq(tlsKeys) {
		login[name] = "/none/" + name
	}
	login["sslmode"], login["gssencmode"], login["channel_binding"], login["sslnegotiation"] = "disable", "disable", "disable", "postgres"
	pass, history := filepath.Join(w.dir, "pass"), filepath.Join(q.data, "pg_wal", "00000009.history")
	if err := os.WriteFile(history, []byte("1\t9/0\tnever reached\n"), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return []step{
		// Only a standby that has a newer history file, and has received nothing since its start, is asked for its timeline that way.
		{map[string]any{"postgresql.parameters.log_connections": "on", "postgresql.use_unix_socket_repl": true,
			"tags": map[string]any{"nostream": true}}, func() string {
			return both(q.has("show log_connections", "on"), q.has("show primary_conninfo", ""), q.answers("/restart", "", http.StatusOK))
		}},
		{map[string]any{"tags": nil}, func() string {
			_ = os.Remove(history) // an earlier try may have done that
			return contains(filepath.Join(q.dir, "r", "postgresql.log"), "connection received: host=[local]")
		}},
		{map[string]any{"postgresql.authentication.replication": login, "postgresql.krbsrvname": "ours", "postgresql.pgpass": pass},
			func() string {
				for _, text := range []string{"user=copier", "krbsrvname=ours", "sslmode=disable", "gssencmode=disable", "channel_binding=disable",
					"sslcert=/none/sslcert", "sslkey=/none/sslkey", "sslrootcert=/none/sslrootcert", "sslcrl=/none/sslcrl", "sslcrldir=/none/sslcrldir",
					"passfile=" + pass} {
					if got := q.sql("show primary_conninfo"); !strings.Contains(got, text) {
						return got + " lacks " + text
					}
				}
				return both(w.primary.has("select usename from pg_stat_replication", "copier"), contains(pass, "copier"))
			}},
		{map[string]any{"postgresql.bin_dir": bin, "postgresql.bin_name": names}, func() string {
			return q.answers("/reinitialize", "", http.StatusOK)
		}},
		{nil, func() string {
			pid, err := os.ReadFile(filepath.Join(q.data, "postmaster.pid"))
			if err != nil {
				return err.Error()
			}
			first, _, _ := strings.Cut(string(pid), "\n")
			return both(contains("/proc/"+first+"/cmdline", filepath.Join(bin, "our-postgres")),
				w.told(filepath.Join(bin, "our-pg_controldata"), filepath.Join(bin, "our-pg_basebackup")))
		}},
	}
}
