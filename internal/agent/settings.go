package agent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// Translate merges a member's file with the dynamic configuration, and returns the settings for the state machine and
// for package pgmgr. dynamic is a JSON mapping. If it is nil, the file's bootstrap.dcs is used. Patroni's rules for the
// timings apply while any member runs Patroni (S7). The error names every invalid setting. The problems list what was
// adjusted or ignored.
func Translate(local *config.Config, dynamic []byte, patroni bool) (events.Settings, pgmgr.Config, []config.Problem, error) {
	return TranslatePreread(nil, local, dynamic, patroni)
}

// TranslatePreread is Translate for a dynamic configuration that may have been parsed already.
func TranslatePreread(
	known *config.Preread, local *config.Config, dynamic []byte, patroni bool,
) (events.Settings, pgmgr.Config, []config.Problem, error) {
	shares := len(dynamic) > 0
	if !shares {
		dynamic = local.Bootstrap.DCS
	}
	d, problems := known.ParseDynamic(dynamic)
	if err := config.Errors(problems); err != nil {
		return events.Settings{}, pgmgr.Config{}, nil, err
	}
	timings, adjusted := d.Timings(config.TimingRule{Patroni: patroni, Store: local.Store})
	problems = append(problems, adjusted...)
	pg, more := config.Effective(local, d, 0)
	problems = append(problems, more...)
	shared, err := dcs.CompactJSON(local.Bootstrap.DCS)
	if err != nil {
		shared = json.RawMessage("{}")
	}
	set := events.Settings{
		TTL: timings.TTL, LoopWait: timings.LoopWait, RetryTimeout: timings.RetryTimeout,
		PrimaryStartTimeout: d.PrimaryStartTimeout, PrimaryStopTimeout: d.PrimaryStopTimeout, MaximumLagOnFailover: d.MaximumLagOnFailover,
		CheckTimeline: d.CheckTimeline, MaxTimelinesHistory: d.HistoryLimit(local.Store), MemberSlotsTTL: d.MemberSlotsTTL,
		Failsafe: d.FailsafeMode, Sync: d.SynchronousMode != "off", SyncStrict: d.SynchronousModeStrict, MaximumLagOnSync: d.MaximumLagOnSyncnode,
		// The file's bootstrap.dcs can't tell whether maintenance mode is on.
		Pause: d.Pause && shares, FencingOff: d.Fencing(local) == config.FencingOff, UseSlots: d.UseSlots, UsePgRewind: pg.Postgres.UsePgRewind,
		SyncCount: d.SynchronousNodeCount, SyncQuorum: d.SynchronousMode == "quorum", TakeoverAfter: d.TakeoverUnder(timings),
		TakeoverInFailsafe: d.TakeoverInFailsafe, ReinitIfWALRemoved: local.Regent.ReinitIfWALRemoved,
		RaceBackoff: d.PrimaryRaceBackoff, Site: local.Site, CrossSite: d.CrossSite, SiteCascade: d.SiteCascade,
		// The option for a failed rewind applies only if pg_rewind is used.
		RemoveDataDir: pg.Postgres.RemoveDataDirectoryOnDiverged || pg.Postgres.UsePgRewind && pg.Postgres.RemoveDataDirectoryOnRewindFailure,
		StopWait:      d.StopWait, StallTimeout: d.StallTimeout, MayBootstrap: local.Bootstrap.Present, Tags: local.Tags,
		ConnURL: serverURL(local.Postgres.ConnectAddress, local), ProxyURL: proxyURL(local), Port: local.Postgres.Port, APIURL: local.REST.URL(),
		BootstrapConfig: string(shared),
		Callbacks:       slices.Sorted(maps.Keys(pg.Postgres.Callbacks)),
		Restores: slices.ContainsFunc(pg.Postgres.CreateReplicaMethods,
			func(m pgmgr.Method) bool { return m.NoLeader && m.Command != "" }),
	}
	server := pg.ForAgent(local, d)
	server.StallTimeout = max(10*timings.TTL, 20*time.Second)
	set.LimitMemberSlots, server.MeasureWALSpace = local.Regent.LimitMemberSlots, local.Regent.LimitMemberSlots
	problems = append(problems, translateSlots(d, &set, &server)...)
	translateStandby(pg, &set, &server)
	set.ByRole = server.DiffersByRole()
	return set, server, problems, nil
}

// proxyURL returns the URL of this member's connection pooler, or "" if it has none.
func proxyURL(c *config.Config) string {
	if c.Postgres.ProxyAddress == (config.Address{}) {
		return ""
	}
	return serverURL(c.Postgres.ProxyAddress, c)
}

// serverURL returns the URL that others connect to. It contains no credentials.
func serverURL(at config.Address, c *config.Config) string {
	return fmt.Sprintf("postgres://%s/%s", at, cmp.Or(c.Postgres.Database, "postgres"))
}
