package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

const standbySection = `"standby_cluster":{"host":"far"}`

func remoteAt(host string) *events.StandbyCluster {
	return &events.StandbyCluster{Remote: events.Upstream{Name: events.RemoteName, Host: host, Port: 5432, Remote: true, Recovering: true}}
}

// allSettings adds remote=HOST (without a host: an archive alone), archive, and marked for the files of a standby cluster.
func (a args) allSettings(self events.NodeName) events.Settings {
	set := a.settings(self)
	set.Archive, set.StandbyData = a.has("archive"), a.has("marked")
	if a.has("remote") {
		set.Standby, set.BootstrapConfig = remoteAt(a["remote"]), "{"+standbySection+"}"
	}
	return set
}

// ofKind adds to a view: remote for the config key of a standby cluster, unreadable for one that is no mapping,
// standing_by=(NAME,…) for members that say so themselves, and streaming=(NAME,…).
func (a args) ofKind(v events.ClusterView) events.ClusterView {
	switch {
	case a.has("unreadable"):
		v.Config = events.DynamicConfig{Broken: v.Revision}
	case a.has("remote"):
		v.Config = events.DynamicConfig{Version: max(1, v.Config.Version), Raw: []byte("{" + standbySection + "}")}
	}
	for i, m := range v.Members {
		v.Members[i].StandbyCluster = slices.Contains(a.list("standing_by"), string(m.Name))
		if slices.Contains(a.list("streaming"), string(m.Name)) {
			v.Members[i].ReplicationState = "streaming"
		}
	}
	return v
}
