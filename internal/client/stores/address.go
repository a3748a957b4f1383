package stores

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/config"
)

// Address says where a cluster's store is.
type Address struct {
	// Config describes an external store; nil means the embedded one. Addrs and Cluster apply to
	// both kinds, the other fields to the embedded store only.
	Config *config.Config
	// Addrs are the nodes of the embedded store, host:port, or the servers of another one.
	Addrs []string
	// Cluster is the base path of the cluster's keys. If it is empty, any cluster is accepted.
	Cluster string
	// Secret of the cluster; unset: plain text.
	Secret config.Secret
	// Accept is a second secret that nodes may use, while it is being changed.
	Accept config.Secret
	// Files, if set, are certificates that replace the secret.
	Files tlsconf.Files
}

// addressError is a message for the operator in patronictl's style: it begins with a capital letter.
type addressError string

func (e addressError) Error() string { return string(e) }

func fail(format string, args ...any) error { return addressError(fmt.Sprintf(format, args...)) }

// AddressOf returns the address of the store that c names. scope is the cluster's name, and may be empty.
func AddressOf(c *config.Config, scope string) (Address, error) {
	at := baseAddress(c, scope)
	switch {
	case !slices.Contains(Names(), c.Store):
		return at, notBuiltIn(c.Store, "of "+c.Source)
	case c.Store != "raft":
		return at.outside(c)
	}
	for _, addr := range append([]config.Address{c.Raft.SelfAddr}, c.Raft.PartnerAddrs...) {
		if s := addr.String(); s != "" {
			at.Addrs = append(at.Addrs, s)
		}
	}
	if len(at.Addrs) == 0 {
		return at, fail("The section `raft:` of %s names neither self_addr nor partner_addrs", c.Source)
	}
	return at, nil
}

// baseAddress has the cluster's path and the embedded store's credentials, but no server yet.
func baseAddress(c *config.Config, scope string) Address {
	at := Address{Secret: c.Raft.Password, Accept: c.Raft.AcceptPassword, Files: RaftSecurity(c.Raft).Files}
	if scope != "" {
		at.Cluster = dcs.BasePath(c.Namespace, scope)
	}
	return at
}

func notBuiltIn(store, where string) error {
	return fail("The store `%s` %s isn't built in yet. Available implementations: %s. `regent dcs import` brings a cluster to one of them",
		store, where, strings.Join(Names(), ", "))
}

// outside completes the address of an external store. Such a store serves many clusters, so the cluster must be named.
func (at Address) outside(c *config.Config) (Address, error) {
	if at.Cluster == "" && c.Scope != "" {
		at.Cluster = dcs.BasePath(c.Namespace, c.Scope)
	}
	if at.Cluster == "" {
		return at, fail("The store `%s` may hold several clusters: name one as an argument, or as scope in the file", c.Store)
	}
	at.Config, at.Addrs = c, []string{c.Store}
	if c.Store == "etcd3" && len(c.Etcd3.Endpoints) > 0 {
		at.Addrs = c.Etcd3.Endpoints
	}
	if name := cmp.Or(c.Consul.URL, c.Consul.Host); c.Store == "consul" && name != "" {
		at.Addrs = []string{name}
	}
	return at, nil
}

// ParseAddress reads scheme://host:port[,host:port…][/namespace]. What else is needed, such as
// passwords and certificates, comes from the file's section. A namespace means nothing to
// the embedded store, which holds one cluster.
func ParseAddress(raw string, c *config.Config, scope string) (Address, error) {
	at := baseAddress(c, scope)
	scheme, rest, ok := strings.Cut(raw, "://")
	if host, _, _ := strings.Cut(raw, "/"); !ok && strings.HasSuffix(host, ":8500") {
		scheme, rest = "consul", raw
	} else if !ok {
		return at, fail("The store's address %s has no scheme: write raft://HOST:PORT, etcd3://HOST:PORT or consul://HOST:PORT", raw)
	}
	switch scheme {
	case "raft", "etcd", "etcd3", "consul", "zookeeper", "exhibitor":
		if !slices.Contains(Names(), scheme) {
			return at, notBuiltIn(scheme, "of "+raw)
		}
	default:
		return at, fail("Unknown dcs scheme: %s", scheme)
	}
	rest, namespace, named := strings.Cut(rest, "/")
	addrs := strings.Split(rest, ",")
	for i, addr := range addrs {
		addrs[i] = strings.TrimSpace(addr)
		usual := map[string]string{"etcd3": ":2379", "consul": ":8500"}[scheme]
		if !strings.Contains(addrs[i], ":") || strings.HasSuffix(addrs[i], "]") {
			addrs[i] += usual
		}
		host, port, err := net.SplitHostPort(addrs[i])
		if err != nil || host == "" || port == "" {
			return at, fail("The store's address %s holds %q, which is not HOST:PORT", raw, addr)
		}
	}
	at.Addrs = addrs
	if scheme == "raft" {
		return at, nil
	}
	changed := *c
	changed.Store = scheme
	if scheme == "consul" {
		changed.Consul.URL, changed.Consul.Host = "", addrs[0]
	}
	if scheme == "etcd3" {
		changed.Etcd3.SRV, changed.Etcd3.Endpoints = "", nil
		for _, addr := range addrs {
			changed.Etcd3.Endpoints = append(changed.Etcd3.Endpoints, cmp.Or(changed.Etcd3.Protocol, "http")+"://"+addr)
		}
	}
	if named && namespace != "" && scope != "" {
		at.Cluster = dcs.BasePath(namespace, scope)
	}
	return at.outside(&changed)
}
