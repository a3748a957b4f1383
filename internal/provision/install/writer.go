package install

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// Use says who writes to the plan's repository.
type Use struct {
	// Occupied is set if the cluster exists, and the repository has backups or WAL that the plan doesn't share with another one.
	Occupied bool
	// Archives is set if a member is known to use the repository already.
	Archives bool
}

// Check keeps two clusters from writing to one archive. Copies have one system identifier, so pgBackRest accepts both.
func (u Use) Check(c plan.Cluster) error {
	if !u.Occupied || u.Archives {
		return nil
	}
	return fmt.Errorf("%s already has backups or WAL of a cluster %s, and no member is known to archive there: "+
		"give `regent init` an empty place as --backups.\nIf they are this cluster's, first bring this plan to a member that archives there",
		c.Backups.To, c.Stanza())
}

// checkUse leaves the refusal to `regent apply` if that runs it, because that also hears the members whose agents are stopped.
func (j *join) checkUse(ctx context.Context) error {
	j.use.Occupied = j.repository.filled && j.Cluster.Backups.Stanza == "" && (j.hasData() || j.peers.created)
	j.use.Archives = j.archivesThere() || j.use.Occupied && j.otherArchives(ctx)
	if j.driven {
		return nil
	}
	return j.use.Check(j.Cluster)
}

// otherArchives reports whether a member runs with this plan's backups. It has then passed this check itself.
func (j *join) otherArchives(ctx context.Context) bool {
	var members []events.Member
	for _, h := range j.Cluster.Members() {
		members = append(members, events.Member{Name: events.NodeName(h.Name), APIURL: "https://" + h.At(j.Cluster.Ports.REST) + "/patroni"})
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: j.trust(), DisableKeepAlives: true}}
	return slices.ContainsFunc(restclient.Survey(ctx, client, members), func(r health.Report) bool {
		return r.Plan != nil && r.Plan.Parts[partBackups] == partsOf(j.Bundle, false)[partBackups]
	})
}

// archivesThere reports whether a member with data writes to the plan's repository already, perhaps as the former one of a move.
func (j *join) archivesThere() bool {
	path := plan.PgBackRestFile(j.Cluster.Name)
	former, _ := nolink.Read(j.host.path(formerFile(j.Cluster))) // there usually is none
	return j.hasData() && (j.before.Cluster.Backups.To == j.Cluster.Backups.To || slices.ContainsFunc(j.steps, func(s step) bool {
		if s.Path != path {
			return false
		}
		planned := placeIn(asFormer(path, s.Text, j.Cluster))
		return planned == placeIn(former) || planned == placeIn(asFormer(path, s.found, j.Cluster))
	}))
}
