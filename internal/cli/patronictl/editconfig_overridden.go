package patronictl

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

// warnOfOverrides names the changed parameters that this host's file overrides. The other members' files are not known,
// but are usually alike.
func warnOfOverrides(s *session.Session, before, next pyjson.Value, raw json.RawMessage) {
	if !s.NamesOwnStore(s.Config, s.Name) {
		return
	}
	const anyVersion = 150000              // which of the two counts doesn't depend on it
	dynamic, _ := config.ParseDynamic(raw) // the caller has reported its problems
	with, _ := config.Effective(s.Config, dynamic, anyVersion)
	without, _ := config.Effective(&config.Config{}, dynamic, anyVersion)
	was, now := before.Get("postgresql").Get("parameters"), next.Get("postgresql").Get("parameters")
	for _, name := range now.Keys() {
		_, set := s.Config.Postgres.Parameters[name]
		if set && was.Get(name).JSON() != now.Get(name).JSON() && with.Postgres.Parameters[name] != without.Postgres.Parameters[name] {
			s.Env.Log.Warn(fmt.Sprintf("%s does not change on %s, because %s sets it too. %s", name, s.Config.Name, s.Config.Source,
				config.FitAdvice(s.Config, "Change or delete it in the members' files, and reload")))
		}
	}
}

// warnOfPlan is for a cluster whose settings belong to `regent apply`.
func warnOfPlan(s *session.Session, before, after json.RawMessage) {
	was, _ := plan.TreeOf(before) // a damaged one has no plan
	now, _ := plan.TreeOf(after)
	old, _ := was.Split()
	if settings, _ := now.Split(); was[plan.RecordKey] != "" && !maps.Equal(old, settings) {
		s.Env.Log.Warn("this cluster has a plan. Put the change into its cluster.yml too: `regent apply " + s.Name +
			"` undoes what that lacks, except for slots")
	}
}
