package agent

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/scrub"
)

// withoutSecrets removes secrets from an event's messages before the state machine and the journal get it, so a replay
// sees the same event. A view of the DCS is left unchanged, because members compare it with what they intend to
// publish.
func (a *Agent) withoutSecrets(ev events.Event) events.Event {
	seen, ok := ev.(events.ClusterObserved)
	if !ok {
		return scrub.Messages(a.opt.Secrets, ev)
	}
	names := make([]string, len(seen.View.Members))
	for i, m := range seen.View.Members {
		names[i] = string(m.Name)
	}
	a.opt.Secrets.Keep(names...)
	return ev
}
