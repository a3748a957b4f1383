package plan

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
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

// The parameters with which a client finds the primary among all members. With libpq's, it gives up on a dead host after
// the retry_timeout that the cluster is created with.
const (
	libpqFailover = "&target_session_attrs=read-write&connect_timeout=2&keepalives_idle=1&keepalives_interval=1&tcp_user_timeout=5000"
	jdbcFailover  = "&targetServerType=primary&connectTimeout=2&tcpKeepAlive=true"
)

// jdbcRouted lets the driver wait as long as the router does. By default it gives up after 5 s without a primary.
const jdbcRouted = "&sslResponseTimeout=60000"

// jdbcUnprepared keeps the driver from preparing a statement on the server at its fifth use.
const jdbcUnprepared = "&prepareThreshold=0"

// URI is the application's connection string for libpq, without a router. password may be empty.
func URI(c Cluster, password string) string { return toMembers(c, password).uri() + libpqFailover }

// login is the application's way to some servers, which share a port.
type login struct {
	Cluster
	password string
	hosts    []string
	port     int
	// root is the file by which their certificates are verified.
	root string
}

func toMembers(c Cluster, password string) login {
	l := login{Cluster: c, password: password, port: c.Ports.Postgres, root: CAFile}
	for _, h := range c.Members() {
		l.hosts = append(l.hosts, h.Address)
	}
	return l
}

func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") } // libpq doesn't decode +

func (l login) verification() string {
	return "sslmode=verify-full&sslrootcert=" + ClientDir(l.Name) + "/" + l.root
}

// location is the part of a URL that all drivers know.
func (l login) location() string {
	var servers []string
	for _, host := range l.hosts {
		servers = append(servers, net.JoinHostPort(host, strconv.Itoa(l.port)))
	}
	return strings.Join(servers, ",") + "/" + escape(l.Creation.Database) + "?" + l.verification()
}

func (l login) uri() string {
	user := escape(l.Creation.User)
	if l.password != "" {
		user += ":" + escape(l.password)
	}
	return "postgresql://" + user + "@" + l.location()
}

func (l login) jdbc() string {
	return "jdbc:postgresql://" + l.location() + "&user=" + escape(l.Creation.User) + "&password=" + escape(l.password)
}

// service is a section of libpq's service file, in which a value is the rest of its line. more continues a URI.
func (l login) service(name, more string) string {
	return fmt.Sprintf("[%s]\nhost=%s\nport=%d\ndbname=%s\nuser=%s\npassword=%s\n%s", name, strings.Join(l.hosts, ","), l.port,
		l.Creation.Database, l.Creation.User, l.password, strings.ReplaceAll(l.verification()+more, "&", "\n"))
}

// DatabasesDir has a directory DATABASE/USER with the connection strings of each further owner and reader.
func DatabasesDir(cluster string) string { return ClientDir(cluster) + "/databases" }

// uris returns the files with connection strings.
func (v view) uris() []File {
	first := v.Cluster.Creation
	files := v.urisIn(ClientDir(v.Cluster.Name), v.Secrets.Application)
	for _, d := range v.Cluster.Databases {
		for _, user := range append([]string{v.Cluster.OwnerOf(d)}, d.Readers...) {
			password, theirs := v.Secrets.Users[user], v
			if user == first.User {
				password = v.Secrets.Application
			}
			theirs.Cluster.Creation.Database, theirs.Cluster.Creation.User = d.Name, user
			if theirs.Cluster.Creation != first {
				files = append(files, theirs.urisIn(DatabasesDir(v.Cluster.Name)+"/"+fileName(d.Name)+"/"+fileName(user), password)...)
			}
		}
	}
	return files
}

// fileName keeps a name from being a path.
func fileName(name string) string { return strings.ReplaceAll(escape(name), ".", "%2E") }

// urisIn returns those of the database and the user in Creation. The members' certificates include localhost.
//
// The service file keeps the password off psql's command line. Its name lacks ".conf", so that join treats an edited one as
// it does an edited uri: a merge could keep a former password.
func (v view) urisIn(dir, password string) []File {
	file := func(name, text string) File { return File{dir + "/" + name, []byte(text + "\n"), RootOnly} }
	name := v.Cluster.Name
	var files []File
	var services []string
	add := func(suffix string, l login, libpq, jdbc string) {
		files = append(files, file("uri"+suffix, l.uri()+libpq), file("jdbc-url"+suffix, l.jdbc()+jdbc))
		services = append(services, l.service(name+suffix, libpq))
	}
	local := func(port int, root string) login {
		return login{v.Cluster, password, []string{"localhost"}, port, root}
	}
	direct := func(suffix string) { add(suffix, toMembers(v.Cluster, password), libpqFailover, jdbcFailover) }
	if v.Router > 0 {
		direct = func(suffix string) { add(suffix, local(int(v.Router), CAFile), "", jdbcRouted) }
	}
	switch {
	case !HasPool(v.Bundle):
		direct("")
	case v.Prepares:
		add("", local(v.Cluster.PoolAt(), PoolCert), "", "")
	default:
		add("", local(v.Cluster.PoolAt(), PoolCert), "", jdbcUnprepared)
	}
	if v.Router > 0 {
		add("-reads", local(int(v.Router)+1, CAFile), "", jdbcRouted)
	}
	if HasPool(v.Bundle) || v.Direct {
		direct("-direct")
	}
	return append(files, file("pg_service", strings.Join(services, "\n\n")))
}
