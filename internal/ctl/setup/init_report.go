package setup

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/ctl/session"
	"github.com/pgregent/regent/internal/ctl/setup/plan"
	"github.com/pgregent/regent/internal/ctl/setup/render"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// report prints what init has done, and what the user has to do next.
func report(a *session.App, dir string, r plan.Result) {
	c := r.Cluster
	a.Printf("The cluster %s is planned in %s. Keep that directory private, and keep a copy away from the members:\n"+
		"you need it to add a host, to renew the certificates, and to restore.\n\n", c.Name, dir+"/")
	for _, line := range summary(r) {
		a.Printf("  %-13s %s\n", line[0], line[1])
	}
	switch {
	case r.Before == nil:
		a.Printf("\nInstall the packages on each host. Then copy its archive there, and join:\n\n")
	case slices.ContainsFunc(r.Changed, func(name string) bool { return name != spec.Clients }):
		a.Printf("\nCopy these archives to their hosts, and join, one host after the other. PostgreSQL keeps running:\n\n")
	default:
		a.Printf("\nThis has changed nothing for the members.\n")
	}
	for _, name := range r.Changed {
		if h, isHost := c.Host(name); isHost {
			address := h.Address
			if ip, err := netip.ParseAddr(address); err == nil && ip.Is6() {
				address = "[" + address + "]"
			}
			a.Printf("  scp %s && ssh -t %s sudo regent join %s.tar\n",
				shellquote.Join(filepath.Join(dir, name+".tar"), address+":"), h.Address, name)
		}
	}
	if slices.Contains(r.Changed, spec.Clients) {
		a.Printf("\nOn the hosts of applications and of Prometheus, join with %s. It has only the application's password,\n"+
			"and sets up a router that leads to the primary.\n",
			filepath.Join(dir, spec.Clients+".tar"))
	}
	a.Printf("\nWithout a router, libpq connects with this string. The password is `application` in %s:\n\n  %s\n",
		filepath.Join(dir, "secrets.yml"), render.URI(c, ""))
	for _, text := range warnings(r, dir) {
		a.Errorf("\nWarning: %s\n", text)
	}
}

func summary(r plan.Result) [][2]string {
	c := r.Cluster
	store := map[string]string{
		"raft": "embedded, with the voters " + spec.Names(c.Voters()), "etcd3": "etcd at " + strings.Join(c.Etcd, ", "),
		"consul": "Consul at " + c.Consul,
	}[c.Store()]
	replication := "synchronous: a commit waits for one standby"
	switch {
	case c.Creation.Async:
		replication = "asynchronous: a failover can lose the last commits"
	case c.AcrossSites():
		replication += " in another site"
	}
	backups := "none"
	if c.Backups.To != "" {
		backups = "nightly with pgBackRest, to " + c.Backups.To
	}
	return [][2]string{
		{"Members", spec.Names(c.Members())}, {"DCS", store}, {"Replication", replication}, {"Backups", backups},
		{"Certificates", "valid until " + r.Expires.Format(time.DateOnly)},
	}
}

func warnings(r plan.Result, dir string) (all []string) {
	c := r.Cluster
	warn := func(applies bool, format string, args ...any) {
		if applies {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	warn(c.Backups.To == "", "this cluster has no backups, and standbys do not replace them. Add --backups.")
	warn(len(c.Clients) == 0, "applications can connect only from the members' own hosts. Add --clients.")
	warn(len(c.Members()) == 1, "a cluster with one member cannot fail over.")
	warn(c.AcrossSites() && c.DecisiveSite() != "", "the site %s has most of the voters, so its loss stops the cluster. "+
		"Add a witness in a third site.", c.DecisiveSite())
	for _, server := range append(slices.Clone(c.Etcd[:min(len(c.Etcd), 1)]), c.Consul) {
		u := spec.Server(server, "http")
		ip, _ := netip.ParseAddr(u.Hostname()) // a name is no loopback address
		warn(server != "" && u.Scheme == "http" && !ip.IsLoopback() && u.Hostname() != "localhost",
			"the DCS at %s has no TLS. Anybody who reaches it can choose the leader.", server)
	}
	warn(r.OtherLogins, "the logins in your environment differ from those in %s, which were kept. To change them, edit that file.",
		filepath.Join(dir, "secrets.yml"))
	if was := r.Before; was != nil {
		warn(was.Creation != c.Creation, "--database, --user, --locale and --async take effect only when the cluster is created. "+
			"If it exists, give the former values again, and use SQL or `regent edit-config`.")
		warn(!was.AcrossSites() && c.AcrossSites() && !c.Creation.Async, "if the cluster exists, make its commits wait for another site "+
			"after all hosts have joined: regent edit-config -s synchronous_cross_site=remote_only")
	}
	return all
}
