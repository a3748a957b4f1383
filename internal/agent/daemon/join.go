package daemon

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
)

// checkMayJoin refuses a new member that doesn't fit into the cluster. The dynamic configuration never keeps an
// existing member out: the embedded store needs its agents, also to repair that configuration. Such an agent logs the
// problem and keeps running.
func (d *daemon) checkMayJoin(v events.ClusterView) error {
	if err := d.nameFits(v); err != nil || !d.newcomer.Load() {
		return err
	}
	if len(v.Config.Raw) > 0 && events.SaysStandby(d.local.Bootstrap.DCS) && !events.SaysStandby(v.Config.Raw) {
		d.log.Warn("bootstrap.dcs.standby_cluster is ignored, because a cluster with this scope exists already; this member joins it as an " +
			"ordinary replica. A standby cluster needs a scope of its own")
	}
	return config.KeptByAll(v.Config.Raw, v.Members, d.local.Name)
}

// nameFits refuses a new member whose name or password would be altered or confused somewhere. For an existing member
// it only logs an error, because that member may have worked like this for years.
func (d *daemon) nameFits(v events.ClusterView) error {
	own, _ := v.Member(d.local.Name)
	former := d.hasData() || own.State == "running"
	err := d.checkNameIsDistinct(v)
	if err == nil {
		// A retained slot shows that this member existed before, but only if no other member has the same slot name.
		err = config.RefuseUnusable(d.local, v.Initialize.Version != 0)
		former = former || err != nil && slices.Contains(v.Status.RetainSlots, fsm.SlotName(d.local.Name))
	}
	d.newcomer.Store(!former)
	if err != nil && former {
		d.log.Error(err.Error())
		return nil
	}
	return err
}

// newVoterFits checks a new member of the embedded store before the store is opened, because the raft directory would
// keep a bad name permanently.
func (d *daemon) newVoterFits() error {
	if found, _ := os.ReadDir(d.local.Raft.DataDir); d.local.Store != "raft" || len(found) > 0 || d.hasData() {
		return nil
	}
	return config.RefuseUnusable(d.local, true)
}

// checkNameIsDistinct fails if PostgreSQL would confuse this member's name with another's. Names that differ only in
// case or punctuation get the same slot, and only one member can stream through a slot. synchronous_standby_names
// ignores case.
func (d *daemon) checkNameIsDistinct(v events.ClusterView) error {
	name, slot := d.local.Name, fsm.SlotName(d.local.Name)
	for _, m := range v.Members {
		switch {
		case m.Name == name:
		case fsm.SlotName(m.Name) == slot && usesSlots(v):
			return fmt.Errorf("two members share a replication slot, so only one of them can stream: PostgreSQL calls both %q and %q %s; "+
				"give this one another name", name, m.Name, slot)
		case strings.EqualFold(string(m.Name), string(name)):
			return fmt.Errorf("the names %q and %q differ only in case, which synchronous replication ignores; give this member another name",
				name, m.Name)
		}
	}
	return nil
}

// copyFits repeats the check before a new member's first copy. A member that started at the same time was not yet
// visible at the first check.
func (d *daemon) copyFits(v events.ClusterView) error {
	if !d.newcomer.Swap(false) {
		return nil
	}
	return d.checkNameIsDistinct(v)
}

// usesSlots reports whether each member gets a slot, which is the default.
func usesSlots(v events.ClusterView) bool {
	shared, _ := config.ParseDynamic(v.Config.Raw)
	return shared.UseSlots
}

// hasData reports whether the data directory exists and is not empty.
func (d *daemon) hasData() bool {
	found, err := os.ReadDir(d.local.Postgres.DataDir)
	return err == nil && len(found) > 0
}

// keyPath returns where the cluster has its keys. Kubernetes has no such path.
func (d *daemon) keyPath() string {
	if restclient.NamespaceOf(d.store) != "" {
		return ""
	}
	return dcs.BasePath(d.local.Namespace, d.local.Scope)
}
