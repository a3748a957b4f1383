package succession

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// promotedByHand has b on a timeline of its own, which forks before the position of c.
func promotedByHand(r *Race, _ *events.Peer) {
	r.Wrote, r.Last.Leader = true, "a"
	r.Postgres.Timeline, r.Postgres.Parent, r.Postgres.ForkedAt = 2, 1, 99
}

// cPromotedByHand is the same of c.
func cPromotedByHand(_ *Race, c *events.Peer) { c.Timeline, c.LeftHistoryAt, c.Position = 2, 99, 500 }

func onSecondTimeline(r *Race, _ *events.Peer) {
	r.View.History = events.History{Version: 4, Lines: []events.HistoryLine{{Timeline: 1, LSN: 99}}}
}

func TestWhenAMemberGivesWayBecauseItWasPromotedByHand(t *testing.T) {
	const givesWay = "c has the cluster's WAL"
	for name, c := range map[string]struct {
		change raceChange
		want   string
	}{
		"its own WAL goes further":      {func(r *Race, _ *events.Peer) { r.Position = 500 }, givesWay},
		"the peer ends at the fork":     {func(_ *Race, c *events.Peer) { c.Position = 99 }, ""},
		"the peer has followed it":      {laterTimeline, ""},
		"it was the last leader":        {func(r *Race, _ *events.Peer) { r.Last.Leader = "b" }, ""},
		"it remembers no leader":        {func(r *Race, _ *events.Peer) { r.Last.Leader = "" }, ""},
		"it has received that timeline": {func(r *Race, _ *events.Peer) { r.Wrote = false }, ""},
		"the cluster is on it":          {onSecondTimeline, ""},
		"the store is behind":           {func(r *Race, _ *events.Peer) { r.Forgotten = true }, ""},
		"it is a standby cluster":       {func(r *Race, _ *events.Peer) { r.StandbyCluster = true }, ""},
		"the sync key names both":       {func(r *Race, _ *events.Peer) { r.synchronous("b", "c") }, ""},
	} {
		checkVerdict(t, name, changed(promotedByHand, c.change), c.want)
	}
}

func TestAPeerThatWasPromotedByHandGoesFirstOnlyIfItLacksNothing(t *testing.T) {
	const later = "c is on timeline"
	checkVerdict(t, "it lacks WAL", changed(cPromotedByHand), "")
	checkVerdict(t, "it has as much", changed(cPromotedByHand, func(_ *Race, c *events.Peer) { c.LeftHistoryAt = 100 }), later)
	checkVerdict(t, "this member is on an older timeline", changed(cPromotedByHand, onSecondTimeline), later)
}
