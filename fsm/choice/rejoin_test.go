package choice

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhetherAMemberFollowsIsRewoundOrIsCopied(t *testing.T) {
	const follow, rewind, clone, wait = events.VerdictFollow, events.VerdictRewind, events.VerdictClone, events.VerdictWait
	type facts = []func(*Comparison)
	var (
		differs       = func(c *Comparison) { c.Why = "forked" }
		oneTimeline   = func(c *Comparison) { c.LocalTimeline = 2 }
		interrupted   = func(c *Comparison) { c.Interrupted = "half rewound" }
		endedRecovery = func(c *Comparison) { c.EndedRecovery = true }
		unpromoted    = func(c *Comparison) { c.UpstreamRecovering = true }
		mayBeStandby  = func(c *Comparison) { c.Upstream.Recovering = true }
		standby       = func(c *Comparison) { unpromoted(c); mayBeStandby(c) }
		remote        = func(c *Comparison) { c.Upstream.Remote = true }
		trails        = func(c *Comparison) { c.Trails = true }
		historyFiles  = func(c *Comparison) { c.OnlyHistoryFiles = true }
		sameNumber    = func(c *Comparison) { c.SameNumber = true }
		unreplayed    = func(c *Comparison) { c.OnlyUnreplayed = true }
		forbidden     = func(c *Comparison) { c.UsePgRewind = false }
		noHints       = func(c *Comparison) { c.CanRewind = false }
		noCheckpoint  = func(c *Comparison) { c.CheckpointPending = true }
	)
	for name, c := range map[string]struct {
		facts   facts
		verdict events.Verdict
		// onlyWAL is set if the rewind only removes WAL or history files.
		onlyWAL bool
		why     string
	}{
		"before the fork":             {nil, follow, false, "timeline 1 doesn't go beyond 0/10,"},
		"on the upstream's timeline":  {facts{oneTimeline}, follow, false, "both are on timeline 2"},
		"no remedy is needed":         {facts{historyFiles, sameNumber, unreplayed, forbidden, noHints, noCheckpoint}, follow, false, "0/10"},
		"a standby leader":            {facts{standby}, follow, false, "0/10"},
		"a standby leader that lags":  {facts{standby, trails, endedRecovery}, follow, false, "b is a standby that has not yet received"},
		"a leader still in recovery":  {facts{unpromoted, trails, endedRecovery}, wait, false, "b is still in recovery"},
		"an interrupted rewind":       {facts{interrupted, unpromoted}, clone, false, "the data directory was half rewound"},
		"recovered, and not diverged": {facts{endedRecovery}, clone, false, "can't follow b"},

		"diverged":                     {facts{differs}, rewind, false, "forked"},
		"recovered, and diverged":      {facts{differs, endedRecovery}, rewind, false, "forked"},
		"from a standby that lags":     {facts{differs, standby, trails, sameNumber}, clone, false, "forked; pg_rewind can't tell"},
		"only history files":           {facts{differs, historyFiles, sameNumber, forbidden}, rewind, true, "forked; the data has no change"},
		"two timelines of one number":  {facts{differs, sameNumber, unreplayed}, clone, false, "forked; pg_rewind can't tell"},
		"only unreplayed WAL":          {facts{differs, unreplayed, forbidden, noHints, noCheckpoint}, rewind, true, "forked; this delayed"},
		"without use_pg_rewind":        {facts{differs, forbidden, noCheckpoint}, clone, false, "forked; pg_rewind isn't allowed"},
		"without wal_log_hints":        {facts{differs, noHints, noCheckpoint}, clone, false, "forked; pg_rewind needs"},
		"before the first checkpoint":  {facts{differs, noCheckpoint}, wait, false, "b hasn't had its first checkpoint on timeline 2"},
		"before a remote standby's":    {facts{differs, noCheckpoint, standby, remote}, wait, false, "first checkpoint"},
		"before the standby leader's":  {facts{differs, noCheckpoint, standby}, rewind, false, "forked"},
		"a standby leader is promoted": {facts{differs, noCheckpoint, mayBeStandby}, wait, false, "first checkpoint"},
	} {
		f := Comparison{
			LocalTimeline: 1, UpstreamTimeline: 2, ForkLSN: 0x10,
			Upstream: events.Upstream{Name: "b"}, UsePgRewind: true, CanRewind: true,
		}
		for _, change := range c.facts {
			change(&f)
		}
		got, want := Rejoin(f), f.Divergence
		want.Verdict, want.Unreplayed, want.Why = c.verdict, c.onlyWAL, got.Why
		if !reflect.DeepEqual(got, want) || !strings.Contains(got.Why, c.why) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// All combinations are tried. Only those in the table may delete data.
func TestWhichFreshFactsConfirmADeletion(t *testing.T) {
	type row struct {
		cause   events.ReplaceCause
		verdict events.Verdict
		// with lists the facts that hold: u for unreplayed, r for rewound, g for gone.
		with string
	}
	all := []string{"", "u", "r", "g", "ur", "ug", "rg", "urg"}
	deletes := map[row][]string{
		{cause: events.ReplaceDiverged, verdict: events.VerdictClone}:    all,
		{cause: events.ReplaceDiverged, verdict: events.VerdictRewind}:   {"", "r", "g", "rg"},
		{cause: events.ReplaceRewound, verdict: events.VerdictFollow}:    {"r", "ur", "rg", "urg"},
		{cause: events.ReplaceWALRemoved, verdict: events.VerdictFollow}: {"g", "ug", "rg", "urg"},
	}
	causes := []events.ReplaceCause{events.ReplaceDiverged, events.ReplaceRewound, events.ReplaceWALRemoved, events.ReplaceRequested, "new"}
	verdicts := []events.Verdict{events.VerdictFollow, events.VerdictRewind, events.VerdictClone, events.VerdictWait, ""}
	for _, cause := range causes {
		for _, verdict := range verdicts {
			for _, with := range all {
				d := events.Divergence{Verdict: verdict, Why: "compared", Unreplayed: strings.Contains(with, "u")}
				err := ConfirmDeletion(cause, d, strings.Contains(with, "r"), strings.Contains(with, "g"))
				if want := slices.Contains(deletes[row{cause: cause, verdict: verdict}], with); (err == nil) != want {
					t.Errorf("%+v: %v", row{cause, verdict, with}, err)
				}
				blamesWAL := cause == events.ReplaceWALRemoved && verdict == events.VerdictFollow
				if err != nil && strings.Contains(err.Error(), "may have the WAL") != blamesWAL {
					t.Errorf("%+v has the wrong reason: %v", row{cause, verdict, with}, err)
				}
			}
		}
	}
}
