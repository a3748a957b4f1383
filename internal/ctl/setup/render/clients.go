package render

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/pgregent/regent/internal/ctl/setup/bundle"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// RouterPort is the first of a router's three ports. NoRouter means that the host has none, and 0 that this is undecided.
type RouterPort int

// The ports with a meaning.
const (
	NoRouter      RouterPort = -1
	DefaultRouter RouterPort = 5000
)

// Addresses returns those for writes, reads and metrics.
func (p RouterPort) Addresses() (all []string) {
	for i := range 3 {
		all = append(all, fmt.Sprint("127.0.0.1:", int(p)+i))
	}
	return all
}

// RouterFile has the settings of a cluster's router.
func RouterFile(cluster string) string { return ClientDir(cluster) + "/router.yml" }

// URI is the application's connection string for libpq. It finds the primary among all members, and gives up on a dead
// host after the retry_timeout that the cluster is created with. password may be empty.
func URI(c spec.Cluster, password string) string {
	var hosts []string
	for _, h := range c.Members() {
		hosts = append(hosts, h.At(c.Ports.Postgres))
	}
	return uriOf(c, password, strings.Join(hosts, ",")) +
		"&target_session_attrs=read-write&connect_timeout=2&keepalives_idle=1&keepalives_interval=1&tcp_user_timeout=5000"
}

// uriOf has only parameters that other drivers than libpq know too.
func uriOf(c spec.Cluster, password, hosts string) string {
	escape := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") } // libpq doesn't decode +
	login := escape(c.Creation.User)
	if password != "" {
		login += ":" + escape(password)
	}
	return fmt.Sprintf("postgresql://%s@%s/%s?sslmode=verify-full&sslrootcert=%s/%s",
		login, hosts, escape(c.Creation.Database), ClientDir(c.Name), bundle.CA)
}

// uris returns the files with connection strings. The members' certificates include localhost.
func (v view) uris() []File {
	file := func(name, uri string) File { return File{v.ClientFile(name), []byte(uri + "\n"), RootOnly} }
	routed := func(port RouterPort) string {
		return uriOf(v.Cluster, v.Secrets.Application, fmt.Sprintf("localhost:%d", port))
	}
	if v.Router <= 0 {
		return []File{file("uri", URI(v.Cluster, v.Secrets.Application))}
	}
	return []File{file("uri", routed(v.Router)), file("uri-reads", routed(v.Router+1))}
}
