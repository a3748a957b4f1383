package pgmgr

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func surveys(m *member) error {
	_, err := m.SurveyArchive(m.ctx, m.peers)
	return err
}

// linksQueued is what a survey records when it has linked files into the queue.
const linksQueued = " linked recycling=off reload"

func TestWhatAStandbyKeeps(t *testing.T) {
	play(t, "standby", surveys, []archiveRow{
		{"all that is not archived", "known=1:0-3 1.2-4=done 1.5=done 2.5-6=done h2=done 2.7=wal", "1.3-4=done+kept 2.5-6=done+kept"},
		{"only its own history", "timeline=3 forks known=1:0-3 1.3=done 3.3=done", "3.3=done+kept"},
		{"a segment that was completed since", "known=2:0-7 2.7-8=done", "2.7=done+kept"},
		{"no longer what is archived", "known=1:0-2 peer=1:0-3 1.2-3=kept", "known=1:0-3 -1.2"},
		{"but the shutdown checkpoint", "known=1:0-5 last=1.4 1.3-4=kept", "-1.3"},
		{"not what is queued", "known=1:0-3 1.3=done+link 1.4=done linked recycling=off", "1.4=done+kept"},
		{"not what wal_keep_size covers", "wal_keep_size=4 known=1:0-3 1.3-4=done 2.5-6=done", "1.3-4=done+kept"},
		{"the same at a segment's end", "wal_keep_size=4 at=7 known=1:0-3 1.3-4=done 2.5-6=done", "1.3-4=done+kept"},
		{"the oldest that have room", "room=3 known=1:0-3 1.3=done+kept 1.4=done 2.5-6=done", "1.4=done+kept 2.5=done+kept"},
		{"on PostgreSQL 12", "version=12 wal_keep_size=4 known=1:0-3 1.3-4=done 2.5-6=done", "1.3-4=done+kept"},
		{"nothing without room", "room=0 known=1:0-3 1.3=done", ""},
		{"a mark without a file is no trouble", "known=1:0-3 1.3-4=done no=pg_wal/" + archivedName("1.3"), "1.4=done+kept"},
		{"a full disk is", "known=1:0-3 1.3=done full=kept", "! keep 0000"},
		{"what it has, until it reaches the known timeline", "known=3:0-9 1.3=kept 1.4=done", ""},
		{"nothing with archive_mode=always", "archive_mode=always known=1:0-3 1.3=kept 1.4=done", "-1.3"},
		{"nor a range that can't grow", "archive_mode=always patroni known=1:0-3", "-known"},
		{"nothing with archive_mode=off", "archive_mode=off known=1:0-3 led=1 1.3=kept 1.4=done", "-1.3 -known -led"},
		{"no spool is made for that", "archive_mode=off no=spool", ""},
		{"nor before the first observation", "archive_mode= no=spool", ""},
		{"but one for an archive", "no=spool", "cluster=own"},
	})
}

func TestAStandbyKeepsWALAgainOnceItHasRoom(t *testing.T) {
	m := newMember(t, "standby room=1 known=1:0-3 1.3-4=done")
	m.expect(surveys, "1.3=done+kept")
	m.set("peer=1:0-4")
	m.expect(surveys, "known=1:0-4 1.3=done 1.4=done+kept")
}

func TestWhatAMemberLearnsFromOthers(t *testing.T) {
	play(t, "standby", surveys, []archiveRow{
		{"a first range", "peer=2:3-7", "known=2:3-7"},
		{"a later one that touches its own", "known=1:1-3 peer=2:3-7", "known=2:1-7"},
		{"an earlier one that does", "known=2:3-7 peer=1:1-3", "known=2:1-7"},
		{"not an earlier one with a gap", "known=2:4-7 peer=1:1-3", ""},
		{"a later one with a gap", "known=1:1-2 peer=2:4-7", "known=2:4-7"},
		{"unless its queue may close the gap", "known=1:1-2 peer=2:4-7 1.2=queue recycling=off", ""},
		{"the same without a range", "peer=2:0-7 2.7=queue recycling=off", ""},
		{"or it has written this timeline", "known=1:1-2 peer=2:4-7 led=2", ""},
		{"of an ancestor, up to the fork", "known=1:0-2 peer=1:0-9", "known=1:0-5"},
		{"an empty one, if it begins after the fork", "peer=1:7-9", "known=1:5-5"},
		{"nothing of another history", "known=1:0-2 peer=3:0-9 1.4=queue recycling=off", ""},
		{"files that others have archived", "known=2:3-7 peer=2:3-6 1.2-3=queue 1.5=queue 2.5=link 2.6=queue h2=queue h3=queue 1.4p=queue",
			"-1.3 -2.5 h2=wal recycling=off reload"},
		{"a history file only with its timeline", "known=1:0-3 peer=1:0-3 h2=queue recycling=off", ""},
		{"not that of a timeline that was given up", "timeline=3 h3=wal/ known=3:0-3 peer=3:0-3 h2=queue recycling=off", ""},
		{"a failed removal is reported", "known=2:0-7 peer=2:0-7 1.4=queue 1.3=kept recycling=off failing=unlink", "! input/output"},
		{"an ancestor's history file", "timeline=4 h4=wal known=4:0-3 peer=4:0-3 h3=queue", "-h3"},
		{"no file of a standby cluster", "remote known=2:0-7 peer=2:0-7 1.4=queue recycling=off untracked", ""},
		{"what the new primary has skipped", "known=1:0-2 peer=2:6-7 1.1=done 1.2=kept 1.3=done 1.5=done 2.6=done h2=done",
			"known=2:6-7 1.2=queue 1.3=done+queue recycling=off reload"},
		{"not with archive_mode=always", "archive_mode=always known=1:0-2 peer=2:6-7 1.3=done", "known=2:6-7"},
		{"nor in a standby cluster", "remote untracked known=1:0-2 peer=2:6-7 1.3=done", "known=2:6-7"},
		{"nor without a range of its own", "peer=2:6-7 1.3=done", "known=2:6-7"},
		{"nothing before that is safe", "known=1:0-2 peer=2:6-7 1.2=done canceled", "! canceled"},
		{"nothing before that is queued", "known=1:0-2 peer=2:6-7 1.2=kept damaged=status", "! list WAL"},
		{"nothing with an unreadable queue", "known=1:0-2 peer=2:0-7 1.2=kept damaged=link", "linked recycling=off reload ! list WAL"},
	})
}

func TestWhatAFormerPrimaryQueuesAndPublishes(t *testing.T) {
	play(t, "standby known=1:0-2", surveys, []archiveRow{
		{"its backlog, once it streams", "sound 2.6=ready room=0", "2.6=done+link" + linksQueued},
		{"not before", "2.6=ready", ""},
		{"not beside its own archiver", "archive_mode=always sound 2.6=ready", ""},
		{"nor what can be neither saved nor archived", "sound 2.6=ready+refused system=wal_recycle=on full=queue 1.1=kept",
			"calls=2.6 reload ! nor archived"},
		{"what is before the fork", "led=1 room=0 1.4-5=ready", "1.4=done+link" + linksQueued},
		{"a history file of an ancestor", "timeline=3 h3=wal led=2 h2=ready", "h2=done+link" + linksQueued},
		{"not in a standby cluster", "remote untracked led=1 1.4=ready", ""},
		{"its range, up to the fork", "led=1 saved 1.3=wal", "known=1:0-5"},
		{"and up to its queue", "led=1 saved 1.3=queue recycling=off", "known=1:0-3"},
		{"and up to its links", "led=1 saved linked 1.3=link recycling=off", "known=1:0-3"},
		{"on the timeline that it wrote", "timeline=3 h3=wal at=9 led=2 saved", "known=2:0-8"},
		{"nothing goes before that is queued", "led=1 1.4=ready blocked=1.4 1.1=kept", "1.4=ready+link" + linksQueued + " ! rename"},
		{"or while the gap is unknown", "led=1 saved damaged=gap 1.1=kept", "! gap.json"},
		{"nor with an unreadable queue", "remote led=1 saved damaged=link", "linked recycling=off reload ! list WAL"},
		{"no range without a beginning", "known=0:0-0 led=1 saved", ""},
		{"not before the backlog is saved", "led=1", ""},
		{"nor while it is on its timeline", "led=2 saved", ""},
		{"nor while a history file is queued", "led=1 saved h2=queue recycling=off", ""},
		{"nor after its links were deleted", "led=1 saved linked", "-led -saved -linked"},
		{"its shutdown checkpoint", "sound last=2.7 2.7=kept", "2.7=queue -last lastQueued=2.7 recycling=off reload"},
		{"the same after an interruption", "sound last=2.7 2.7=queue recycling=off", "-last lastQueued=2.7"},
		{"also if a fork comes after it", "sound last=2.7 2.7=kept h3=wal", "2.7=queue -last lastQueued=2.7 recycling=off reload"},
		{"or at its end", "sound last=2.8 end=80 2.8=kept h3=wal", "2.8=queue -last lastQueued=2.8 recycling=off reload"},
		{"or from another timeline", "sound last=2.7 2.7=kept h3=wal/", "2.7=queue -last lastQueued=2.7 recycling=off reload"},
		{"not before the backlog", "sound last=2.7 2.7=kept 2.6=ready blocked=2.6", "2.6=ready+link" + linksQueued + " ! rename"},
		{"not if a fork is before it", "sound last=2.8 2.8=kept h3=wal", "-last"},
		{"it stays if it can't be queued", "sound last=2.7 2.7=kept full=queue", "! rename"},
	})
}

func TestWhatAPrimaryQueuesAndPublishes(t *testing.T) {
	play(t, "primary", surveys, []archiveRow{
		{"it begins where it is", "", "known=2:7-7 led=2"},
		{"or at its first waiting segment", "1.4=ready 2.5-6=ready", "known=2:5-5 led=2"},
		{"or before its history file", "h2=ready", "known=1:5-5 led=2"},
		{"a new cluster", "timeline=1 1.3=ready h1=ready", "known=1:3-3 led=1"},
		{"what its archiver has done", "known=2:0-5 led=2 2.5=done 2.6=ready", "known=2:0-6"},
		{"and what a checkpoint has removed", "known=2:0-5 led=2 2.7=wal", "known=2:0-7"},
		{"not a segment without a mark", "known=2:0-5 led=2 saved 2.5=wal", "-saved"},
		{"nothing before its history file", "known=1:0-5 led=2 h2=ready 2.5=done", ""},
		{"what its predecessor has archived", "known=1:0-3 peer=1:0-5 led=2 1.3-4=queue", "known=2:0-7 -1.3-4"},
		{"but no range after a gap", "known=2:0-5 peer=2:6-7 led=2 2.5=ready", ""},
		{"the WAL of its predecessor", "known=1:0-3 untracked last=1.2 lastQueued=1.1 1.2-3=kept 1.4=wal 2.5=ready",
			"known=2:0-3 led=2 -untracked -last -lastQueued -1.2 1.3=queue 1.4=done+queue"},
		{"not what is queued already", "known=1:0-4 1.4=link", "known=2:0-4 led=2" + linksQueued},
		{"not its own", "known=1:0-3 led=1 1.3=done 1.4=ready", "known=2:0-4 led=2"},
		{"the history files between", "timeline=4 h4=wal at=11 known=1:0-5 h3=wal 2.5-7=kept 3.8-10=kept",
			"led=4 h2=done+queue h3=done+queue 2.5-7=queue 3.8-10=queue"},
		{"only those that it has and the archive lacks", "timeline=4 h4=wal at=11 known=2:0-8 3.8-10=kept", "known=4:0-8 led=4 3.8-10=queue"},
		{"a gap for what it lacks", "known=1:0-1 1.2=kept 1.4=kept", "known=2:4-4 led=2 gap=1-4 1.2=queue 1.4=queue"},
		{"joined with an earlier gap", "known=1:2-4 gap=1-2", "known=2:5-7 led=2 gap=1-5"},
		{"or with a later one", "known=1:2-4 gap=6-7", "known=2:5-7 led=2 gap=4-5"},
		{"its range begins after the gap", "known=1:0-4 h2=ready", "known=1:5-5 led=2 gap=4-5"},
		{"no empty history file", "timeline=3 h3=wal at=8 known=1:0-5 2.5-7=kept h2=wal_", "known=3:0-5 led=3 2.5-7=queue"},
		{"nothing after one that fails", "timeline=3 h3=wal at=8 known=1:0-5 2.5=kept h2=ready blocked=h2", "h2=ready+queue ! former primary"},
		{"nor before the queue is on disk", "known=1:0-3 1.3-4=kept recycling=on failing=fsync", "1.3=queue ! former primary"},
		{"nothing during a stop", "known=1:0-4 1.4=done canceled", "! former primary"},
		{"its archiver gets what has no room", "known=1:0-4 1.4=done full=queue", "known=2:0-4 led=2 1.4=ready"},
		{"unless the archive has it", "known=1:0-4 restores 1.4=ready+archive full=queue", "known=2:0-7 led=2 1.4=done+archive"},
		{"nothing is dropped before it is queued", "known=1:0-3 1.3=ready 1.4=kept blocked=1.3", "1.3=ready+queue ! former primary"},
		{"all that it has, after Patroni", "untracked 1.3=kept 1.4=done", "known=2:3-3 led=2 -untracked 1.3=queue 1.4=done+queue"},
		{"within its limits", "untracked room=1 wal_keep_size=1 1.2-4=done", "known=2:3-3 led=2 -untracked 1.3-4=done+queue"},
		{"also on PostgreSQL 12", "version=12 untracked room=1 1.2-4=done", "known=2:3-3 led=2 -untracked 1.3-4=done+queue"},
		{"not beyond a segment before the gap", "known=2:0-3 led=2 gap=4-5 1.3=ready", ""},
		{"a range that skips a lost segment", "known=2:0-3 led=2 gap=4-5", "known=2:5-7"},
		{"nothing with an unreadable gap", "known=2:0-3 led=2 damaged=gap", "! gap.json"},
		{"or an unreadable queue", "known=2:0-3 1.3=kept damaged=link", "linked recycling=off reload ! list WAL"},
		{"or unreadable marks", "known=2:0-3 1.3=kept damaged=status", "! list WAL"},
		{"or an unknown history", "known=2:0-3 1.3=kept timeline=9", "! timeline 9"},
		{"with archive_mode=always, its own range goes on", "archive_mode=always known=2:0-5 led=2", "known=2:0-7"},
		{"but no other's", "archive_mode=always known=1:0-3 1.3=kept", "known=2:7-7 led=2 -1.3"},
		{"and no file leaves its queue", "archive_mode=always known=2:0-7 led=2 peer=2:0-7 1.3=queue", ""},
		{"a file that stays queued is reported", "known=2:0-7 led=2 peer=2:0-7 1.3=queue 1.2=kept recycling=on failing=unlink", "! input/output"},
		{"from the first segment on", "untracked 1.0-4=kept", "known=2:0-0 led=2 -untracked 1.0-4=queue"},
		{"with the history files since", "untracked timeline=3 h3=wal at=8 2.5-7=kept", "known=1:5-5 led=3 -untracked h2=done+queue 2.5-7=queue"},
		{"it recycles WAL again", "known=2:0-7 led=2 linked recycling=off 1.1=link no=pg_wal/unarchived/" + archivedName("1.1"),
			"-linked -recycling reload"},
	})
}

func TestAGapEndsOnlyWithEvidence(t *testing.T) {
	play(t, "standby gap=2-4", surveys, []archiveRow{
		{"it stays", "known=2:4-7", ""},
		{"a range covers it", "known=1:2-4", "-gap"},
		{"only its end", "known=1:3-4", ""},
		{"only its beginning", "known=1:2-3", ""},
		{"the archive has it", "restores 1.2-4=archive", "-gap"},
		{"its first segment", "restores 1.2=archive", "gap=3-4"},
		{"a command that delivers nothing", "restores=;rm${IFS}%p 1.2-3=archive", ""},
		{"its last segment", "restores 1.3=archive", ""},
	})
}

func TestWhatAStandbyOfAnUntrackedPrimaryKeeps(t *testing.T) {
	play(t, "standby patroni untracked", surveys, []archiveRow{
		{"all that it has", "1.4=done 2.5-6=done", "1.4=done+kept 2.5-6=done+kept"},
		{"the newest that have room", "room=2 1.4=done+kept 2.5-6=done", "1.4=done 2.5-6=done+kept"},
		{"beyond wal_keep_segments", "version=12 wal_keep_size=2 room=2 1.3-4=done 2.5-6=done", "1.4=done+kept 2.5=done+kept"},
		{"a range that can't grow ends", "room=2 known=1:0-4", "-known"},
		{"one within its room stays", "room=2 known=1:0-5", ""},
		{"it asks the archive", "restores 2.5=kept+archive 2.6=kept", "known=2:5-6"},
		{"at the path that the command tests", "tests 2.5-6=kept+archive 2.7=wal+archive", "known=2:5-7"},
		{"a copy must be equal", "tests known=2:0-5 2.5=kept+archive*", ""},
		{"or whole, if this member lacks it", "tests known=2:0-5 2.5=archive", ""},
		{"and then it counts", "tests known=2:0-5 2.5=archive whole=2.5", "known=2:0-6"},
		{"a failed command has no copy", "restores=;false known=2:0-5 2.5=kept+archive", ""},
		{"the remote's archive, if it has none", "remote restores known=2:0-5 2.5=kept+archive", "known=2:0-6"},
		{"no range begins without an answer", "tests room=1 1.0=wal+archive", ""},
		{"a timeline does not go back", "tests known=2:0-4 1.4=kept+archive", "known=2:0-5"},
		{"a history file that it lacks is not its task",
			"tests timeline=3 h3=wal at=6 known=1:0-5 2.5=kept+archive no=pg_wal/" + archivedName("h2"),
			"known=2:0-6"},
		{"and not queued", "tests known=2:0-5 2.5=queue+archive recycling=off", ""},
		{"a timeline needs its history file", "tests known=1:0-4 1.4=kept+archive 2.5=kept+archive", "known=1:0-5"},
		{"then it counts", "tests known=1:0-5 h2=archive 2.5=kept+archive", "known=2:0-6"},
		{"a range may begin again", "tests room=2 known=1:0-2 2.5=kept+archive", "known=2:5-6"},
		{"also just before the kept WAL", "tests room=2 known=1:0-2 1.4=done+archive 2.5=kept", "known=1:4-5"},
		{"not in the current segment", "tests 2.7=wal+archive", ""},
	})
	play(t, "standby", surveys, []archiveRow{
		{"it remembers that", "patroni", "untracked"},
		{"in a standby cluster the leader asks", "remote tests 2.6=kept+archive", "untracked"},
	})
}

func TestASurveyNeedsTheServerThatWasObserved(t *testing.T) {
	for name, change := range map[string]func(*member){
		"it is not ready":     func(m *member) { m.peers.Ready = false },
		"it was not observed": func(m *member) { m.archive.seen.Store(nil) },
		"it was restarted":    func(m *member) { m.archive.seen.Load().pid++ },
		"it has stopped":      func(m *member) { m.archive.seen.Load().pid = 0; m.disturb("no=postmaster.pid") },
		"it was promoted":     func(m *member) { m.disturb("no=standby.signal") },
		"its data is hidden": func(m *member) {
			server := exec.Command("sleep", "1000")
			server.Dir = m.dir
			m.must(server.Start())
			m.t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() }) // it is killed
			m.write(m.dir+"/postmaster.pid", fmt.Sprint(server.Process.Pid))
			m.identify(events.DataDir{}, server.Process.Pid)
		},
		"its backlog is queued": func(m *member) { m.archive.mu.Lock() },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMember(t, "standby known=1:0-3 1.2=kept")
			change(m)
			m.expect(surveys, "")
		})
	}
}

func TestTheSpoolOfAnotherClusterIsKeptIfItHoldsWAL(t *testing.T) {
	play(t, "standby cluster=6001 known=1:0-3 led=1", surveys, []archiveRow{
		{"it does", "1.3=queue", "cluster=own -known -led 1.3=aside"},
		{"it does not", "1.3=kept", "cluster=own -known -led -1.3"},
		{"it can't be read", "1.3=kept damaged=queue", "! list WAL"},
		{"it can't be renamed", "1.3=queue 1.2=aside", "! rename"},
		{"it can't be removed", "1.3=kept failing=unlink", "! input/output"},
		{"a damaged record counts for nothing", "1.3=kept mistyped=ledger", "cluster=own -known"},
		{"nothing says whose it is", "1.3=queue damaged=ledger recycling=off", "cluster=own"},
	})
}

func TestWhatASurveyReports(t *testing.T) {
	lost := archivedName("2.9")
	for given, want := range map[string]string{
		"primary known=2:0-5 led=2 2.5=ready 1.1=queue h2=link+ready failure moved": "2 queued, 3 waiting, own to 5, earlier, trusted",
		"primary known=2:0-7 led=2 failure gap=9-10":                                "own to 7, " + lost + " to " + lost + ", trusted",
		"primary known=2:0-5 led=2 2.5=ready":                                       "1 waiting, own to 5",
		"primary known=2:0-5 led=2 2.5=ready moved":                                 "1 waiting, own to 5, trusted",
		"primary known=2:0-5 led=2 2.5=ready moved stuck=2.5":                       "1 waiting, own to 5, stuck",
		"primary known=2:0-5 led=2 2.5=ready moved stuck=2.5 unready":               "1 waiting, own to 5",
		"primary known=2:0-5 led=2 h2=ready moved":                                  "1 waiting, own to 5",
		"standby archive_mode=off 2.5=ready":                                        "own to 0, trusted",
		"standby remote last=2.7":                                                   "own to 0, last 2, trusted",
		"standby remote lastQueued=2.7 2.7=queue":                                   "1 queued, 1 waiting, own to 0, last 2, trusted",
		"standby remote lastQueued=2.7":                                             "own to 0, trusted",
		"standby last=2.7 2.5=ready":                                                "1 waiting, own to 0, trusted",
	} {
		t.Run(given, func(t *testing.T) {
			m := newMember(t, given)
			queued, err := m.SurveyArchive(t.Context(), m.peers)
			r := m.ArchiveReport()
			var parts []string
			for _, part := range []string{
				fmt.Sprint(queued, " queued"), fmt.Sprint(r.Waiting, " waiting"), fmt.Sprint(whose(r.Of), " to ", int(r.Known.To/segmentSize)),
				r.Failing, r.Gap,
				fmt.Sprint("last ", uint32(r.Last)), map[bool]string{true: "trusted"}[m.archive.trusted.Load()],
			} {
				if part != "" && !strings.HasPrefix(part, "0 ") && part != "last 0" {
					parts = append(parts, part)
				}
			}
			if got := strings.Join(parts, ", "); err != nil || got != want || (r.Since > 0) != (r.Waiting > 0) {
				t.Errorf("%s, since %d, %v; want %s", got, r.Since, err, want)
			}
		})
	}
}

func TestWhatIsMarkedForAPromotion(t *testing.T) {
	promotes := func(m *member) error {
		before, _ := ReadyFiles(m.cfg)
		marked := m.keepThroughPromotion()
		if after, _ := ReadyFiles(m.cfg); len(after) != len(before)+len(marked) {
			return errors.New("it names other files")
		}
		return nil
	}
	play(t, "standby 1.2-4=done 2.5-7=done", promotes, []archiveRow{
		{"what is not archived", "known=1:0-3", "1.3-4=ready 2.5-7=ready"},
		{"and has no other copy", "known=1:0-1 1.3=kept 1.4=queue", "1.2=ready 2.5-7=ready"},
		{"and is another's", "known=1:0-3 led=1", "2.5-7=ready"},
		{"and is beyond wal_keep_size", "known=1:0-3 wal_keep_size=4", "1.3-4=ready 2.5=ready"},
		{"all that it has, after Patroni", "untracked", "1.2-4=ready 2.5-7=ready"},
		{"within its limits", "untracked room=1", "2.5-7=ready"},
		{"on PostgreSQL 12", "version=12 known=1:0-3 wal_keep_size=4", "1.3-4=ready 2.5=ready"},
		{"only its own history", "timeline=3 forks known=1:0-2 at=4 3.3=done", "1.2=ready 3.3=ready"},
		{"nothing without a range", "", ""},
		{"nor with archive_mode=always", "known=1:0-3 archive_mode=always", ""},
		{"nor with unreadable marks", "known=1:0-3 damaged=status", ""},
		{"nor without the history", "known=2:0-3 no=pg_wal/00000002.history", ""},
	})
}
