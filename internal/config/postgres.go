package config

import (
	"time"

	"github.com/pgregent/regent/pgmgr"
)

// Postgres is the postgresql section, local or with /config merged into it.
type Postgres struct {
	// ListenAddresses is PostgreSQL's setting of that name, Port the other half of listen.
	ListenAddresses string
	Port            int
	// LocalHost is where the agent itself connects to: the first listen address, or
	// the loopback address when that stands for all.
	LocalHost string
	// ConnectAddress is published to other members. ProxyAddress is zero unless set.
	ConnectAddress, ProxyAddress Address

	DataDir        string
	ConfigDir      string // = DataDir unless set
	ConfigBaseName string // without .conf
	BinDir         string // empty: search $PATH
	// BinName maps a binary's usual name to the name to run. It has only those that differ.
	BinName  map[string]string
	PgPass   string
	Database string

	Superuser, Replication Credentials
	// Rewind is a copy of Superuser if the file has no such role. HasRewind is then false.
	Rewind    Credentials
	HasRewind bool

	UseUnixSocket, UseUnixSocketRepl bool

	// Parameters are PostgreSQL's settings as text (true and false as on and off), in
	// the spelling of the file; a null one is absent. In a local section these are the
	// file's own, in an Effective one what belongs into postgresql.conf.
	Parameters map[string]string
	// PgHBA and PgIdent are complete files; nil leaves the file alone.
	PgHBA, PgIdent []string
	CustomConf     string
	// RecoveryConf holds restore_command and its like.
	RecoveryConf map[string]string

	UsePgRewind                        bool
	RemoveDataDirectoryOnRewindFailure bool
	RemoveDataDirectoryOnDiverged      bool
	PgCtlTimeout                       time.Duration
	// CreateReplicaMethods are tried in this order; there is at least one. The one called basebackup is built in.
	CreateReplicaMethods []pgmgr.Method
	// Basebackup are the allowed options, in order.
	Basebackup []pgmgr.Option
	// RewindOptions are pg_rewind's options, without those that the agent sets itself.
	RewindOptions []pgmgr.Option
	// KrbSrvName is the service's name in Kerberos tickets, for all roles.
	KrbSrvName string
	// Primary, Replica and StandbyLeader apply only in that role.
	Primary, Replica, StandbyLeader pgmgr.Own
	// Callbacks maps on_start, on_stop, on_restart, on_reload, on_role_change to a
	// command line.
	Callbacks              map[string]string
	PrePromote, BeforeStop string
}

// Credentials of one of the roles. All but the first two are libpq's parameters.
type Credentials struct {
	Username string
	Password Secret

	SSLMode, SSLCert, SSLKey, SSLRootCert, SSLCRL, SSLCRLDir string
	SSLPassword                                              Secret
	GSSEncMode, ChannelBinding, SSLNegotiation               string
}

// Param is one parameter of the postmaster's command line.
type Param struct {
	Key   string
	Value string
}

// Login returns the credentials as pgmgr takes them, with the secrets revealed.
func (c Credentials) Login() pgmgr.Credentials {
	return pgmgr.Credentials{
		Username: c.Username, Password: c.Password.Reveal(),
		SSLMode: c.SSLMode, SSLCert: c.SSLCert, SSLKey: c.SSLKey, SSLPassword: c.SSLPassword.Reveal(),
		SSLRootCert: c.SSLRootCert, SSLCRL: c.SSLCRL, SSLCRLDir: c.SSLCRLDir,
		GSSEncMode: c.GSSEncMode, ChannelBinding: c.ChannelBinding, SSLNegotiation: c.SSLNegotiation,
	}
}
