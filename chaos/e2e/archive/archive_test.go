package archive

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// One cluster goes through every kind of primary change while its archive is unavailable, and is restored at the end.
func TestNoChangeOfThePrimaryLeavesAGap(t *testing.T) {
	for _, with := range []tool{plainCopy, backRest} {
		t.Run(string(with), func(t *testing.T) {
			if with == backRest {
				testset.OnlyAll(t)
			}
			a := archived(t, with, true, sandbox.Options{Nodes: 2, Witnesses: 1})
			a.start()
			a.switchoverWithBacklog()
			a.crashWithUnsentWAL()
			a.primaryIsLost()
			a.close(a.Leader) // WAL that is unarchived at the shutdown must be in the restore too
			a.write(3)
			a.touch("closed.servers")
			a.open(a.Leader)
			a.restoresAll()
		})
	}
}

// The archive stays closed to the new primary, so it is the former one that archives.
func (a *archive) switchoverWithBacklog() {
	a.close(a.Nodes()...)
	backlog, former := a.write(6), a.Leader
	a.switchover(a.Standbys()[0])
	a.Whole()
	a.lacksAll(backlog...)
	a.metric(former, "regent_archive_failing", 1)
	a.doctorSays("critical +archiving .*" + former.Name() + ".*the archive is closed")
	a.open(former)
	a.gets(backlog...)
	a.settles()
}

// The primary has complete segments that no standby got. It is rewound, and they must never be archived.
func (a *archive) crashWithUnsentWAL() {
	a.close(a.Nodes()...)
	backlog, former := a.write(4), a.Leader
	a.write(1) // the standby may lack the end of the last one
	a.haveAll(a.Standbys()...)
	a.holdSenders()
	unsent := a.write(3)
	a.rows -= len(unsent)
	a.Must(former.KillNode())
	a.failsOver()
	a.Must(former.PowerOn())
	a.Whole()
	if !logged(former, "rewinding") {
		a.T.Fatal("the former primary was not rewound")
	}
	a.lacksAll(backlog...)
	a.open(former)
	a.gets(append(backlog, "00000002.history")...)
	a.settles()
	a.lacksAll(unsent...)
}

// The backlog is more than PostgreSQL keeps on a standby. When the former primary is back, it has the same files again.
func (a *archive) primaryIsLost() {
	a.close(a.Nodes()...)
	backlog, former, next := a.write(12), a.Leader, a.Standbys()[0]
	a.keeps(next, backlog[0])
	a.write(12)
	a.keeps(next, backlog[len(backlog)-1])
	a.removes(next, backlog[0])
	a.haveAll(next)
	a.Must(former.KillNode())
	a.failsOver()
	a.open(a.Nodes()...)
	a.gets(backlog...)
	a.Must(former.PowerOn())
	a.Whole()
	a.settles()
}

func (a *archive) keeps(n *sandbox.Node, segment string) {
	a.T.Helper()
	a.Eventually(n.Name()+" keeps "+segment, func() error {
		_, err := os.Stat(n.DataDir() + ".unarchived/received/" + segment)
		return err
	})
}

// Without a restore_command, only the archive's directory shows that a file is there already.
func TestALonePrimaryArchivesAllThatItHas(t *testing.T) {
	a := archived(t, plainCopy, false, sandbox.Options{Nodes: 1})
	a.start()
	p := a.Leader

	// An archiver was killed after one copy, and in the middle of the next.
	a.close(p)
	names := a.write(3)
	for i, size := range []int{1 << 20, 1 << 10} {
		content, err := os.ReadFile(filepath.Join(p.DataDir(), "pg_wal", names[i]))
		a.Must(err)
		a.Must(os.WriteFile(a.dir+"/wal/"+names[i], content[:size], 0o600))
	}
	a.open(p)
	a.gets(names...)

	// A different file of the same name does not count as archived, and is not overwritten.
	a.close(p)
	name := a.write(1)[0]
	a.Must(os.WriteFile(a.dir+"/wal/"+name, []byte("another"), 0o600))
	a.open(p)
	a.metric(p, "regent_archive_failing", 1)
	a.lacksAll(name)
	a.Must(os.Remove(a.dir + "/wal/" + name))
	a.settles()

	// The server goes on with the segment of its shutdown checkpoint, so that one stays out of the archive.
	a.touch("closed.servers")
	names = a.write(4)
	a.Must(p.StopAgent(a.Ctx))
	if lacking := a.lacking(names); len(lacking) > 0 {
		t.Fatalf("the agent has ended, and the archive lacks %v", lacking)
	}
	a.Must(os.Remove(a.dir + "/closed.servers"))
	a.Must(p.PowerOn())
	a.Whole()
	a.settles()
}

// The archive hangs for the former primary, which is reinitialized meanwhile.
func TestAHangingArchiveKeepsNoMemberOut(t *testing.T) {
	a := archived(t, plainCopy, false, sandbox.Options{Nodes: 2, Witnesses: 1})
	a.start()
	a.close(a.Nodes()...)
	backlog, former := a.write(5), a.Leader
	a.haveAll(a.Standbys()...)
	a.Must(former.KillNode())
	a.failsOver()
	a.touch("hangs." + former.Name())
	a.Must(former.PowerOn())
	a.Whole()
	a.Eventually("archive_command hangs", func() error { _, err := os.Stat(a.dir + "/hung." + former.Name()); return err })
	a.mustRegent("reinit", "demo", former.Name(), "--force", "--wait")
	a.Whole()
	a.lacksAll(backlog...)
	a.doctorSays("archiving .*Archiving is late on " + former.Name())
	a.open(former)
	a.gets(backlog...)
	a.settles()
}

// Only the standby that ends the second timeline ever gets its history file.
func TestTheHistoryOfAShortTimelineIsArchived(t *testing.T) {
	a := archived(t, plainCopy, false, sandbox.Options{Nodes: 2, Witnesses: 1})
	a.start()
	a.close(a.Nodes()...)
	a.switchover(a.Standbys()[0])
	a.Whole()
	a.write(1)
	a.haveAll(a.Standbys()...)
	a.Must(a.Leader.KillNode())
	a.failsOver()
	a.open(a.Nodes()...)
	a.gets(append(a.write(1), "00000002.history", "00000003.history")...)
}

// Standbys retain no WAL here, so the new primary lacks what the lost primary didn't archive.
func TestAGapIsReportedUntilItIsClosed(t *testing.T) {
	a := archived(t, plainCopy, true, sandbox.Options{Nodes: 2, Witnesses: 1, Shared: "regent: {archive_keep_size: 0}"})
	a.start()
	a.close(a.Nodes()...)
	backlog, former, next := a.write(24), a.Leader, a.Standbys()[0]
	a.doctorSays("(critical|warning) +archiving .*" + former.Name())
	a.removes(next, backlog[0])
	a.Must(former.KillNode())
	a.failsOver()
	a.open(next)
	a.metric(next, "regent_archive_gap", 1)
	a.doctorSays("critical +archiving .*gap.*" + backlog[0])
	a.open(former)
	a.Must(former.PowerOn())
	a.Whole()
	a.gets(backlog...)
	a.settles()
}

func TestARestoreThatEndsAtAGapStaysClosed(t *testing.T) {
	for _, way := range []string{"repeat", "accept", "revert"} {
		t.Run(way, func(t *testing.T) {
			a := archived(t, plainCopy, true, sandbox.Options{Nodes: 2, Witnesses: 1})
			a.start()
			lost := a.write(3)
			a.gets(lost...)
			a.Must(os.Rename(a.dir+"/wal/"+lost[1], a.dir+"/away"))
			if out, err := a.regent("restore", "--force"); err == nil || !strings.Contains(out, "the archive lacks segment "+lost[1]) {
				t.Fatalf("a restore that stops at a gap: %v\n%s", err, out)
			}
			if out, _ := a.regent("list"); !strings.Contains(out, "gap in the archive") {
				t.Errorf("list says:\n%s", out)
			}
			for _, n := range a.Nodes() {
				if _, err := n.Ask(a.Ctx, "SELECT 1"); err == nil {
					t.Errorf("%s accepts a login", n.Name())
				}
			}
			if _, err := os.Stat(a.dir + "/wal/00000002.history"); err == nil {
				t.Error("the short history was archived")
			}
			args := []string{"restore", "--revert", "--force"}
			switch way {
			case "repeat":
				args = []string{"restore", "--force"}
				a.Must(os.Rename(a.dir+"/away", a.dir+"/wal/"+lost[1]))
			case "accept":
				args, a.rows = []string{"restore", "--resume", "--discard-writes"}, a.rows-2
			}
			if out, err := a.regent(args...); err != nil {
				t.Fatalf("%v: %v\n%s", args, err, out)
			}
			a.Whole()
			a.haveAll(a.Nodes()...)
		})
	}
}

// Two clusters share an archive and nothing else, and change roles.
func TestClustersChangeRolesByTheArchiveAlone(t *testing.T) {
	a := archived(t, plainCopy, false, sandbox.Options{Nodes: 1})
	a.start()
	b := prepare(t, sandbox.Options{
		Nodes: 1, Scope: "far", Twin: a.Cluster, Postgres: "tape: {command: " + a.dir + "/tape, no_leader: true}",
		Shared: "standby_cluster: {restore_command: '" + a.restoreCommand() + "', create_replica_methods: [tape]}",
	}, "archive_mode: 'on'", "archive_command: 'cp %p "+a.dir+"/wal/new && mv "+a.dir+"/wal/new "+a.dir+"/wal/%f'")
	b.Must(b.PowerOn())
	b.Leader, b.rows = b.Nodes()[0], a.rows
	b.haveAll(b.Leader)

	a.touch("closed.servers")
	a.write(3)
	a.mustRegent("demote-cluster", "--restore-command", a.restoreCommand(), "--force")
	b.mustRegent("promote-cluster", "--force")
	b.rows = a.rows
	b.write(2)
	b.haveAll(b.Leader, a.Leader)
}

// Only PostgreSQL can call a library, so the new primary hands the files to its archiver.
func TestWithAnArchiveLibraryTheNewPrimaryArchives(t *testing.T) {
	testset.OnlyAll(t)
	a := archived(t, library, false, sandbox.Options{Nodes: 2, Witnesses: 1})
	a.start()
	a.Must(os.Chmod(a.dir+"/wal", 0o500))
	backlog := a.write(5)
	a.switchover(a.Standbys()[0])
	a.Whole()
	a.lacksAll(backlog...)
	a.Must(os.Chmod(a.dir+"/wal", 0o700))
	a.settles()
	a.gets(backlog...)
}
