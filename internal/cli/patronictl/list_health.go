package patronictl

import (
	"context"
	"slices"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// inFooters are the problems that footers has already printed under the table.
var inFooters = []health.Code{health.Suspended, health.FencingOff, health.SlotLostChanges}

// tellsHealth reports whether the table of members is followed by the cluster's health.
func tellsHealth(a *session.App, o listOptions) bool {
	return o.format == "pretty" && a.Env.Client != nil && (!a.AsPatronictl() || a.Env.Terminal)
}

// tellHealth prints the cluster's health after the table of members. It writes to stderr, because scripts parse stdout
// as patronictl's. A healthy cluster is reported only on a terminal.
func tellHealth(a *session.App, c session.Cluster, verdict health.Assessment) {
	verdict = verdict.Reworded(func(p *health.Problem) {
		m, _ := c.Find(p.Member)
		if p.Code == health.NotStreaming && m.Stranded != "" || p.Code == health.WatchdogBroken && m.Barred != "" {
			p.Cause = "" // it is in the footers
		}
	})
	if verdict.Severity >= health.Warning || a.Env.Terminal {
		printHealth(a, verdict, inFooters)
	}
}

// tellHealthWithoutStore is for a list that can't read the store. This host's agent still knows the members, and asks them.
func tellHealthWithoutStore(ctx context.Context, a *session.App, scope string, o listOptions) {
	c, err := a.Load()
	if err != nil || !tellsHealth(a, o) || scope != "" && scope != c.Scope {
		return
	}
	// Don't print a healthy verdict. It doesn't explain why this command failed, and the command may have been pointed to
	// another store.
	if answer, err := a.AskOwn(ctx, nil); err == nil && answer.Health != nil && answer.Health.Severity >= health.Warning {
		a.Errorf(" As %s sees it:\n", c.Name)
		printHealth(a, *answer.Health, nil)
	}
}

func printHealth(a *session.App, verdict health.Assessment, told []health.Code) {
	show := func(p health.Problem) bool { return p.Severity >= health.Warning && !slices.Contains(told, p.Code) }
	screen := cmdline.ScreenOf(a, a.Env.Err)
	for _, line := range verdict.Lines(show) {
		a.Errorf("%s\n", screen.Line(" "+session.Printable(line)))
	}
}
