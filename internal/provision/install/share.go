package install

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// What all members share is in the dynamic configuration. A member's file has it too, until that is known to be so: in a cluster
// of an earlier release, and in one that comes from a backup.

// decideSharing completes a member's facts.
func (j *join) decideSharing(ctx context.Context) {
	f := &j.facts
	switch isNew := !j.hasData() && !j.peers.created; {
	case f.Creates || isNew && f.Restore:
		f.Shares, f.First = false, ""
	case isNew:
		f.Shares, f.First = true, string(j.firstDynamic().JSON())
	case j.driven || f.Shares:
		f.Shares = f.Shares || j.Shared
	case j.hasData():
		f.Shares = ChangeDynamic(ctx, j.app, func(plan.Tree) (plan.Tree, error) { return nil, nil }) == nil
	default:
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		via := &http.Transport{TLSClientConfig: j.trust(), DisableKeepAlives: true}
		dynamic, _ := plan.TreeOf(fetch(ctx, via, "https://"+j.peers.answering[0].At(j.Cluster.Ports.REST)+"/config"))
		_, f.Shares = plan.AppliedIn(dynamic, j.Cluster)
	}
	if f.Shares && f.First == "" { // stale rules must not come back with it, if the DCS loses its data
		first := j.withStandby(plan.Dynamic(j.Cluster, []string{plan.Preload, plan.Untracked}, nil))
		delete(first, plan.HBA)
		f.First = string(first.JSON())
	}
	f.KeepsRules = f.Shares && j.hasEditedRules()
}

// firstDynamic is that of a cluster which this member creates.
func (j *join) firstDynamic() plan.Tree {
	var r plan.Applied
	if !j.facts.Statements {
		r.Without = []string{plan.Preload, plan.Untracked}
	}
	r.Describe(j.Cluster, plan.Dynamic(j.Cluster, r.Without, nil), j.Made)
	return j.withStandby(r.Beside(r.Settings, j.Cluster.ID))
}

func (j *join) withStandby(t plan.Tree) plan.Tree {
	if first := j.Cluster.StandbyOf; first != nil {
		t.Set("standby_cluster", map[string]any{"host": strings.Join(first.Addresses, ","), "port": first.Ports.Postgres})
	}
	return t
}

// hasEditedRules reports whether the member's file has other rules than the former plan or this one gives it.
func (j *join) hasEditedRules() bool {
	rulesIn := func(text []byte) []string {
		d, _ := plan.ParseDocument(plan.MemberFile, text) // a file that can't be merged stays as it is
		return d.Values[plan.HBA]
	}
	text, _ := nolink.Read(j.host.path(plan.MemberFile)) // a new host has none
	own := rulesIn(text)
	if j.before == nil || len(own) == 0 || j.verdictOnMemberFile() < edited {
		return false
	}
	former := j.Bundle
	former.Cluster = j.before.Cluster
	return !slices.Equal(own, rulesIn(rendered(former, j.before.Facts, plan.MemberFile))) &&
		!slices.Equal(own, rulesIn(rendered(j.Bundle, plan.Facts{}, plan.MemberFile)))
}

// isShared reports whether the plan has a key, and the member gets that from the dynamic configuration.
func (j *join) isShared(d plan.Difference) bool {
	return j.facts.Shares && len(d.New) == 0 && (d.Key == plan.HBA || strings.HasPrefix(d.Key, plan.Parameters) && j.Settings().Sets(d.Key))
}

// shown returns the changes of a file that a user cares about, with a line for the settings that only change their place.
func (j *join) shown(s step) (all []plan.Difference, lines []string) {
	all = slices.DeleteFunc(s.differences(), func(d plan.Difference) bool {
		planned := j.Settings().PostgreSQL.Parameters.Get(strings.TrimPrefix(d.Key, plan.Parameters+"."))
		return strings.HasPrefix(d.Key, "bootstrap.dcs.") || j.isShared(d) && (d.Key == plan.HBA || slices.Equal(d.Old, []string{planned}))
	})
	if s.Path == plan.MemberFile && s.written() != nil && j.facts.Shares && j.before != nil && !j.before.Facts.Shares {
		lines = []string{"what all members share moves into the dynamic configuration"}
	}
	for _, d := range all {
		lines = append(lines, d.Lines()...)
	}
	return all, lines
}

// share brings to the dynamic configuration what `regent apply` doesn't.
func (j *join) share(ctx context.Context) error {
	return errors.Join(j.followRemote(ctx), j.shareByHand(ctx))
}

// followRemote gives a standby cluster the present hosts of the cluster that it follows. Otherwise it would take that cluster for
// gone when a new host leads it.
func (j *join) followRemote(ctx context.Context) error {
	now := j.Cluster.StandbyOf
	if j.before == nil || now == nil || j.before.Cluster.StandbyOf == nil ||
		slices.Equal(j.before.Cluster.StandbyOf.Addresses, now.Addresses) {
		return nil
	}
	return ChangeDynamic(ctx, j.app, func(current plan.Tree) (plan.Tree, error) {
		return withRemoteHosts(current, j.before.Cluster.StandbyOf.Addresses, now.Addresses), nil
	})
}

// withRemoteHosts returns nil if the cluster has been promoted, or an operator has named other hosts than the former ones.
func withRemoteHosts(t plan.Tree, former, hosts []string) plan.Tree {
	var section map[string]any
	if json.Unmarshal([]byte(t["standby_cluster"]), &section) != nil || section["host"] != strings.Join(former, ",") {
		return nil
	}
	section["host"] = strings.Join(hosts, ",")
	t.Set("standby_cluster", section)
	return t
}

// shareByHand brings the plan's changes to the cluster. Unlike `regent apply`, it undoes nothing, because nobody is asked.
func (j *join) shareByHand(ctx context.Context) error {
	if j.driven || !j.facts.Shares {
		return nil
	}
	var lines []string
	err := ChangeDynamic(ctx, j.app, func(current plan.Tree) (plan.Tree, error) {
		next, _ := current.Split()
		r, found := plan.AppliedIn(current, j.Cluster)
		if j.Made.Before(r.Made) {
			return nil, nil
		}
		if !found && j.before != nil { // its file has had the parameters and the rules
			was := j.before.Cluster
			was.Settings = plan.Settings{}
			r.Settings = plan.Dynamic(was, r.Without, nil)
			delete(r.Settings, plan.HBA)
		}
		var keep []string
		if !j.Cluster.Sets(plan.Preload) {
			keep = pgconf.LibraryList(current.Text(plan.Preload))
		}
		planned := plan.Dynamic(j.Cluster, r.Without, nil)
		for _, key := range planned.Keys(r.Settings) {
			if !planned.Same(r.Settings, key) {
				next[key] = plan.Dynamic(j.Cluster, r.Without, keep)[key]
			}
		}
		maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
		was, _ := current.Split()
		if lines, _ = plan.DynamicDifferences(was, next); found && len(lines) == 0 && !j.Made.After(r.Made) {
			return nil, nil
		}
		described := j.Cluster
		if found { // no bundle has these
			last := r.Cluster()
			described.SSHUser, described.AppHosts, described.MonitoringHosts = last.SSHUser, last.AppHosts, last.MonitoringHosts
		}
		r.ByHand = r.ByHand || j.Made.After(r.Made)
		r.Describe(described, planned, j.Made)
		return r.Beside(next, j.Cluster.ID), nil
	})
	if err == nil && len(lines) > 0 {
		j.app.Printf("Changed the dynamic configuration of all members\n")
		for _, line := range lines {
			j.app.Println(session.Printable(line))
		}
	}
	return err
}

// ChangeDynamic replaces the dynamic configuration, unless the change returns nil. The cluster's state in it stays.
// It never overwrites a change that somebody makes meanwhile.
func ChangeDynamic(ctx context.Context, a *session.App, change func(current plan.Tree) (plan.Tree, error)) error {
	env := a.Env
	env.Environ, env.Home = nil, "" // root's own settings may name another cluster
	own := session.New(env)
	own.Target.File = plan.MemberFile
	s, err := own.Open(ctx, "")
	if err != nil {
		return err
	}
	defer s.Close()
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	current, err := plan.TreeOf(c.Config.Raw)
	if err != nil {
		return err
	}
	changed, err := change(current)
	if err != nil || changed == nil {
		return err
	}
	_, next := current.Split()
	delete(next, plan.RecordKey)
	maps.Copy(next, changed)
	raw := next.JSON()
	err = errors.Join(config.Errors(config.Introduced(c.Config.Raw, raw)), config.ChangeKeptByAll(c.Config.Raw, raw, c.Members))
	if err != nil {
		return err
	}
	return s.WriteConfig(ctx, c, raw)
}
