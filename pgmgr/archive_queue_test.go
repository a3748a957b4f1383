package pgmgr

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func archives(m *member) error {
	before, _ := QueuedFiles(m.cfg)
	count, err := m.ArchiveQueued(m.ctx, system)
	if after, _ := QueuedFiles(m.cfg); err == nil && count != len(before)-len(after) {
		return errors.New("the count is wrong")
	}
	return err
}

func TestAFileLeavesTheQueueOnlyOnceItIsArchived(t *testing.T) {
	play(t, "", archives, []archiveRow{
		{"history files go first", "1.3=queue 1.4=done+link h3=queue h2=link 1.2=link+queue failure",
			"calls=h2,h3,1.2,1.3,1.4 1.2-3=archive 1.4=done+archive h2=done+archive h3=archive -failure"},
		{"a refused file holds up no other", "1.3=queue+refused 1.4=queue", "calls=1.3,1.4 1.4=archive failure ! archive 0000"},
		{"three do", "1.1-3=queue+refused 1.4=queue", "calls=1.1,1.2,1.3 failure ! " + archivedName("1.1")},
		{"and one in a standby cluster", "remote 1.3=queue+refused 1.4=queue", "calls=1.3 failure ! archive 0000"},
		{"nothing beside files that may have diverged", "1.3=queue 2.6=ready", "! has been compared"},
		{"those alone are no trouble", "2.6=ready", ""},
		{"nothing of another cluster", "cluster=6001 1.3=queue", "failure ! not known to be of"},
		{"nothing of an unknown one", "damaged=ledger 1.3=queue", "failure ! state.json"},
		{"nothing of a part of the queue", "damaged=link 1.3=queue", "! list WAL"},
		{"nothing during a hold", "held 1.3=queue", "failure ! during a hold"},
		{"nothing during a rewind", "marker=rewind 1.3=queue", "! waits for an operation"},
		{"the same in pg_wal", "marker=rewind 1.3=done+link", "! waits for an operation"},
		{"also beside data that may be another's", "marker=clone file=regent.removed 1.3=queue", "calls=1.3 1.3=archive"},
		{"without a command", "archive_command= 1.3=queue", "failure ! is empty"},
		{"with an unknown command", "unknown=archive_command 1.3=queue", "failure ! read archive_command"},
		{"with an unknown library", "unknown=archive_library 1.3=queue", "failure ! read archive_library"},
		{"before PostgreSQL 15 there is none", "unknown=archive_library no=PG_VERSION 1.3=queue", "calls=1.3 1.3=archive"},
		{"ALTER SYSTEM's command counts", "system=archive_command=false 1.3=queue", "failure ! exit status 1"},
		{"a library needs a primary", "archive_library=x 1.3=queue", "failure ! only a running primary"},
		{"unless the archive has the file", "archive_library=x restores 1.3=queue+archive", "1.3=archive"},
		{"a refused duplicate", "tests 1.3=queue+archive", "calls=1.3 1.3=archive"},
		{"not before it is on disk", "tests 1.3=wal+link+archive failing=fsync", "calls=1.3 1.3=done+link+archive failure ! exit status 1"},
		{"no command runs beside a mark as done", "1.3=done+link failing=unlink", "failure ! input/output"},
		{"a loss stays queued until it is recorded", "1.3=link* failing=fsync", "failure ! input/output"},
		{"a file without a header is not overwritten", "1.3=queue_", "calls=1.3 1.3=archive*"},
		{"half of a copy is completed", "tests 1.3=queue+archive/", "calls=1.3 1.3=archive"},
		{"another file of that name", "tests trusted 1.3=queue+archive*", "calls=1.3 failure ! exit status 1"},
		{"another history of that number", "tests h3=queue+archive*", "calls=h3 failure ! exit status 1"},
		{"any partial segment will do", "tests 1.3p=queue+archive*", "calls=1.3p 1.3p=archive*"},
		{"a copy that restore_command finds", "restores trusted 1.3=queue+archive+refused", "calls=1.3 1.3=archive"},
		{"not another file that it finds", "restores trusted 1.3=queue+archive*+refused", "calls=1.3 failure ! exit status 1"},
		{"nor one after which it fails", "restores=;false trusted 1.3=queue+archive+refused", "calls=1.3 failure ! exit status 1"},
		{"nor one in the remote's archive", "remote restores trusted 1.3=queue+archive+refused", "calls=1.3 failure ! exit status 1"},
		{"nor one beside a command that is killed", "restores trusted system=archive_command='kill${IFS}$$' 1.3=queue+archive",
			"failure ! signal"},
		{"nor one beside a command that has not run", "restores trusted 1.3=wal*+queue+archive", "failure ! has received"},
		{"the spool shares no file with pg_wal", "2.6=queue+refused", "calls=2.6 2.6=done+queue failure ! exit status 1"},
		{"a stop ends the wait for the archiver", "primary canceled 1.3=done+link", "failure ! has not archived it"},
		{"which gets no file during a rewind", "primary marker=rewind archiver=works 1.3=queue", "! waits for an operation"},
		{"a stop ends the round", "canceled 1.3-4=done+link", "failure ! canceled"},
		{"a history file is never too new", "standby streaming h3=queue", "calls=h3 h3=archive"},
		{"none that it can't find", "trusted 1.3=queue+archive+refused", "calls=1.3 failure ! set a restore_command"},
		{"an overwritten segment is a gap", "1.3-4=link*", "-1.3-4 gap=3-5 failure ! overwrote it"},
		{"that joins an earlier one", "1.3=link* gap=5-6", "-1.3 gap=3-6 failure ! overwrote it"},
		{"or stays, if that can't be recorded", "1.3=link* damaged=gap", "failure ! gap.json"},
		{"an equal file in pg_wal serves", "1.3=wal+queue", "calls=1.3 1.3=done+archive"},
		{"another one does not", "1.3=wal*+queue", "failure ! has received"},
		{"a segment before the last checkpoint is removed again", "2.5=queue", "calls=2.5 2.5=archive"},
		{"a later one stays for recovery", "2.6=queue", "calls=2.6 2.6=done+archive"},
		{"unless it is being streamed", "standby streaming 2.5-6=queue", "calls=2.5 2.5=archive failure ! has received"},
		{"a standby without a stream gets it", "standby 2.6=queue", "calls=2.6 2.6=done+archive"},
		{"and a stopped one", "streaming 2.6=link", "calls=2.6 2.6=done+archive"},
		{"not without the control file", "damaged=control 2.6=queue", "failure ! control data"},
		{"a primary's archiver takes it", "primary archiver=works 2.6=queue", "2.6=archive"},
		{"also with a library", "primary archive_library=x archiver=works 1.3=done+link", "1.3=done+archive"},
		{"and a standby's, if it has one", "standby archive_mode=always archiver=works 1.3=queue", "1.3=archive"},
		{"with archive_mode=off it has none", "primary archive_mode=off 1.3=queue", "calls=1.3 1.3=archive"},
		{"a mark that vanishes proves nothing", "primary archiver=loses 1.3=queue", "failure ! has not archived it"},
		{"it gets no duplicate", "primary tests 1.3=queue+archive 2.6=ready", "1.3=archive"},
		{"the agent steps in when it fails", "primary answers=1.3 1.3=queue", "calls=1.3 1.3=archive"},
	})
}

func TestEveryQueuedFileGetsItsTurn(t *testing.T) {
	m := newMember(t, "1.1-3=queue+refused 1.4=queue")
	m.expect(archives, "calls=1.1,1.2,1.3 failure ! exit status")
	m.expect(archives, "calls=1.1,1.2,1.3,1.4,1.1,1.2,1.3 1.4=archive ! exit status")
	resume := m.pauseArchiving()
	m.expect(archives, "! waits for an operation")
	resume()
	m.must(os.RemoveAll(m.places()["refused"]))
	m.expect(archives, "calls=1.1,1.2,1.3,1.4,1.1,1.2,1.3,1.1,1.2,1.3 1.1-3=archive -failure")
}

func TestAReservedNumberDoesNotReplaceARealHistoryFile(t *testing.T) {
	m := newMember(t, "restores h3=archive")
	m.write(SpoolPath(m.cfg, SpoolQueue, archivedName("h3")), reservedMark+"1\t0/1\treserved\n")
	m.expect(archives, "h3=archive")
}

func TestWhatAStoppingAgentArchives(t *testing.T) {
	finishes := func(led bool) func(*member) error {
		return func(m *member) error {
			err := m.FinishArchiving(m.ctx, led)
			if m.archive.finishing.Load() {
				return errors.New("it is still finishing")
			}
			return err
		}
	}
	play(t, "", finishes(true), []archiveRow{
		{"the queue and the backlog", "shutdown 1.3=queue 2.5-6=ready", "calls=1.3,2.5,2.6 1.3=archive 2.5-6=done+archive"},
		{"nothing after a crash", "1.3=queue 2.6=ready", ""},
		{"but a queue alone", "1.3=queue", "calls=1.3 1.3=archive"},
		{"nothing beside a server", "primary shutdown 1.3=queue", ""},
		{"not another cluster's queue", "shutdown cluster=6001 1.3=queue 2.6=ready", "calls=2.6 2.6=done+archive"},
		{"up to the first failure", "shutdown 2.5=ready+refused 2.6=ready", "calls=2.5 ! exit status"},
		{"also in the queue", "shutdown 1.3=queue+refused 2.6=ready", "calls=1.3 ! exit status"},
		{"nothing of half-rewound data", "shutdown marker=rewind 2.6=ready", "! waits for an operation"},
		{"a copy does not count", "shutdown trusted restores 2.6=ready+archive+refused", "calls=2.6 ! exit status"},
		{"a mark that can't be changed", "shutdown 2.6=ready blocked=2.6", "calls=2.6 2.6=ready+archive ! rename"},
		{"nothing without the control file", "damaged=control 1.3=queue", "! control data"},
		{"which an empty queue doesn't need", "damaged=control", ""},
		{"nothing of a part of the queue", "damaged=link 1.3=queue", "! list WAL"},
	})
	play(t, "shutdown", finishes(false), []archiveRow{{"nothing if another member has led since", "1.3=queue 2.6=ready", ""}})
}

func TestTheBacklogIsSavedBeforeAFormerPrimaryFollows(t *testing.T) {
	const saved = " saved linked recycling=off"
	play(t, "known=2:0-5", func(m *member) error { return m.SaveBacklog(m.ctx) }, []archiveRow{
		{"as links", "led=2 2.5=done 2.6=ready 2.7=wal", "2.6=done+link" + saved},
		{"with a segment that has lost its mark", "led=2 1.5=wal 2.4-5=wal 2.6=ready 2.7=wal", "2.5-6=done+link" + saved},
		{"also if no other waits", "led=2 2.6-7=wal", "2.6=done+link" + saved},
		{"only once", "led=2 saved 2.5=wal 2.6=ready 2.7=wal", "2.6=done+link linked recycling=off"},
		{"an empty backlog is recorded", "led=2", "saved"},
		{"a standby has none", "damaged=control 2.6-7=wal", ""},
		{"a copy has only its marked files", "led=2 file=backup_label 2.5=wal 2.6=ready 2.7=wal", "2.6=done+link -led linked recycling=off"},
		{"data on another timeline too", "led=1 1.5=wal 2.7=wal", "-led"},
		{"but what was saved still counts", "led=1 saved 2.6=ready", "2.6=done+link linked recycling=off"},
		{"a running server is reloaded", "standby 2.6=ready", "2.6=done+link" + linksQueued},
		{"as copies, if WAL is recycled", "system=wal_recycle=on 2.5-6=ready", "2.5-6=done+queue recycling=off"},
		{"ALTER SYSTEM may turn that off", "system=wal_recycle=off 2.6=ready", "2.6=done+link linked recycling=off"},
		{"or if recycling can't be stopped", "blocked=conf 2.6=ready", "2.6=done+queue"},
		{"also beside a server", "standby blocked=conf 2.6=ready", "2.6=done+queue"},
		{"or without room for links", "full=link 2.6=ready", "2.6=done+queue recycling=off"},
		{"without any room it is archived", "blocked=conf full=queue 2.5-6=ready", "calls=2.5,2.6 2.5-6=done+archive"},
		{"also without a spool", "full=spool 2.6=ready", "calls=2.6 2.6=done+archive"},
		{"or the operation does not start", "blocked=conf full=queue 2.6=ready+refused", "calls=2.6 failure ! would be lost"},
		{"nor with a mark that can't be changed", "2.5-6=ready blocked=2.5", "2.5-6=ready+link recycling=off failure ! would be lost"},
		{"nor before the links are on disk", "recycling=off 2.6=ready failing=fsync", "2.6=ready+link failure ! would be lost"},
		{"or the copies", "blocked=conf 2.6=ready+refused failing=fsync", "calls=2.6 failure ! would be lost"},
		{"or have their names", "blocked=conf 2.6=ready+refused failing=rename", "calls=2.6 failure ! would be lost"},
		{"nor with unreadable marks", "damaged=status", "failure ! would be lost"},
		{"nor with another cluster's spool in the way", "cluster=6001 1.3=queue 1.2=aside 2.6=ready", "failure ! would be lost"},
		{"an unreadable queue stops nothing", "led=2 damaged=link", "-led"},
		{"an unreadable record is replaced", "damaged=ledger", "cluster=own"},
		{"not without an archive", "archive_mode=off led=2 2.6=ready", "-led"},
		{"nor beside an archiver", "archive_mode=always led=2 saved 2.6=ready", ""},
		{"but if the mode is unknown", "unknown=archive_mode 2.6=ready", "2.6=done+link linked recycling=off"},
		{"not what pg_rewind has copied", "marker=rewind led=2 2.6=ready", "-led"},
		{"but after a recovery", "marker=recovery 2.6=ready", "2.6=done+link linked recycling=off"},
		{"and of files that may be another's", "marker=clone file=regent.removed 2.6=ready", "2.6=done+link linked recycling=off"},
		{"whose they are is recorded first", "cluster= 2.6=ready blocked=2.6",
			"cluster=own 2.6=ready+link recycling=off failure ! would be lost"},
		{"a stop is no proof that nothing waits", "canceled led=2", "failure ! would be lost"},
		{"nor is a failed read", "canceled 2.6=ready", "failure ! would be lost"},
		{"a saved backlog needs no control file", "canceled led=2 saved", ""},
		{"nor does a standby", "canceled", ""},
		{"not of data that can't start", "damaged=control led=2 2.6=ready", "-led"},
	})
}

func TestOnlyTheSurvivingPartOfABacklogIsSaved(t *testing.T) {
	before := func(remote bool) func(*member) error {
		return func(m *member) error {
			return m.SaveBacklogFor(m.ctx, &events.Upstream{Name: "b", Host: m.dir, Port: 5432, Remote: remote})
		}
	}
	const linked = " linked recycling=off"
	play(t, "known=1:0-4", before(false), []archiveRow{
		{"up to the fork", "answers led=2 1.4-5=ready 2.7-8=ready h2=ready", "1.4=done+link 2.7=done+link h2=done+link saved" + linked},
		{"also with archive_mode=always", "answers archive_mode=always 2.7=ready", "2.7=done+link" + linked},
		{"not a timeline that was given up", "answers upstream=2 timeline=3 led=3 h3=ready 3.8=ready 2.6=ready 1.4=ready",
			"1.4=done+link -led -known" + linked},
		{"nor one of the same number", "answers upstream=2 led=2 h2=ready 2.6=ready", "-led -known"},
		{"nor one with another beginning", "answers led=2 h2=ready* 2.6=ready", "-led -known"},
		{"nor one whose beginning is unknown", "answers led=2 no=pg_wal/00000002.history 2.6=ready", "-led -known"},
		{"a history file that only holds a number", "answers upstream=4 skips h2=ready", "h2=done+link" + linked},
		{"not another cluster's", "answers upstream=4 skips upstream-system=6001 h2=ready", ""},
		{"but no WAL of that timeline", "answers upstream=4 skips led=2 2.6=ready", "-led -known"},
		{"nothing that can't be compared", "answers led=2 2.5=done 2.6=ready blocked-wal=2.5", "failure ! would be lost"},
		{"nothing if the kept WAL can't be removed", "answers damaged=kept 2.6=ready", "failure ! would be lost"},
		{"a segment's header alone will do", "answers damaged=control 1.4=ready", "1.4=done+link" + linked},
		{"nothing for another cluster", "answers upstream-system=6001 led=2 h2=ready 1.4=ready", "-led -known"},
		{"what it has kept as a standby goes", "last=2.7 2.7=kept", "-last -2.7"},
		{"a member without a record has nothing", "cluster= 2.7=kept", ""},
		{"the queue stays", "answers led=2 2.8=queue", "saved"},
		{"the upstream must answer", "2.6=ready", "failure ! would be lost"},
		{"unless nothing waits", "led=2", "-led"},
		{"a segment's header stands for the control file", "answers damaged=control h2=ready 1.4=ready", "1.4=done+link h2=done+link" + linked},
		{"without one there is no WAL", "damaged=control led=2 h2=ready", "-led"},
		{"no file that may have diverged is offered", "answers blocked=conf full=queue 2.7-8=ready " +
			`system=archive_command='cd${IFS}pg_wal/archive_status;[${IFS}*.ready${IFS}=${IFS}%f.ready${IFS}]'`, "2.7=done"},
	})
	play(t, "answers known=1:0-4 led=2", before(true), []archiveRow{
		{"a remote's history prunes the queue", "2.7-8=queue", "-2.8 saved 2.7=queue+mark.done recycling=off"},
		{"nothing starts if that fails", "2.8=queue 2.7=ready failing=unlink", "failure ! would be lost"},
		{"one that is not promoted yet has no fork", "upstream=2 recovering-upstream 2.6-7=ready", "2.6=done+link -led -known" + linked},
		{"a promoted one has", "upstream=2 2.6=ready", "-led -known"},
		{"an earlier timeline ends at its fork", "upstream=2 recovering-upstream 1.4-6=ready", "1.4=done+link -led -known" + linked},
	})
	play(t, "", before(true), []archiveRow{{"a remote that is down prunes nothing", "2.7=queue 2.6=ready", "failure ! would be lost"}})
	play(t, "answers upstream=2 recovering-upstream", before(false),
		[]archiveRow{{"a standby of this cluster ends no timeline", "2.6=ready", ""}})
}

func TestTheLinksMoveOutBeforeTheDataIsReplaced(t *testing.T) {
	play(t, "linked", func(m *member) error { return m.moveQueueOut(m.ctx, 5*segmentSize) }, []archiveRow{
		{"pg_wal keeps what a recovery reads", "1.4=done+link 2.5=done+link h2=link 1.3p=wal+link",
			"1.4=queue+mark.done 2.5=done+queue h2=wal+queue 1.3p=wal+queue -linked"},
		{"a lost spool is re-created", "1.4=wal+link no=spool", "1.4=queue"},
		{"an interrupted move goes on", "1.4=wal+link+queue", "1.4=queue -linked"},
		{"the spool shares no file with pg_wal", "2.5=wal+link shared=2.5", "2.5=queue -linked"},
		{"an unreadable segment stays in pg_wal", "1.4=wal_+link", "1.4=wal*+queue* -linked"},
		{"on another volume they are copied", "1.4=wal+link failing=link", "1.4=queue -linked"},
		{"pg_wal loses none before it is on disk", "1.4=done+link+refused failing=fsync",
			"calls=1.4 1.4=done+link+queue(shared) failure ! would be lost"},
		{"without room they are archived", "full=queue 1.4=done+link", "calls=1.4 1.4=done+archive -linked"},
		{"or stay", "full=queue 1.4=done+link+refused", "calls=1.4 failure ! would be lost"},
		{"an unreadable queue stops the operation", "damaged=link", "failure ! would be lost"},
		{"without links no spool is made", "no=spool damaged=spool", ""},
	})
	play(t, "", func(m *member) error { return disownBacklog(m.cfg) }, []archiveRow{
		{"what pg_rewind has copied is its source's to archive", "2.5=done+link 2.6=ready 1.3=queue", "2.5-6=done"},
		{"a failure is reported", "2.6=ready blocked=2.6", "! rename"},
	})
}

func TestLinksAreProtectedBeforeAStart(t *testing.T) {
	play(t, "", func(m *member) error { return m.protectLinks(m.ctx, m.cfg) }, []archiveRow{
		{"data that has lost its spool", "1.4=done+link no=spool", "recycling=off"},
		{"no links", "recycling=on", ""},
		{"none any more", "1.4=link no=pg_wal/unarchived/" + archivedName("1.4"), ""},
		{"a running server", "standby 1.4=link", ""},
		{"a damaged file", "damaged=conf", "recycling=off"},
	})
	for given, want := range map[string]bool{
		"no=spool": true, "archive_mode=off": true, "archive_mode=off no=spool": false, "archive_mode= no=spool": false,
	} {
		if line := includeSpool(newMember(t, given).cfg); (line != "") != want {
			t.Errorf("%s: postgresql.conf gets %q", given, line)
		}
	}
}

func TestADemotedClusterKeepsItsShutdownCheckpoint(t *testing.T) {
	holds := func(m *member) error {
		var l archiveLedger
		err := errors.Join(m.HoldLastSegment(m.ctx), readSpooled(m.cfg, spoolLedger, &l))
		if l.Last != "" && l.End != 7*segmentSize+160 {
			return errors.New("its WAL ends at " + l.End.String())
		}
		return err
	}
	play(t, "", holds, []archiveRow{
		{"it does", "remote shutdown 2.7=wal+kept*", "2.7=wal+kept last=2.7"},
		{"not in another cluster", "shutdown 2.7=wal", ""},
		{"nor after a crash", "remote 2.7=wal", ""},
		{"nor without an archive", "remote shutdown archive_mode=off 2.7=wal", ""},
		{"but with archive_mode=always", "remote shutdown archive_mode=always 2.7=wal", "2.7=wal+kept last=2.7"},
		{"the mode must be known", "remote shutdown unknown=archive_mode 2.7=wal", "! archive_mode"},
		{"the checkpoint too", "remote shutdown", "! end of WAL"},
		{"it needs room", "remote shutdown 2.7=wal full=kept", "! are free"},
		{"and its own spool", "remote shutdown 2.7=wal cluster=6001 1.3=queue 1.2=aside", "! rename"},
	})
}

func TestTheArchiverIsHelpedOnlyPastWhatIsArchived(t *testing.T) {
	stuck := func(m *member) error {
		err := surveys(m)
		m.archive.watch.ask = time.Time{}
		return errors.Join(err, surveys(m))
	}
	play(t, "primary known=2:0-3 led=2 1.3=queue", stuck, []archiveRow{
		{"duplicates", "tests answers=2.5 2.5-6=ready+archive 2.7=ready", "2.5-6=done+archive"},
		{"from the file at which it fails", "tests answers=2.6 2.5-6=ready+archive", "2.6=done+archive"},
		{"not while it works", "tests answers 2.5=ready+archive", ""},
		{"another file of that name", "tests answers=2.5 2.5=ready+archive*", "calls=2.5"},
		{"a file that the agent can archive", "answers=2.5 2.5-6=ready", "calls=2.5 2.5=done+archive"},
		{"none with a library", "archive_library=x answers=2.5 2.5=ready", ""},
		{"an inherited duplicate is queued", "restores answers=1.4 1.4=ready+archive", "1.4=done+queue+archive"},
		{"it is not skipped before that is on disk", "restores answers=1.4 1.4=ready+queue+archive failing=fsync", "! input/output"},
		{"nothing beside another command", "tests answers=2.5 2.5=ready+archive busy", ""},
		{"its own is not", "restores answers=2.5 2.5=ready+archive+refused", "calls=2.5"},
		{"nor one that the archive lacks", "restores answers=1.4 1.4=ready+refused", "calls=1.4"},
		{"a mark that can't be changed", "tests answers=2.5 2.5=ready+archive blocked=2.5", "! rename"},
	})
	m := newMember(t, "primary known=2:0-5 led=2 answers=2.5 2.5=ready+refused")
	m.expect(func(m *member) error { return errors.Join(surveys(m), surveys(m)) }, "") // the archiver gets its time
	m.expect(stuck, "calls=2.5")
	m.expect(stuck, "") // the agent tries it once a minute
	if failing := m.ArchiveReport().Failing; !strings.Contains(failing, "exit status 1") || m.archive.trusted.Load() {
		t.Errorf("it reports %q, and may trust a copy in the archive", failing)
	}
	m.must(markDone(m.cfg, archivedName("2.5")))
	m.put("2.6", "ready")
	m.expect(surveys, "known=2:0-6")
	if failing := m.ArchiveReport().Failing; failing != "" {
		t.Errorf("at the next file it reports %q", failing)
	}
	play(t, "standby", stuck, []archiveRow{
		{"a standby's archiver", "archive_mode=always tests answers=2.5 2.5=ready+archive", "2.5=done+archive"},
		{"inherits nothing", "archive_mode=always restores answers=1.4 1.4=ready+archive+refused", "calls=1.4"},
		{"other standbys have none", "tests answers=2.5 2.5=ready+archive", ""},
	})
}

func TestMissingHistoryFilesAreBridged(t *testing.T) {
	bridges := func(m *member) error {
		return m.bridgeGaps(m.ctx, m.cfg, "cp "+m.dir+"/archive/%f %p && [ ! -e "+m.dir+"/refused/%f ]", 2)
	}
	play(t, "", bridges, []archiveRow{
		{"before a later one", "h4=archive h6=archive", "h3=wal* h5=wal*"},
		{"three in a row", "h6=archive", "h3=wal* h4=wal* h5=wal*"},
		{"not four", "h7=archive", ""},
		{"a real one stays", "h3=wal h4=archive", ""},
		{"a failed write is reported", "h4=archive failing=rename", "! input/output"},
		{"a failed command has found nothing", "h4=archive+refused", ""},
	})
	m := newMember(t, "h3=wal")
	m.must(errors.Join(os.Truncate(m.cfg.WALPath(archivedName("h2")), 0), WriteBridge(m.cfg, 5), WriteBridge(m.cfg, 6)))
	m.expect(func(m *member) error { return DropBridges(m.cfg, 5) }, "-h2 -h5")
	if there, err := m.InArchive(t.Context(), m.cfg, "true", archivedName("h4")); there || err != nil {
		t.Errorf("a command that delivers nothing has found a file: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	m.expect(func(m *member) error { return m.bridgeGaps(ended, m.cfg, "true", 2) }, "! canceled")
}

func TestOnlyAnAnswerShowsThatTheArchiveLacksAFile(t *testing.T) {
	for _, given := range []string{"", "marker=" + VerbRewind} { // the command then runs in the spool
		for command, want := range map[string]string{
			"true": "", "exit 1": "", "touch %p": "! the archive has it", "touch %p; exit 1": "", "exit 2": "! ask the archive",
			"echo %f not found; exit 125": "", "echo %f not found; exit 126": "! ask the archive",
		} {
			newMember(t, given).expect(func(m *member) error { return m.MustLack(t.Context(), m.cfg, command, archivedName("h3")) }, want)
		}
	}
}

// An operation ends the commands in the data directory by the lock that they inherit.
func TestCommandsRunInTheDataDirectoryUnderItsLock(t *testing.T) {
	const check = `[ -e PG_VERSION ] && [ -e /proc/self/fd/3 ]`
	m := newMember(t, "1.3=queue")
	m.command(check)
	m.expect(archives, "calls=1.3 -1.3")
	fetches := func(command string) func(*member) error {
		return func(m *member) error { return m.MustLack(m.ctx, m.cfg, command+" && touch %p", archivedName("h3")) }
	}
	m.expect(fetches(check), "! the archive has it")
	m.expect(fetches("echo denied >&2; false"), "! denied")
	m.expect(fetches("echo %f not found; kill $$"), "! signal")
	m.disturb("marker=rewind")
	m.disturb("no=spool")
	m.expect(fetches("[ -e received ]"), "! the archive has it")
	m.cfg.DataDir += " 2"
	m.expect(fetches("true"), "! the archive has it")
	m.disturb("canceled")
	m.expect(fetches("true"), "! canceled")
}

// An operation may kill a command. That is no failure of the archive, and no later file may start.
func TestAnOperationInterruptsTheQueue(t *testing.T) {
	for name, interrupt := range map[string]func(*member){
		"it ends the commands": func(m *member) { m.interruptions.Add(1) },
		"an archiver appears":  func(m *member) { m.archive.seen.Store(&archiveInput{mode: "on"}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMember(t, "primary archive_mode=off 1.3-4=queue")
			m.command("cat DIR/pipe; false")
			m.must(syscall.Mkfifo(m.dir+"/pipe", 0o600))
			var operation sync.WaitGroup
			defer operation.Wait()
			operation.Go(func() {
				pipe, _ := os.OpenFile(m.dir+"/pipe", os.O_WRONLY, 0) // it returns once the command runs
				interrupt(m)
				_, _ = os.Remove(m.dir+"/pipe"), pipe.Close() // else the test hangs
			})
			m.expect(archives, "calls=1.3 ! waits for an operation")
		})
	}
}

func TestNothingIsArchivedForAnUnknownCluster(t *testing.T) {
	if spooledFor(newMember(t, "no=global").cfg, "") == nil {
		t.Error("the spool counts as that cluster's")
	}
}

func TestOnlyWALIsListedAndHistoryFilesComeFirst(t *testing.T) {
	m := newMember(t, "h4=done h3=ready h5=ready 1.4=ready 1.3p=ready h2=ready 1.5=done")
	for _, name := range []string{"ABC", strings.Repeat("X", 24), archivedName("1.6")} {
		m.write(statusPath(m.cfg, name, map[bool]string{true: statusReady}[name != archivedName("1.6")]), "")
	}
	got, err := listWAL(m.cfg.WALPath("archive_status"), statusReady)
	want := []string{archivedName("h2"), archivedName("h3"), archivedName("h5"), archivedName("1.3p"), archivedName("1.4")}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, want %v: %v", got, want, err)
	}
}

func TestACopyIsWholeOrAbsent(t *testing.T) {
	name := archivedName("1.4")
	copies := func(has int) func(*member) error {
		return func(m *member) error { return copyToSpool(m.ctx, m.cfg, m.cfg.WALPath(name), SpoolQueue, has) }
	}
	play(t, "1.4=wal", copies(1<<50),
		[]archiveRow{{"the spool has its share of the disk", "", "! are free"}, {"it has the file", "1.4=queue*", ""}})
	// PostgreSQL recycles or removes the segment while it is read. A pipe lets the test choose that moment.
	for _, recycled := range []bool{true, false} {
		m := newMember(t, "")
		m.must(syscall.Mkfifo(m.cfg.WALPath(name), 0o600))
		var checkpoint sync.WaitGroup
		checkpoint.Go(func() {
			pipe, err := os.OpenFile(m.cfg.WALPath(name), os.O_WRONLY, 0)
			err = errors.Join(err, os.Rename(m.cfg.WALPath(name), m.dir+"/old"))
			if recycled {
				err = errors.Join(err, os.Mkdir(m.cfg.WALPath(name), 0o700))
			}
			if err = errors.Join(err, pipe.Close()); err != nil {
				t.Error(err)
			}
		})
		m.expect(copies(0), "! does not exist")
		checkpoint.Wait()
	}
}

// The survey may be waiting for a hanging archive. So the save ends its commands, and then waits for it.
func TestABacklogIsNotSavedDuringASurvey(t *testing.T) {
	m := newMember(t, "2.6=ready")
	m.archive.mu.Lock()
	var survey sync.WaitGroup
	defer survey.Wait()
	survey.Go(func() {
		for m.interruptions.Load() == 0 {
			runtime.Gosched()
		}
		m.archive.mu.Unlock()
	})
	m.expect(func(m *member) error { return m.SaveBacklog(m.ctx) }, "2.6=done+link linked recycling=off")
}

func TestTheArchiverSkipsNoInheritedFileBeforeTheQueueIsOnDisk(t *testing.T) {
	play(t, "restores 1.4=ready+kept+archive", func(m *member) error {
		s := archiveSurvey{Manager: m.Manager, cfg: m.cfg, history: pgdata.WALHistory{Timeline: 2}}
		return s.skipDuplicates(m.ctx, []string{archivedName("1.4")})
	}, []archiveRow{{"it is", "", "1.4=done+queue+archive"}, {"it is not", "failing=fsync", "1.4=ready+queue+archive ! input/output"}})
}

// A new name survives a power failure only if its directory is synced. That shows as an opening of the directory.
func TestTheQueuesDirectoryIsSyncedAfterAFileHasEnteredIt(t *testing.T) {
	for place, given := range map[string]string{"link": "", "queue": "system=wal_recycle=on"} {
		m := newMember(t, "1.3=link+queue 2.6=ready "+given)
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		m.must(err)
		_, err = unix.InotifyAddWatch(fd, m.places()[place], unix.IN_CREATE|unix.IN_MOVED_TO|unix.IN_OPEN)
		m.must(errors.Join(err, m.queueWAL(m.ctx, m.cfg, []string{archivedName("2.6")})))
		seen := make([]byte, 1<<16)
		n, err := unix.Read(fd, seen)
		m.must(errors.Join(err, unix.Close(fd)))
		// The directory's own event has no name, so its mask is 12 bytes from its end.
		if binary.NativeEndian.Uint32(seen[n-12:]) != unix.IN_OPEN|unix.IN_ISDIR {
			t.Errorf("%s is not synced", place)
		}
	}
}
