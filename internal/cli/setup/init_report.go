package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

// report prints what init has done, and what the user has to do next.
func report(a *session.App, dir string, r plan.Result) {
	c := r.Cluster
	a.Printf("The cluster %s is planned in %s. Keep that directory private, and keep a copy away from the members:\n"+
		"you need it to add a host, to renew the certificates, and to restore.\n\n", c.Name, dir+"/")
	for _, line := range summary(r) {
		a.Printf("  %-13s %s\n", line[0], line[1])
	}
	for _, change := range r.Changes {
		a.Printf("\nChanges for %s:\n  %s\n", strings.Join(change.Hosts, ", "), strings.Join(change.Lines, "\n  "))
	}
	apply := applyLine(dir, c.Name)
	switch {
	case r.Before == nil:
		a.Printf("\nInstall the packages on each host. Then set them all up:\n\n  %s\n", apply)
	case len(r.Changed) > 0:
		a.Printf("\nNow bring this to the hosts. PostgreSQL keeps running:\n\n  %s\n", apply)
	default:
		a.Printf("\nThis has changed no host's files. If %s have yet to get the plan, or you are not sure, run:\n\n  %s\n",
			plan.Names(c.Hosts), apply)
	}
	// `regent join` refuses to move the backups.
	moves := r.Before != nil && r.Before.Backups.To != "" && r.Before.Backups.To != c.Backups.To
	if !moves && slices.ContainsFunc(r.Changed, func(name string) bool { return name != plan.Clients }) {
		a.Printf("\nOr copy these bundles to their hosts yourself, and join, one host after the other:\n\n")
	}
	for _, name := range r.Changed {
		if h, isHost := c.Host(name); isHost && !moves {
			address := h.Address
			if ip, err := netip.ParseAddr(address); err == nil && ip.Is6() {
				address = "[" + address + "]"
			}
			a.Printf("  scp %s && ssh -t %s 'sudo regent join %s.tar && rm %[3]s.tar'\n",
				shellquote.Join(filepath.Join(dir, name+".tar"), address+":"), h.Address, name)
		}
	}
	if slices.Contains(r.Changed, plan.Clients) && len(c.AppHosts) == 0 {
		a.Printf("\nName the hosts of applications with --app-hosts, or join there with %s. It has only the\n"+
			"application's password, and sets up a router that leads to the primary.\n",
			filepath.Join(dir, plan.Clients+".tar"))
		if _, taken := c.Host(plan.Monitoring); !taken {
			a.Printf("On a host with only Prometheus, join with %s, which has no password.\n", filepath.Join(dir, plan.Monitoring+".tar"))
		}
	}
	a.Printf("%s", nextSteps(r))
	a.Printf("\nWithout a router, libpq connects with this string. The password is `application` in %s:\n\n  %s\n",
		filepath.Join(dirOfSecrets(dir, c), "secrets.yml"), plan.URI(c, ""))
	for _, text := range warnings(r, dir) {
		a.Errorf("\nWarning: %s\n", text)
	}
}

func applyLine(dir, name string) string {
	if filepath.Clean(dir) == plan.DefaultDir(name) {
		return "regent apply " + name
	}
	return "regent apply " + name + " --dir " + shellquote.Join(dir)
}

func dirOfSecrets(dir string, c plan.Cluster) string {
	if c.StandbyOf != nil {
		return filepath.Join(dir, c.StandbyOf.Dir)
	}
	return dir
}

// nextSteps says how a rotation goes on, and which other plans depend on this one.
func nextSteps(r plan.Result) (text string) {
	for _, other := range r.StandbyClusters {
		if len(r.Changed) > 0 {
			text += fmt.Sprintf("\nThe standby cluster %s depends on this plan. Also run `%s`.\nTo carry its bundles by hand, "+
				"first run `regent init %[1]s --dir %[3]s`.\n", other[0], applyLine(other[1], other[0]), shellquote.Join(other[1]))
		}
	}
	next := fmt.Sprintf("`regent init %s --rotate %d`", r.Cluster.Name, r.Round+1)
	switch {
	case r.Cluster.StandbyOf != nil:
	case r.Round == plan.RoundTrust:
		text += "\nThis is round 1 of 3. Join on ALL hosts, and give the new ca.crt of a bundle to every other client. A client that\n" +
			"lacks it cannot connect after the next round. Then run " + next + ".\n"
	case r.Round == plan.RoundSwitch:
		text += "\nThis is round 2 of 3. The former authority and passwords still work. When all have joined, run " + next + ".\n"
	case r.Round == plan.RoundDrop && r.RoundBefore != r.Round:
		text += "\nThis is the last round. When all have joined, the former authority and passwords no longer work.\n" +
			"Scripts that use the REST API need the new password `rest`. Renew your copy of the directory.\n"
	}
	return text
}

// afterRecovery keeps a standby cluster from getting an authority of its own, with which it could not follow the first.
func afterRecovery(c plan.Cluster) string {
	rotate := "replace the authority there:\n\n  regent apply " + c.Name + " --rotate\n\n" +
		"Before that, check ssh_user, app_hosts and monitoring_hosts in cluster.yml.\n"
	if c.StandbyOf == nil {
		return "It lacks the authority's key, so " + rotate
	}
	return fmt.Sprintf("Link it to the directory of %[2]s, whose standby cluster it is:\n\n  regent init %[1]s --standby-of %[2]s\n\n"+
		"If that directory is lost too, first make it again, and give it --rotate 1.\nOnly if the cluster %[2]s is gone for good, %[3]s",
		c.Name, c.StandbyOf.Name, rotate)
}

func summary(r plan.Result) [][2]string {
	c := r.Cluster
	store := map[string]string{
		"raft": "embedded, with the voters " + plan.Names(c.Voters()), "etcd3": "etcd at " + strings.Join(c.Etcd, ", "),
		"consul": "Consul at " + c.Consul,
	}[c.Store()]
	replication := "synchronous: a commit waits for one standby"
	switch {
	case slices.Contains([]string{"", "off"}, plan.Dynamic(c, nil, nil).Text("synchronous_mode")):
		replication = "asynchronous: a failover can lose the last commits"
	case c.AcrossSites():
		replication += " in another site"
	}
	certificates := "valid until " + r.Expires.Format(time.DateOnly)
	if r.Round == plan.RoundTrust {
		certificates = "kept in this round"
	}
	lines := slices.Concat([][2]string{{"Members", plan.Names(c.Members())}, {"DCS", store}, {"Replication", replication}},
		backupSummary(c), [][2]string{{"Certificates", certificates}})
	if c.Pool {
		lines = append(lines, [2]string{"Pool", "PgBouncer on the applications' hosts, which need its package"})
	}
	if c.StandbyOf != nil {
		lines = append(lines, [2]string{"Standby of", c.StandbyOf.Name + ", until you promote it"})
	}
	if from := c.CloneOf; from != nil {
		lines = append(lines, [2]string{"Clone of", filepath.Base(from.Dir) + ", up to " + cmp.Or(from.ToTime, "the end of its archive")})
	}
	return lines
}

func backupSummary(c plan.Cluster) [][2]string {
	b, when := c.Backups, "nightly"
	if b.To == "" {
		return [][2]string{{"Backups", "none"}}
	}
	if c.Timer.Has("OnCalendar") {
		when = "on your schedule"
	}
	lines := [][2]string{{"Backups", when + " with pgBackRest, to " + b.To}}
	if b.Stanza != "" {
		lines[0][1] += ", shared with " + b.Stanza
	}
	if b.FullOn != "" {
		lines = append(lines, [2]string{"Full backups", inWords(b.FullOn) + "; the others are differential"},
			[2]string{"Retention", retention(c)})
	}
	switch {
	case b.Encrypted:
		lines = append(lines, [2]string{"Encryption", "with backup_key of secrets.yml; the backups are lost with that key"})
	case !c.PgBackRest.Has("repo1-cipher-type"):
		lines = append(lines, [2]string{"Encryption", "none"})
	}
	if b.VerifyIn != "" {
		lines = append(lines, [2]string{"Verification", inWords(cmp.Or(b.VerifyOn, config.DefaultVerifyOn)) + ", by a standby in " + b.VerifyIn})
	}
	return lines
}

func inWords(days string) string {
	switch {
	case strings.EqualFold(days, "daily"):
		return "once a day"
	case strings.ContainsAny(days, "0123456789"):
		return "on day " + days + " of the month"
	}
	return days
}

func retention(c plan.Cluster) string {
	kept := cmp.Or(c.PgBackRest.Get("repo1-retention-full"), "7")
	switch {
	case c.PgBackRest.Has("repo1-retention-archive"):
		return "your repo1-retention-archive limits the times that can be restored"
	case c.KeepsByTime() || c.PgBackRest.Get("repo1-retention-full-type") == "time":
		return "any time in the last " + kept + " days can be restored"
	default:
		return "the last " + kept + " full backups, and all since"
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
		u := plan.Server(server, "http")
		ip, _ := netip.ParseAddr(u.Hostname()) // a name is no loopback address
		warn(server != "" && u.Scheme == "http" && !ip.IsLoopback() && u.Hostname() != "localhost",
			"the DCS at %s has no TLS. Anybody who reaches it can choose the leader.", server)
	}
	warn(c.StandbyOf != nil && c.Backups.Stanza == "" && c.Backups.To != "", "this cluster has its own backups. Neither archive gets what "+
		"is written in the other cluster, so run `regent backup` after each promotion.")
	warn(r.Round == plan.RoundTrust && r.SameAuthority, "your own authority stays, and so do all its certificates. "+
		"To replace it, repeat the command with the --ca-cert and --ca-key of another root.")
	warn(r.RoundBefore == plan.RoundDrop && r.Round == plan.RoundSwitch, "this goes back a round, so the former authority and passwords "+
		"will work again. To begin a new rotation instead, give --rotate 3 and then --rotate 1.")
	warn(r.OtherLogins, "the logins in your environment differ from those in %s, which were kept. To change them, edit that file.",
		filepath.Join(dir, "secrets.yml"))
	for _, change := range r.Changes {
		warn(len(change.TakenAway) > 0, "this takes away from %s:\n  %s",
			strings.Join(change.Hosts, ", "), strings.Join(change.TakenAway, "\n  "))
	}
	if was := r.Before; was != nil {
		gone := plan.Without(was.Clients, c.Clients)
		warn(len(gone) > 0, "%s is no longer among the clients, so applications there may be locked out. To keep it, give --clients %s",
			strings.Join(gone, ", "), strings.Join(slices.Concat(gone, c.Clients), ","))
		for _, h := range was.Hosts {
			_, stays := c.Host(h.Name)
			warn(!stays, "%s is no longer planned. It can log in and control the cluster until `regent apply %s` has shut it out. "+
				"If you carry bundles by hand, replace the authority.", h.Name, c.Name)
		}
	}
	return append(all, r.Cautions()...)
}
