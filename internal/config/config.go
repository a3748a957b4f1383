package config

import (
	"encoding/json"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr"
)

// Config is the decoded local configuration of one member: its file (or directory, or variable), overridden by the
// environment. An unreadable value has its default here, and Validate reports it. A Config is never modified after
// Load.
type Config struct {
	// Source names where the configuration came from, for messages.
	Source string
	// Scope is the cluster's name, Name this member's.
	Scope string
	Name  events.NodeName
	// Site is empty if the member has none.
	Site events.Site
	// Namespace has one leading slash, no trailing one and no doubled ones; "/" at the root.
	Namespace string

	Log  logging.Options
	REST REST
	Ctl  Ctl
	// Store is the section whose store is used; empty when the file names none. Stores
	// lists all that are given.
	Store      string
	Stores     []string
	Raft       Raft
	Etcd3      Etcd3
	Consul     Consul
	Kubernetes Kubernetes

	Bootstrap Bootstrap
	// Postgres is the local section only. Effective merges it with /config.
	Postgres Postgres
	Watchdog Watchdog
	Tags     events.Tags
	Regent   Regent

	// root is the normalized tree; problems were found while reading it.
	root *yamltree.Node
	// displacedRunDir is the default run directory, if that is not beside the data directory.
	displacedRunDir string
	problems        []Problem
}

// BasicAuth is a user and a password for HTTP. Unset when Username is empty.
type BasicAuth struct {
	Username string
	Password Secret
}

// REST is the HTTP server.
type REST struct {
	// Listen.Host may be empty or *, for every address.
	Listen Address
	// ConnectAddress is what others use; Listen when the file names none.
	ConnectAddress Address
	Auth           BasicAuth
	// SidecarPassword is regent.sidecar_password. With the user SidecarUser, it opens only POST /pooler.
	SidecarPassword Secret
	// CertFile switches to HTTPS. KeyFile is empty when the key is in the same file.
	CertFile, KeyFile string
	KeyFilePassword   Secret
	// Ciphers is a list in OpenSSL's form; empty: the runtime's.
	Ciphers string
	// VerifyClient says which requests need a client certificate signed by CAFile: "none", "optional" (requests that change
	// something) or "required" (all).
	VerifyClient, CAFile string
	// Allowlist limits the requests that change something to these addresses, networks and names. AllowMembers adds the
	// members' hosts. A name that can't be resolved when the settings are applied is retried at each request.
	Allowlist    []string
	AllowMembers bool
	// Headers are added to responses. SecureHeaders are added only over TLS, and override Headers of the same name.
	Headers, SecureHeaders []Header
	// ServerTokens is "original", "minimal" or "productonly".
	ServerTokens string
}

// Header is an HTTP response header. Neither part contains a line break.
type Header struct{ Name, Value string }

// URL is the address published as api_url.
func (r REST) URL() string {
	scheme := "http"
	if r.CertFile != "" {
		scheme = "https"
	}
	return scheme + "://" + r.ConnectAddress.String() + "/patroni"
}

// Ctl is how members and the operator's tool call the HTTP servers.
type Ctl struct {
	// Auth defaults to that of the server.
	Auth     BasicAuth
	Insecure bool
	CACert   string
	// ServerName, if set, is what the members' certificates must name instead of their addresses.
	ServerName string
	// CertFile is the client certificate. KeyFile is empty when the key is in the same file.
	CertFile, KeyFile string
	KeyFilePassword   Secret
}

// Raft is the embedded store.
type Raft struct {
	// SelfAddr is how the other nodes reach this one; zero on a node that doesn't vote.
	SelfAddr Address
	// BindAddr is where to listen; SelfAddr when the file names none.
	BindAddr     Address
	PartnerAddrs []Address
	DataDir      string
	// Password is the cluster secret. Unset or empty: plain text, with a warning.
	Password Secret
	// AcceptPassword is a second secret that is accepted while the secret is being changed.
	AcceptPassword Secret
	// CertFile, KeyFile and CAFile replace the secret. Either all three are set, or none.
	CertFile, KeyFile, CAFile string
	// HeartbeatTimeout, ElectionTimeout and LeaderLeaseTimeout come from regent.raft.
	HeartbeatTimeout, ElectionTimeout, LeaderLeaseTimeout time.Duration
}

// Bootstrap says how a new cluster is created.
type Bootstrap struct {
	// Present is set if the section exists. Without it this member never creates a cluster.
	Present bool
	// DCS is the initial content of /config: a compact JSON mapping with the file's order and key names, or {} if the file
	// has none.
	DCS json.RawMessage
	// Method replaces initdb, unless its Name is empty.
	Method pgmgr.Method
	// InitDB are the allowed options, in order.
	InitDB []pgmgr.Option
	PgHBA  []string
	// PostBootstrap is a command line, split like a shell does, to be run with one more argument.
	PostBootstrap string
	Users         []NewUser
}

// Watchdog is the kernel's device.
type Watchdog struct {
	// Mode is "off", "automatic" or "required".
	Mode   string
	Device string
	// SafetyMargin below zero means half of ttl.
	SafetyMargin time.Duration
	// Driver is empty for the kernel's interface.
	Driver string
}

// Fencing says what stops a primary that has lost its lease.
type Fencing string

// These are the fencing modes.
const (
	// FencingKeeper makes the keeper stop the primary, even if the agent is dead (safety rule S2).
	FencingKeeper Fencing = "keeper"
	// FencingOff leaves it to the agent. If that is dead, two primaries are possible.
	FencingOff Fencing = "off"
)

// Regent holds the settings that Patroni doesn't have.
type Regent struct {
	Fencing Fencing
	// RunDir is never in the data directory.
	RunDir string
	// JournalDir and JournalMaxSize (bytes, all segments together) are the journal's.
	JournalDir     string
	JournalMaxSize int64
	// Compat is "3.0.4" or "4.1": the version of Patroni whose role names are published.
	Compat string
	// VerifyMembers makes the agent verify the certificates of the other members' REST APIs.
	VerifyMembers bool
	// ReinitIfWALRemoved lets the agent replace data that is merely too old to catch up.
	ReinitIfWALRemoved bool
	// LimitMemberSlots lets the agent give up the slot of a member that does not stream, before its WAL fills the disk.
	LimitMemberSlots bool
	// PgBouncer is the pooler on this host.
	PgBouncer PgBouncer
	// Router is read only by `regent router`.
	Router    Router
	Backup    Backup
	Bootstrap Creation
	Container Container
}
