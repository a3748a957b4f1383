package plan

import (
	"cmp"
	"net"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A Cluster is what `regent init` plans and `regent join` installs. The agent never sees it: it gets an ordinary patroni.yml.

// The roles that the agents use.
const (
	Superuser   = "postgres"
	Replication = "replicator"
)

// Clients names the bundle for applications' and monitoring hosts. No host can have this name.
const Clients = "clients"

// Monitoring names that bundle without the application's password. A host of this name takes its place.
const Monitoring = "monitoring"

// Cluster is the description of a cluster. Only its Settings can have secrets.
type Cluster struct {
	Name string `yaml:"name"`
	// ID tells apart clusters of the same name.
	ID    string `yaml:"id"`
	Hosts []Host `yaml:"hosts"`
	// Clients are the networks from which applications may connect.
	Clients []string `yaml:"clients,omitempty,flow"`
	// Names are further names or addresses in every member's certificate, such as a load balancer's.
	Names []string `yaml:"names,omitempty,flow"`
	Ports Ports    `yaml:"ports,flow"`
	// Postgres is the major version. With 0, each host uses the one that it has.
	Postgres int `yaml:"postgres,omitempty"`

	Creation Creation `yaml:"creation"`
	Catalog  `yaml:",inline"`
	Backups  Backups `yaml:"backups,omitempty"`
	// Etcd and Consul are URLs. Without either, the cluster uses the embedded store.
	Etcd   []string `yaml:"etcd,omitempty,flow"`
	Consul string   `yaml:"consul,omitempty"`

	// LimitMemberSlots is the members' regent.limit_member_slots. With nil, each host has the default of its first join.
	LimitMemberSlots *bool `yaml:"limit_member_slots,omitempty"`
	// OneStandby and BothLoopbacks are the routers' settings of these names. Nil means the same.
	OneStandby    *bool `yaml:"one_standby,omitempty"`
	BothLoopbacks *bool `yaml:"both_loopbacks,omitempty"`

	// Pool gives the applications' hosts a PgBouncer. Its port and size are 0 for the defaults.
	Pool     bool `yaml:"pool,omitempty"`
	PoolPort int  `yaml:"pool_port,omitempty"`
	PoolSize int  `yaml:"pool_size,omitempty"`
	// TakeoverAfter is regent.takeover_after of the dynamic configuration, or 0.
	TakeoverAfter int `yaml:"takeover_after,omitempty"`
	// Dynamic is the rest of that configuration, apart from the parameters and rules of Settings.
	Dynamic Tree `yaml:"dynamic,omitempty"`
	// ShutOut are the addresses of former hosts, from which PostgreSQL accepts no login.
	ShutOut []string `yaml:"shut_out,omitempty,flow"`

	CertificateDays int `yaml:"certificate_days"`
	// AuthorityKey is the path of the key of the user's own certificate authority.
	AuthorityKey string `yaml:"authority_key,omitempty"`

	// SSHUser is the login of `regent apply`. AppHosts and MonitoringHosts are ssh's destinations. No bundle has these.
	SSHUser         string   `yaml:"ssh_user,omitempty"`
	AppHosts        []string `yaml:"app_hosts,omitempty,flow"`
	MonitoringHosts []string `yaml:"monitoring_hosts,omitempty,flow"`

	// StandbyOf is set if the cluster is created as a standby cluster. It stays after a promotion.
	StandbyOf *Remote `yaml:"standby_of,omitempty"`
	// CloneOf is set until the cluster has been created from another one's backups.
	CloneOf *Origin `yaml:"clone_of,omitempty"`

	// Settings are for all members.
	Settings `yaml:",inline"`
}

// Host is a member or a witness.
type Host struct {
	Name    string `yaml:"name"`
	Address string `yaml:"address"`
	Site    string `yaml:"site,omitempty"`
	Witness bool   `yaml:"witness,omitempty"`
	// Voter is set for the voters of the embedded store.
	Voter bool `yaml:"voter,omitempty"`
	// SSH is the destination for `regent apply`, if that is not the address. No bundle has it.
	SSH string `yaml:"ssh,omitempty"`
	// Settings are for this member alone.
	Settings `yaml:",inline"`
}

// Remote is the cluster that a standby cluster follows at first, and whose authority and passwords it has.
type Remote struct {
	// Dir is that cluster's directory, relative to this one's. The other fields are copied from it.
	Dir       string   `yaml:"dir"`
	Name      string   `yaml:"name"`
	ID        string   `yaml:"id"`
	Addresses []string `yaml:"addresses,flow"`
	Ports     Ports    `yaml:"ports,flow"`
}

// Origin is the cluster from whose backups a clone begins.
type Origin struct {
	// Dir is that cluster's directory, relative to this one's.
	Dir string `yaml:"dir"`
	// ToTime has its offset. If it is empty, the clone gets the whole archive.
	ToTime string `yaml:"to_time,omitempty"`
}

// Ports are the same on all hosts.
type Ports struct {
	Postgres int `yaml:"postgres"`
	REST     int `yaml:"rest"`
	Raft     int `yaml:"raft"`
}

// Creation has the choices that take effect only when the cluster is created, except for Async.
type Creation struct {
	Database string `yaml:"database"`
	User     string `yaml:"user"`
	Locale   string `yaml:"locale"`
	Async    bool   `yaml:"async,omitempty"`
}

// Secrets are the cluster's passwords and keys. A bundle has only those that its host needs.
type Secrets struct {
	Application string `yaml:"application,omitempty"`
	Superuser   string `yaml:"superuser,omitempty"`
	Replication string `yaml:"replication,omitempty"`
	REST        string `yaml:"rest,omitempty"`
	Raft        string `yaml:"raft,omitempty"`
	// RaftAccepted is the store's other password during a rotation.
	RaftAccepted string `yaml:"raft_accepted,omitempty"`

	// BackupKey encrypts the repository. No rotation replaces it.
	BackupKey string `yaml:"backup_key,omitempty"`

	S3KeyID      string `yaml:"s3_key_id,omitempty"`
	S3Key        string `yaml:"s3_key,omitempty"`
	EtcdUser     string `yaml:"etcd_user,omitempty"`
	EtcdPassword string `yaml:"etcd_password,omitempty"`
	ConsulToken  string `yaml:"consul_token,omitempty"`

	// Sidecar is the pools' login at the members. Until an application's host has left the plan, it follows from Application.
	Sidecar string `yaml:"sidecar,omitempty"`

	// Users has the passwords of the plan's further roles, by their names.
	Users map[string]string `yaml:"users,omitempty"`
	// PoolUsers has the passwords of further roles that may log in through a pool, by their names.
	PoolUsers map[string]string `yaml:"pool_users,omitempty"`
}

// New returns a description with the defaults, and no hosts.
func New(name, id string) Cluster {
	return Cluster{
		Name: name, ID: id, Ports: Ports{Postgres: 5432, REST: 8008, Raft: 2222}, CertificateDays: 730,
		Creation: Creation{Database: name, User: name, Locale: "C.UTF-8"},
	}
}

// Store is the name of the DCS's section in a member's file.
func (c Cluster) Store() string {
	switch {
	case len(c.Etcd) > 0:
		return "etcd3"
	case c.Consul != "":
		return "consul"
	default:
		return "raft"
	}
}

// Stanza is the name of the cluster's backups in pgBackRest's repository.
func (c Cluster) Stanza() string { return cmp.Or(c.Backups.Stanza, c.Name) }

// Host finds a host by its name.
func (c Cluster) Host(name string) (Host, bool) {
	i := slices.IndexFunc(c.Hosts, func(h Host) bool { return h.Name == name })
	if i < 0 {
		return Host{}, false
	}
	return c.Hosts[i], true
}

// For returns the description with only the settings that a host needs, because a setting may hold a secret.
func (c Cluster) For(name string) Cluster {
	if h, known := c.Host(name); !known || h.Witness {
		c.Settings, c.LimitMemberSlots, c.Dynamic, c.ShutOut = Settings{}, nil, nil, nil
		c.Catalog = c.Catalog.WithoutSettings()
	}
	if name != Clients {
		c.OneStandby, c.BothLoopbacks = nil, nil
	}
	c.Hosts, c.AuthorityKey = slices.Clone(c.Hosts), ""
	c.SSHUser, c.AppHosts, c.MonitoringHosts = "", nil, nil
	for i, h := range c.Hosts {
		c.Hosts[i].SSH = ""
		if h.Name != name {
			c.Hosts[i].Settings = Settings{}
		}
	}
	return c
}

// Members are the hosts that run PostgreSQL.
func (c Cluster) Members() []Host { return c.those(func(h Host) bool { return !h.Witness }) }

// Witnesses are the other hosts.
func (c Cluster) Witnesses() []Host { return c.those(func(h Host) bool { return h.Witness }) }

// Voters are the hosts that vote in the embedded store, if the cluster uses that.
func (c Cluster) Voters() []Host {
	return c.those(func(h Host) bool { return h.Voter && c.Store() == "raft" })
}

// Restorer is the member that creates the cluster from a backup. It is the last voter, because the embedded store begins to
// work when that one joins.
func (c Cluster) Restorer() Host {
	all := slices.Concat(c.Members(), slices.DeleteFunc(c.Voters(), func(h Host) bool { return h.Witness }))
	return all[len(all)-1]
}

func (c Cluster) those(keep func(Host) bool) []Host {
	return slices.DeleteFunc(slices.Clone(c.Hosts), func(h Host) bool { return !keep(h) })
}

// AcrossSites reports whether the members are in more than one site.
func (c Cluster) AcrossSites() bool {
	members := c.Members()
	return slices.ContainsFunc(members, func(h Host) bool { return !strings.EqualFold(h.Site, members[0].Site) })
}

// Is reports whether both have the same name and address.
func (h Host) Is(other Host) bool {
	return h.Name == other.Name && sameAddress(h.Address, other.Address)
}

// At is the host's address with a port.
func (h Host) At(port int) string { return net.JoinHostPort(h.Address, strconv.Itoa(port)) }

// Names lists the names of some hosts for a message.
func Names(hosts []Host) string {
	var names []string
	for _, h := range hosts {
		names = append(names, h.Name)
	}
	return strings.Join(names, ", ")
}

// S3 splits the location of a repository in an object store.
func (b Backups) S3() (bucket, dir string, ok bool) {
	rest, ok := strings.CutPrefix(b.To, "s3://")
	bucket, dir, _ = strings.Cut(rest, "/")
	return bucket, path.Clean("/" + dir), ok
}

// Path is the directory of a repository on a network share, or else empty.
func (b Backups) Path() string {
	if !path.IsAbs(b.To) {
		return ""
	}
	return path.Clean(b.To)
}

// Server splits a URL that Check has accepted. A missing scheme is the given one.
func Server(address, scheme string) *url.URL {
	if !strings.Contains(address, "://") {
		address = scheme + "://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return &url.URL{}
	}
	return u
}
