package servertest

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// The remote dies with a backlog, of which restartpoints have removed most from the standby leader's pg_wal.
func TestAPromotedStandbyClusterArchivesWhatTheRemoteDidNot(t *testing.T) {
	testset.OnlyAll(t)
	for name, tc := range map[string]struct{ asks, noRoom, own bool }{
		"it can ask the archive": {asks: true}, "it can't": {}, "it may keep nothing": {asks: true, noRoom: true},
		"its own archive is empty": {own: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := withBacklog(t, standIn(t), 4)
			b, names := c.b, slices.Sorted(maps.Keys(c.segments))
			b.must("forget what the primary has published", os.RemoveAll(pgmgr.SpoolPath(b.Config(), "state.json")))
			if !tc.own {
				c.a.shell("cd pg_wal; for f in 0*; do cp $f " + c.dir + "; [ $f != " + names[0] + " ] || break; done")
			}
			b.with(func(cfg *pgmgr.Config) {
				cfg.Standby, cfg.ArchiveKeep = &pgmgr.StandbyCluster{}, 1<<30
				if tc.own { // and the remote's has everything
					cfg.Standby.OwnRestoreCommand = c.fetch(b)
					cfg.RecoveryConf = map[string]string{"restore_command": "cp " + c.a.Config().WALPath("%f") + " %p"}
				} else if tc.asks {
					cfg.RecoveryConf = map[string]string{"restore_command": c.fetch(b)}
				}
			})
			relay := func() {
				b.observe()
				_, err := b.SurveyArchive(b.ctx(), pgmgr.ArchivePeers{Ready: true, Sound: true, Untracked: true})
				b.must("survey the archive", err)
			}
			relay()
			if tc.noRoom {
				b.with(func(cfg *pgmgr.Config) { cfg.ArchiveKeep = 0 })
			}
			for disk.Exists(b.Config().WALPath(names[1])) {
				c.a.sql("BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_switch_wal()")
				c.a.checkpointed().insert(1)
				b.awaitReplayed(c.a)
				relay()
				b.checkpointed()
			}
			if kept := disk.Exists(pgmgr.SpoolPath(b.Config(), pgmgr.SpoolReceived, names[0])); kept == tc.asks {
				t.Errorf("the archived segment is kept: %t", kept)
			}
			c.a.kill()
			b.with(func(cfg *pgmgr.Config) { cfg.Standby = nil })
			b.promote()
			if gap := b.surveyed().Gap; tc.noRoom && !strings.HasPrefix(gap, names[1]) || !tc.noRoom && gap != "" {
				t.Fatalf("the archive ends with %s, and the gap is %q", names[0], gap)
			}
			if !tc.noRoom {
				c.archivesAll(b)
			}
		})
	}
}

func TestAStandbyLeaderKeepsTheRemotesArchiveUntilItIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := newNode(t, "a").startPrimary(), emptyNode(t, "b")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	reads := func(standby *pgmgr.StandbyCluster, command string) {
		b.with(func(cfg *pgmgr.Config) {
			cfg.Standby, cfg.RecoveryConf = standby, map[string]string{"restore_command": command}
		})
	}
	reads(&pgmgr.StandbyCluster{}, "false remote")
	b.startReplica(a)
	reads(nil, "false own")
	for _, name := range []events.NodeName{"c", "d"} { // a promotion may be tried again
		b.must("hold", b.HoldBefore(b.ctx(), events.SyncNames{Names: []events.NodeName{name}}))
		if got := b.sql("SHOW restore_command"); got != "false remote" {
			t.Fatalf("the promotion would read the archive with %q", got)
		}
	}
}
