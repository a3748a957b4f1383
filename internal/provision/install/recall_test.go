package install

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/provision/plan"
)

func TestAMemberRecallsThePlanAndFindsTheOthers(t *testing.T) {
	m := newMember(t)
	if _, err := recallOwn(m.tree, "office"); err == nil {
		t.Error("another cluster's name is accepted")
	}
	b, err := recallOwn(m.tree, "shop")
	if err != nil || !reflect.DeepEqual(b.Secrets, m.Secrets) || b.Cluster.ID != m.Cluster.ID {
		t.Fatalf("the secrets or the id differ (%v)", err)
	}
	var members []events.Member
	for name, address := range map[events.NodeName]string{"pg1": "10.0.0.11", "pg2": "10.0.0.12", "pg4": "[fd00::4]"} {
		members = append(members, events.Member{Name: name, ConnURL: "postgres://" + address + ":5432/postgres"})
	}
	warnings := strings.Join(addOthers(&b, members, func(other events.Member) (p plan.Planned, err error) {
		if other.Name == "pg2" {
			return p, errors.New("down")
		}
		p.Made = b.Made.Add(time.Hour)
		p.Own.Add("tags.nofailover", "true")
		p.Shared.Add("pgbackrest.repo1-retention-full", "30")
		return p, nil
	}), "\n")
	if h, _ := b.Cluster.Host("pg4"); h.Address != "fd00::4" || h.Voter || !h.Tags.Has("nofailover") || len(b.Cluster.Voters()) != 3 {
		t.Errorf("%+v", b.Cluster.Hosts)
	}
	for _, want := range []string{"pg3 is not in the cluster", "only pg2 has (down)", "pg4 has later settings"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("no warning says %q:\n%s", want, warnings)
		}
	}
}

func TestAStandbyClusterIsNotRestoredBesideThePrimary(t *testing.T) {
	j := &join{}
	j.Cluster.StandbyOf, j.Cluster.Backups.Stanza = &plan.Remote{Name: "shop"}, "shop"
	for role, refuses := range map[string]bool{"primary": true, "standby_leader": false} {
		answers := []peerAnswer{{err: errors.New("down")}, {}}
		answers[1].Role, answers[1].ServerVersion = role, 150004
		j.Restore = false
		if version, err := j.versionOfFirst(answers); version != 15 || err != nil {
			t.Errorf("a copy of a %s: version %d, %v", role, version, err)
		}
		j.Restore = true
		if version, err := j.versionOfFirst(answers); version != 0 || (err != nil) != refuses {
			t.Errorf("a restore beside a %s: version %d, %v", role, version, err)
		}
	}
}
