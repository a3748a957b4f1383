package agent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os/user"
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
	server := postgresConfig(local, d, pg)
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

// postgresConfig converts PostgreSQL's settings to pgmgr's configuration.
func postgresConfig(local *config.Config, d config.Dynamic, s config.Settings) pgmgr.Config {
	p := s.Postgres
	params := make(map[string]string, len(p.Parameters)+len(s.CommandLine))
	maps.Copy(params, p.Parameters)
	for _, c := range s.CommandLine {
		if c.Key != "listen_addresses" && c.Key != "port" && c.Key != "cluster_name" {
			params[c.Key] = c.Value
		}
	}
	if s.DefaultLocks {
		delete(params, "max_locks_per_transaction") // pgmgr knows the server's version
	}
	out := pgmgr.Config{
		BinDir: p.BinDir, BinName: p.BinName, DataDir: p.DataDir, RunDir: local.Regent.RunDir,
		ConfigDir: p.ConfigDir, ConfigBaseName: p.ConfigBaseName,
		Scope: local.Scope, Name: string(local.Name),
		ListenAddresses: local.Postgres.ListenAddresses, Port: local.Postgres.Port, ConnectHost: local.Postgres.ConnectAddress.Host,
		UseUnixSocket: p.UseUnixSocket, UseUnixSocketRepl: p.UseUnixSocketRepl, Database: p.Database,
		Superuser: p.Superuser.Login(), Replication: p.Replication.Login(),
		Primary: p.Primary, Replica: p.Replica,
		Parameters: params, PgHBA: p.PgHBA, PgIdent: p.PgIdent, BootstrapHBA: local.Bootstrap.PgHBA,
		CustomConf: p.CustomConf, RecoveryConf: p.RecoveryConf,
		InitDB: local.Bootstrap.InitDB, Basebackup: p.Basebackup, RewindOptions: p.RewindOptions, PgPassFile: p.PgPass,
		Sync: d.SynchronousMode != "off", SyncStrict: d.SynchronousModeStrict,
		ArchiveKeep: d.ArchiveKeepSize, SaveLostRows: d.SaveLostRows,
		UseSlots: d.UseSlots, UsePgRewind: p.UsePgRewind, StartTimeout: p.PgCtlTimeout,
		Bootstrap: local.Bootstrap.Method, PostBootstrap: local.Bootstrap.PostBootstrap,
		BootstrapCheck: local.Regent.Bootstrap.Check, BootstrapTarget: local.Regent.Bootstrap.Restore,
		AcceptGap: local.Regent.Bootstrap.DiscardWrites,
		Callbacks: p.Callbacks, PrePromote: p.PrePromote, BeforeStop: p.BeforeStop, Copies: p.CreateReplicaMethods,
	}
	for _, u := range local.Bootstrap.Users {
		out.Users = append(out.Users, pgmgr.User{Login: pgmgr.Credentials{Username: u.Name, Password: u.Password.Reveal()}, Options: u.Options})
	}
	if !p.UseUnixSocket {
		out.LocalHost = local.Postgres.LocalHost
	}
	if p.HasRewind {
		out.Rewind = p.Rewind.Login()
	}
	if out.Superuser.Username == "" {
		out.Superuser.Username = systemUser()
	}
	for _, c := range []*pgmgr.Credentials{&out.Superuser, &out.Replication, &out.Rewind} {
		c.Krb = p.KrbSrvName
	}
	return out
}

// systemUser returns the operating system user that runs the agent and PostgreSQL. Peer authentication admits this
// name.
func systemUser() string {
	u, err := user.Current()
	if err != nil {
		return "" // an empty name is rejected later if it is needed
	}
	return u.Username
}
