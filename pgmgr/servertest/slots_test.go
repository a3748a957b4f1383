package servertest

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

func TestSlotName(t *testing.T) {
	t.Parallel()
	const digits = "0123456789012345678901234567890123456789012345678901234567890123456789"
	for member, want := range map[events.NodeName]string{
		"pg01": "pg01", "PG-01.example": "pg_01_example", "a b": "au0032b", "ü": "u0252", "数": "u25968", "x_y": "x_y",
		events.NodeName(digits): digits[:63],
	} {
		if got := events.SlotName(member); got != want {
			t.Errorf("slot of %q is %q, want %q", member, got, want)
		}
	}
}

func TestSyncSlotsTouchesOnlyWhatItWasTold(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql("SELECT pg_create_physical_replication_slot('mine'), pg_create_physical_replication_slot('old')")
	created, dropped, err := a.SyncSlots(a.ctx(), []string{"b", "c", "b"}, []string{"old", "absent"})
	a.must("synchronize", err)
	if !slices.Equal(created, []string{"b", "c"}) || !slices.Equal(dropped, []string{"old"}) {
		t.Errorf("created %v, dropped %v", created, dropped)
	}
	a.wantSlots("b", "c", "mine")
	for _, s := range a.observe().Slots {
		if s.Name != "mine" && s.RestartLSN == 0 {
			t.Errorf("slot %s reserves no WAL", s.Name)
		}
	}
	created, dropped, err = a.SyncSlots(a.ctx(), []string{"b", "c"}, []string{"b"})
	a.must("synchronize again", err)
	if len(created)+len(dropped) > 0 {
		t.Errorf("the second time created %v and dropped %v", created, dropped)
	}
	if _, _, err = a.SyncSlots(a.ctx(), []string{"No Slot", "d"}, nil); err == nil {
		t.Error("an impossible slot name gives no error")
	}
	a.wantSlots("b", "c", "d", "mine")
}

func TestSyncSlotsLeavesAnActiveSlotAlone(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := slotted(t, "b", a)
	_, dropped, err := a.SyncSlots(a.ctx(), nil, []string{"b"})
	a.must("synchronize", err)
	if len(dropped) > 0 {
		t.Errorf("dropped %v, which is in use", dropped)
	}
	if s := a.observe().Slots; len(s) != 1 || !s[0].Active || s[0].Type != "physical" {
		t.Errorf("slots %+v", s)
	}

	// After a switchover the slot is still there, and nothing advances it.
	a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Checkpoint: true}))
	b.promote()
	b.sqlSlots(a)
	a.startReplica(b).awaitStreaming(b)
	a.wantSlots("b")
	_, dropped, err = a.SyncSlots(a.ctx(), nil, []string{"b"})
	a.must("synchronize on a replica", err)
	a.wantSlots()
	if !slices.Equal(dropped, []string{"b"}) {
		t.Errorf("dropped %v on a replica", dropped)
	}
}

func TestAReplicaFeedsAnotherThroughASlotOfItsOwn(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := slotted(t, "b", a)
	c := emptyNode(t, "c")
	cfg := c.Config()
	cfg.UseSlots = true
	c.must("reconfigure", c.Reconfigure(cfg))
	c.must("clone", c.Clone(c.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	c.startReplica(b)
	c.eventually("is refused without a slot", func() error {
		log, err := os.ReadFile(b.Config().LogFile())
		if err == nil && !strings.Contains(string(log), `replication slot "c" does not exist`) {
			err = errors.New("nothing in the log yet")
		}
		return err
	})
	b.sqlSlots(c)
	c.awaitStreaming(b)
}

// slotted is a replica of a server that streams through its slot there.
func slotted(t *testing.T, name string, from *node) *node {
	t.Helper()
	n := emptyNode(t, name)
	cfg := n.Config()
	cfg.UseSlots = true
	n.must("reconfigure", n.Reconfigure(cfg))
	from.sqlSlots(n)
	n.must("clone", n.Clone(n.ctx(), from.upstream(), pgmgr.CloneOptions{}))
	n.startReplica(from).awaitStreaming(from)
	return n
}

func (n *node) wantSlots(names ...string) {
	n.t.Helper()
	var got []string
	for _, s := range n.observe().Slots {
		got = append(got, s.Name)
	}
	if !slices.Equal(got, names) {
		n.t.Errorf("slots on %s: %v, want %v", n.name, got, names)
	}
}

// A former primary still has the logical slots of its consumers, and nothing advances them there.
func TestStuckLogicalSlotsAreDroppedOnAStandbyOnly(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("wal_level", "logical")
	a.startPrimary()
	b := emptyNode(t, "b")
	b.param("wal_level", "logical")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	a.sql("SELECT pg_create_logical_replication_slot('cdc', 'test_decoding'); SELECT pg_create_physical_replication_slot('backup', true)")
	if dropped, err := a.DropLogicalSlots(a.ctx(), []string{"cdc", "backup"}, true); err != nil || len(dropped) != 0 {
		t.Fatalf("dropped %v on a primary, %v", dropped, err)
	}
	a.stop()
	b.promote()
	a.startReplica(b).awaitStreaming(b)
	have := a.observe().Slots
	if len(have) != 2 || have[1].Name != "cdc" || have[1].Type != "logical" || have[1].Plugin != "test_decoding" ||
		have[1].Database != "postgres" || have[1].Synced || have[1].RestartLSN == 0 {
		t.Errorf("slots of the former primary: %+v", have)
	}
	dropped, err := a.DropLogicalSlots(a.ctx(), []string{"absent", "cdc", "backup"}, true)
	if err != nil || !slices.Equal(dropped, []string{"cdc"}) {
		t.Errorf("dropped %v, %v", dropped, err)
	}
	a.wantSlots("backup")
}
