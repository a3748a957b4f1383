package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// serverReport is what one PostgreSQL says of itself.
type serverReport struct {
	health.Server
	// Refused are the lines of its files with which it would not start.
	Refused []string
	// Unwaited lists the subscriptions whose commits don't wait for a synchronous standby.
	Unwaited []string
}

// serverQuery works from PostgreSQL 12 on, which lacks wal_status.
const serverQuery = `SELECT json_build_object(
 'standby', pg_is_in_recovery(),
 'settings', (SELECT json_object_agg(name, setting) FROM pg_settings WHERE name <> 'primary_conninfo'),
 'refused', ARRAY(SELECT format('pg_hba.conf:%s: invalid rule; see pg_hba_file_rules', line_number) FROM pg_hba_file_rules WHERE error IS NOT NULL AND type IS NULL
   UNION ALL SELECT format('%s:%s: %s', sourcefile, sourceline, concat_ws(': ', name, error)) FROM pg_file_settings f WHERE error IS NOT NULL
   AND NOT EXISTS (SELECT FROM pg_settings s WHERE lower(s.name) = lower(f.name) AND s.context = 'postmaster') AND sourcefile IS NOT NULL),
 'slots', (SELECT json_agg(json_build_object('name', slot_name, 'active', active, 'lost', to_jsonb(s)->>'wal_status' = 'lost',
   'kept', (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn)::int8,
   'age', greatest(age(s.xmin), age(catalog_xmin))) ORDER BY slot_name) FROM pg_replication_slots s),
 'unwaited', ARRAY(SELECT subname FROM pg_subscription WHERE lower(subsynccommit) IN ('off', 'local', 'false', 'no', '0') ORDER BY 1),
 'failing', (SELECT last_failed_wal FROM pg_stat_archiver WHERE last_failed_time > COALESCE(last_archived_time, '-infinity')),
 'waiting', count(*), 'oldest', extract(epoch FROM now() - min(modification))::int8)
FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'`

func (f *facts) askServer(ctx context.Context, m *member) (r serverReport, err error) {
	err = f.query(ctx, m, serverQuery, &r)
	return r, err
}

// query runs SQL that returns JSON on a member, as the superuser.
func (f *facts) query(ctx context.Context, m *member, sql string, into any) error {
	var at *events.Upstream
	switch published, ok := m.Upstream(); {
	case m.local:
	case f.postgres.Superuser.Username == "":
		return errors.New("the file names no superuser")
	case !ok:
		return errors.New("it publishes no address")
	default:
		at = &published
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, err := pgmgr.Inspect(ctx, f.postgres.ForInspection(), at, sql)
	if err == nil {
		err = json.Unmarshal([]byte(text), into)
	}
	return err
}

// answering returns the members whose PostgreSQL answered. It adds a note for each of the others, so that they don't
// appear to have been checked.
func (e *exam) answering() (out []*member) {
	for _, m := range e.members {
		if m.serverErr == nil {
			out = append(out, m)
		} else {
			e.say(Note, "not checked on %s, whose PostgreSQL could not be asked", m.Name).then("see the check members")
		}
	}
	if len(e.members) == 0 {
		e.say(Note, "not checked: no member is known").then("see the checks store and members")
	}
	return out
}

func (e *exam) slots() string {
	for _, m := range e.answering() {
		e.consumersAhead(m)
		e.slotSync(m)
		e.subscriptions(m)
		for _, s := range m.server.Slots {
			known := health.SlotFacts{ServerSlot: s, Member: m.Name, Release: e.release(m.Name, s.Name)}
			known.OfMember = slices.ContainsFunc(e.view.Members, func(x events.Member) bool { return events.SlotName(x.Name) == s.Name })
			if m.local {
				known.Disks = e.host.disks
			}
			if d, found := m.server.DiagnoseSlot(known); found {
				e.add(d)
			}
		}
	}
	return "no slot is lost, or retains much WAL"
}

// release says how to get rid of a slot. Just dropping a slot that the agent manages is not enough, because the agent
// would re-create it.
func (e *exam) release(on events.NodeName, slot string) string {
	var permanent map[string]json.RawMessage
	_ = json.Unmarshal(e.shared.Slots, &permanent) // an unreadable value names no slot
	switch {
	case permanent[slot] != nil:
		return "start its reader, or drop it: regent edit-config -s slots." + slot + "=null"
	case slices.Contains(e.view.Status.RetainSlots, slot):
		return "bring that member back, or take it out: regent remove --member NAME"
	}
	return "start its reader, or drop it: regent query -m " + string(on) + ` -c "SELECT pg_catalog.pg_drop_replication_slot('` + slot + `')"`
}

func (e *exam) archiving() string {
	if e.change.Held() {
		return "WAL is archived only after --open, so that a revert leaves no trace in the archive"
	}
	for _, m := range e.members {
		server := &m.server.Server
		if m.serverErr != nil {
			server = nil
		}
		if d, found := health.DiagnoseBacklog(m.Member, server, e.now); found {
			e.add(d)
		}
	}
	all := e.answering()
	wanted := slices.ContainsFunc(all, func(m *member) bool { return m.server.Settings["archive_mode"] != "off" })
	for _, m := range all {
		set := m.server.Settings
		switch command := set["archive_command"]; {
		case !wanted:
			e.say(Note, "WAL is not archived: point-in-time recovery is impossible").then("set up backups (docs/backup.md)")
		case set["archive_mode"] == "off":
			e.say(Warning, "archive_mode is off on %s and not on others: the archive gets a gap while it leads", m.Name).
				then("regent edit-config -p archive_mode=on, and restart %s", m.Name)
		case command+set["archive_library"] == "":
			e.say(Warning, "archive_mode is on and archive_command is empty on %s: while it leads, WAL piles up", m.Name).
				then("set archive_command, or archive_mode to off")
		case pgconf.KeepsNothing(command):
			e.say(Note, "archive_command keeps nothing on %s", m.Name).then("set up backups (docs/backup.md)")
		}
	}
	if slices.ContainsFunc(e.problems, func(p health.Problem) bool { return p.Code == health.ArchiveUnusable }) {
		e.say(Note, "archiving is on, but a member can't run its archive_command").then("see the finding archive-unusable")
	}
	return "archiving is on, and keeps up"
}
