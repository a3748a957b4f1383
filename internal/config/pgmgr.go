package config

import (
	"cmp"
	"maps"
	"os/user"

	"github.com/pgregent/regent/pgmgr"
)

// ForAgent converts PostgreSQL's settings to pgmgr's configuration.
func (s Settings) ForAgent(local *Config, d Dynamic) pgmgr.Config {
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

// ForRestore returns what a restore beside the agent needs. owner is the superuser if none is configured.
func (s Settings) ForRestore(local *Config, owner string) pgmgr.Config {
	p := s.Postgres
	cfg := pgmgr.Config{
		BinDir: p.BinDir, BinName: p.BinName, DataDir: p.DataDir, RunDir: local.Regent.RunDir,
		ConfigDir: p.ConfigDir, ConfigBaseName: p.ConfigBaseName, Copies: p.CreateReplicaMethods,
		Scope: local.Scope, Port: local.Postgres.Port, Parameters: p.Parameters, RecoveryConf: p.RecoveryConf, Primary: p.Primary,
		Superuser: pgmgr.Credentials{Username: cmp.Or(p.Superuser.Username, owner)}, Bootstrap: local.Bootstrap.Method,
	}
	for _, param := range s.CommandLine {
		cfg.Parameters[param.Key] = param.Value
	}
	return cfg
}

// ForInspection returns what pgmgr.Inspect needs to log in as the agent does.
func (p Postgres) ForInspection() pgmgr.Config {
	cfg := pgmgr.Config{
		DataDir: p.DataDir, ListenAddresses: p.ListenAddresses, Port: p.Port, UseUnixSocket: p.UseUnixSocket, Database: p.Database,
		Parameters: p.Parameters, ConnectHost: p.ConnectAddress.Host, Superuser: p.Superuser.Login(),
	}
	cfg.Superuser.Krb = p.KrbSrvName
	if !p.UseUnixSocket {
		cfg.LocalHost = p.LocalHost
	}
	return cfg
}

// ForPrograms returns what is needed to run PostgreSQL's tools on the data directory.
func (p Postgres) ForPrograms() pgmgr.Config {
	return pgmgr.Config{BinDir: p.BinDir, BinName: p.BinName, DataDir: p.DataDir}
}
