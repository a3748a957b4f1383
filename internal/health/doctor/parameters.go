package doctor

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/health"
)

func (e *exam) parameters() string {
	all := e.answering()
	for _, m := range all {
		for _, line := range m.server.Refused {
			// An extension's invalid parameter is reported as rejected, and doesn't prevent a start.
			if !e.rejects(m, line) {
				e.report(health.FaultOf(m.Name, health.WouldNotStart), Critical, "PostgreSQL on %s would not start again: %s", m.Name, line).
					then("correct it where it was set: regent edit-config, the member's file, or ALTER SYSTEM")
			}
		}
		e.durability(m)
		if e.StoreErr == nil { // the remaining checks need the dynamic configuration
			e.replication(m)
		}
		for _, primary := range all {
			if primary.Name == e.view.Leader.Name {
				e.alike(m, primary)
			}
		}
	}
	if pg := e.postgres; e.isMember() && e.StoreErr == nil && !pg.UsePgRewind && !pg.RemoveDataDirectoryOnDiverged {
		e.say(Warning, "a former primary may neither be rewound nor reinitialized: after a failover it waits for an operator").
			then("regent edit-config -s postgresql.use_pg_rewind=true")
	}
	if e.isMember() && e.postgres.UsePgRewind {
		if links := linksIn(e.postgres.DataDir); len(links) > 0 {
			e.say(Warning, "links in the data directory prevent a rewind, and `regent reinit` loses them: %s", strings.Join(links, ", ")).
				then("on every member, replace each by what it points to, or name that in a setting such as hba_file or postgresql.custom_conf")
		}
	}
	return "they are consistent with each other and with the cluster"
}

// linksIn lists the links at which pg_rewind fails, because the source shows it a file or directory in their place.
func linksIn(dataDir string) (links []string) {
	_ = fs.WalkDir(os.DirFS(dataDir), ".", func(name string, entry fs.DirEntry, err error) error { // the permissions check reports errors
		switch {
		case err != nil:
		case slices.Contains([]string{"pg_wal", "pg_tblspc"}, name), filepath.Dir(name) == "base" && entry.IsDir():
			if entry.IsDir() {
				return fs.SkipDir
			}
		case entry.Type() == fs.ModeSymlink:
			links = append(links, name)
		}
		return nil
	})
	return links
}

// rejects reports whether a line is about a parameter that the member reports as rejected.
func (e *exam) rejects(m *member, line string) bool {
	return slices.ContainsFunc(e.reports, func(r health.Report) bool {
		return r.Member == m.Name && slices.ContainsFunc(r.Rejected, func(bad health.Rejection) bool {
			return strings.Contains(strings.ToLower(line), " "+bad.Name+": ")
		})
	})
}

// restartAdvice recommends the restart command only if it is safe on every member that it would restart.
func (e *exam) restartAdvice(all []*member) string {
	var libraries, where []string
	for _, m := range all {
		if !m.PendingRestart {
			continue
		}
		if len(m.server.Refused) > 0 || slices.ContainsFunc(e.reports, func(r health.Report) bool {
			return r.Member == m.Name && r.WouldNotStart()
		}) {
			return fmt.Sprintf("do not restart %s yet: PostgreSQL would not start again there; correct that first", m.Name)
		}
		if added := m.addedLibraries(); len(added) > 0 {
			libraries, where = append(libraries, added...), append(where, string(m.Name))
		}
	}
	if len(libraries) > 0 {
		slices.Sort(libraries)
		return fmt.Sprintf("restart only when %s is installed on %s: "+
			"PostgreSQL does not start without a library that shared_preload_libraries names",
			strings.Join(slices.Compact(libraries), ", "), strings.Join(where, ", "))
	}
	return fmt.Sprintf("regent restart %s --pending", e.Config.Scope)
}

// addedLibraries are those that the next start has to load, and the running server hasn't.
func (m *member) addedLibraries() (added []string) {
	const name = "shared_preload_libraries"
	var pending map[string]struct {
		New string `json:"new_value"`
	}
	_ = json.Unmarshal(m.PendingReason, &pending) // an older Patroni gives no reason
	list := func(value string) []string {
		return strings.FieldsFunc(value, func(r rune) bool { return strings.ContainsRune(`, "`, r) })
	}
	return slices.DeleteFunc(list(pending[name].New), func(l string) bool { return slices.Contains(list(m.server.Settings[name]), l) })
}

func (e *exam) durability(m *member) {
	set := m.server.Settings
	if set["fsync"] == "off" {
		e.say(Critical, "fsync is off on %s: a power cut corrupts its data", m.Name).
			then("run ALTER SYSTEM RESET fsync there, or regent edit-config -p fsync=on")
	}
	if e.postgres.UsePgRewind && set["full_page_writes"] == "off" {
		e.say(Warning, "use_pg_rewind is on, but full_page_writes is off on %s: no member can be rewound from it", m.Name).
			then("regent edit-config -p full_page_writes=on")
	}
	if e.postgres.UsePgRewind && set["wal_log_hints"] == "off" && set["data_checksums"] == "off" {
		e.say(Warning, "use_pg_rewind is on, but %s has neither wal_log_hints nor checksums: it can't be rewound", m.Name).
			then("regent edit-config -p wal_log_hints=on, and restart it")
	}
}

func (e *exam) replication(m *member) {
	s, others := m.server, int64(len(e.view.Members)-1)
	if e.shared.SynchronousMode != "off" && !s.commitsWait() {
		var fault health.Fault
		if slices.ContainsFunc(e.reports, func(r health.Report) bool { return r.LocalCommit }) { // the primary has it too
			fault = health.FaultOf("", health.NotSynchronous)
		}
		e.report(fault, Critical, "synchronous_mode is on, but synchronous_commit is %s on %s: its commits wait for no standby",
			s.Settings["synchronous_commit"], m.Name).
			then("regent edit-config -p synchronous_commit=on")
	}
	if have := s.Number("max_wal_senders"); have < others+2 {
		e.report(health.FaultOf(m.Name, health.WALSendersExhausted), Warning,
			"max_wal_senders is %d on %s: the other members need %d, and a copy 2 more", have, m.Name, others).
			then("regent edit-config -p max_wal_senders=%d, and restart", others+8)
	}
	if have, need := s.Number("max_replication_slots"), max(others, int64(len(s.Slots))); e.shared.UseSlots && have <= need {
		e.report(health.FaultOf(m.Name, health.SlotsExhausted), Warning,
			"max_replication_slots is %d on %s, and %d are needed now: none is left for a copy or a new member", have, m.Name, need).
			then("regent edit-config -p max_replication_slots=%d, and restart", need+8)
	}
	if !e.shared.UseSlots && m.server.Standby && s.Settings["restore_command"] == "" {
		e.say(Note, "use_slots is off, and %s has no restore_command: if it falls further behind than wal_keep_size, it must be reinitialized",
			m.Name).
			then("regent edit-config -s postgresql.use_slots=true")
	}
	if delay := time.Duration(s.Number("recovery_min_apply_delay")) * time.Millisecond; delay > 0 && s.Standby && !m.Tags.NoFailover {
		e.say(Warning, "%s replays %s late on purpose, and may be promoted", m.Name, delay).then("give it the tag nofailover")
	}
}

func (r serverReport) commitsWait() bool {
	return r.Settings["synchronous_commit"] != "off" && r.Settings["synchronous_commit"] != "local"
}

// alike reports the parameters that would change for applications if that member took over.
func (e *exam) alike(m, leader *member) {
	for _, name := range []string{"wal_level", "shared_preload_libraries", "max_connections", "max_prepared_transactions", "ssl"} {
		mine, theirs := m.server.Settings[name], leader.server.Settings[name]
		if strings.ReplaceAll(mine, " ", "") != strings.ReplaceAll(theirs, " ", "") && !m.Tags.NoFailover {
			e.say(Warning, "%s is %q on %s and %q on the leader: a failover changes it", name, mine, m.Name, theirs).
				then("`regent config explain %s` on each says where it is set", name)
		}
	}
}

// socket checks both the configuration and the running server, because either may be the one that is wrong.
func (e *exam) socket() string {
	const name = "unix_socket_directories"
	for dir := range strings.SplitSeq(e.postgres.Parameters[name]+","+e.own().Settings[name], ",") {
		if dir = strings.Trim(dir, ` "`); dir == "" || strings.HasPrefix(dir, "@") {
			continue
		}
		if rel, err := filepath.Rel(resolved(e.postgres.DataDir), resolved(e.inData(dir))); err == nil && filepath.IsLocal(rel) {
			e.say(Warning,
				"PostgreSQL's socket is inside the data directory (%s): "+
					"copies and pg_rewind take its lock file to other members, and other users can't reach it", dir).
				then("set %s to /var/run/postgresql, and restart", name)
		}
	}
	return "none is inside the data directory"
}

// inData is a path as PostgreSQL reads it.
func (f *facts) inData(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(f.postgres.DataDir, path)
}

// resolved is the absolute path without links, as far as it exists.
func resolved(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if above := filepath.Dir(path); above != path {
		return filepath.Join(resolved(above), filepath.Base(path))
	}
	return path
}
