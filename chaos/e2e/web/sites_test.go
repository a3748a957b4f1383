package web

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

func TestEverySurfaceKnowsTheSites(t *testing.T) {
	o := unhurried()
	o.Sync, o.Shared = true, "synchronous_cross_site: remote_only"
	l := start(t, o)
	primary, replicas := l.whole()
	l.allName(primary, health.SiteMissing, "no site")

	reload := func(n *sandbox.Node, from, to string) {
		testcluster.Must(t, n.AmendConfig(from, to))
		l.Regent(n, "", "reload", "demo", n.Name(), "--force")
	}
	for n, site := range map[*sandbox.Node]string{primary: "east", replicas[0]: "north", replicas[1]: "west"} {
		reload(n, "\npostgresql:\n", "\nsite: "+site+"\npostgresql:\n")
	}
	l.assessed(replicas[0], func(a health.Assessment) bool {
		return a.Severity < health.Warning && len(a.Sites) == 3 &&
			!slices.ContainsFunc(a.Sites, func(s health.SiteLoss) bool { return s.Verdict() != "survives" })
	})
	says(t, l.Regent(primary, "", "raft", "member", "list"), `\| Site +\| Member`, `\| east +\| `+primary.Name())

	reload(replicas[0], "site: north", "site: east")
	l.allName(primary, health.SiteStoreMajority, "would not survive the loss of the site east")
	await(t, func() string {
		_, page := get(primary.RESTURL() + "/ui")
		if !strings.Contains(page, "If it were lost: outage.") || strings.Contains(page, "Site north") {
			return "the page doesn't show the two sites:\n" + page
		}
		// The Raft leader leaves the primary's site.
		voters := l.typed(primary, "raft", "member", "list")
		if !slices.ContainsFunc(strings.Split(voters, "\n"), func(row string) bool {
			return strings.HasPrefix(row, "| west ") && strings.Contains(row, "| leader ")
		}) {
			return voters
		}
		return ""
	})
}
