package servertest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

// scripts/versions.sh runs the tests named TestOnEachVersion… on each version. They are about behaviour, which
// chaos/e2e/pgfacts can't see.

func TestOnEachVersionAStandbyIsUnderstoodWithoutTrackActivities(t *testing.T) {
	testset.OnlyAll(t)
	p := newNode(t, "p").startPrimary()
	p.sql("ALTER SYSTEM SET track_activities = off")
	r := replicaOf(t, "r", p)
	p.stop()
	r.must("detach", r.repoint(r.ctx(), nil, true))
	r.stop()
	r.must("start", r.Start(r.ctx(), pgmgr.StartOptions{Standby: true}))
	r.eventually("comes to the end of its WAL", func() error {
		if st := r.observe(); !st.Ready || st.Replaying {
			return errors.New("it replays")
		}
		return nil
	})
}

func TestOnEachVersionARecoverySettingTakesEffectOrIsPending(t *testing.T) {
	testset.OnlyAll(t)
	p := newNode(t, "p").startPrimary()
	r := replicaOf(t, "r", p)
	for _, n := range []*node{p, r} {
		n.with(func(c *pgmgr.Config) {
			c.RecoveryConf, c.Replication.SSLMode, c.UseSlots = map[string]string{"restore_command": "false s3cret"}, "disable", true
		})
		n.param("work_mem", "5MB")
		_, err := n.Configure(n.ctx())
		n.must("configure", err)
		n.eventually("reloads", func() error {
			if got := n.sql("SHOW work_mem"); got != "5MB" {
				return fmt.Errorf("work_mem is %s", got)
			}
			return nil
		})
	}
	pending := string(r.observe().PendingReason)
	for name, want := range map[string]string{"restore_command": "s3cret", "primary_conninfo": "sslmode=disable", "primary_slot_name": "r"} {
		if got := r.sql("SHOW " + name); strings.Contains(got, want) == strings.Contains(pending, name) {
			t.Errorf("%s is %q, and a restart is pending for %q", name, got, pending)
		}
	}
	if strings.Contains(pending, "s3cret") {
		t.Errorf("the command is published: %s", pending)
	}
	if st := p.observe(); st.PendingRestart {
		t.Errorf("the primary is to be restarted for %s", st.PendingReason)
	}
}

func TestOnEachVersionNoDebugOutputShowsAPassword(t *testing.T) {
	testset.OnlyAll(t)
	a := secured(t, "a")
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	all := a.startPrimary().sql("SELECT string_agg(name || ' = on', E'\\n') FROM pg_settings WHERE name LIKE 'debug_print%'")
	a.stop()
	a.must("turn it on", os.WriteFile(a.Config().DataPath(pgmgr.AutoConf), []byte(all), 0o600))
	a.startPrimary()
	a.must("create roles", a.PostBootstrap(a.ctx()))
	a.wantNoSecrets()
}
