package install

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/provision/plan"
)

// checkIdentity refuses a bundle that is for another host or cluster, or older than the installed one.
func (j *join) checkIdentity(ctx context.Context) error {
	if j.For != plan.Clients {
		if err := j.checkAddress(ctx); err != nil {
			return err
		}
	}
	was := j.before
	switch {
	case was == nil:
		return j.checkUnused()
	case was.Cluster.ID != j.Cluster.ID && j.For == plan.Clients:
		return fmt.Errorf("this host has the files of another cluster that is also called %s. If that one is gone, delete %s",
			j.Cluster.Name, plan.ClientDir(j.Cluster.Name))
	case was.Cluster.ID != j.Cluster.ID:
		return fmt.Errorf("this host has joined the cluster %s as %s, and %s is from another directory of `regent init`%s",
			was.Cluster.Name, was.For, j.source, j.howToStartOver())
	case was.For != j.For || was.Facts.DataDir == "" == j.IsMember():
		return fmt.Errorf("this host has joined as %s, and cannot change its name, or between member and witness%s", was.For, j.howToStartOver())
	case j.Made.Before(was.Made) && !j.Current:
		return fmt.Errorf("%s is from %s, and older than the installed bundle from %s: copy the current one",
			j.source, j.Made.Format(time.RFC3339), was.Made.Format(time.RFC3339))
	}
	return nil
}

// checkChange refuses what a reload can't apply to a host of a running cluster. It doesn't object to a file that it
// would not write, so a bundle can follow a change that was made by hand.
func (j *join) checkChange() error {
	if !j.hasData() && (j.before == nil || !j.before.Voted) {
		return nil
	}
	was, now, name := j.before.Cluster, j.Cluster, j.For
	writes := j.verdictOn(j.configFile()) == due
	moves := writes || j.changes(`\.(connect_address|self_addr)$`)
	movesBackups := writes || j.verdictOn(plan.PgBackRestFile(now.Name)) == due || j.changes(`repo1-(type|path|s3-bucket)$|archive_command$`)
	before, _ := was.Host(name)
	after, _ := now.Host(name)
	switch {
	case moves && before.Address != after.Address:
		return fmt.Errorf("%s has joined with the address %s. To move it, add a host with the new address, and remove this one",
			name, before.Address)
	case moves && was.Ports != now.Ports:
		return fmt.Errorf("the ports cannot be changed once the cluster exists: run `regent init %s --port %d --rest-port %d --raft-port %d`",
			now.Name, was.Ports.Postgres, was.Ports.REST, was.Ports.Raft)
	case (writes || j.changes(`^(raft|etcd3|consul)\.`)) && was.Store() != now.Store():
		return fmt.Errorf("the cluster uses the DCS %s, and the bundle names %s. That could give two primaries. "+
			"Give `regent init` the former DCS again, and migrate with `regent dcs move`", was.Store(), now.Store())
	case was.Backups.To != "" && was.Backups.To != now.Backups.To && movesBackups && (!j.driven || now.Backups.To == ""):
		return fmt.Errorf("the cluster archives its WAL in %s, and changing that on one member would leave a gap. "+
			"Move the backups with `regent apply`, or run `regent init %s --backups %s`",
			was.Backups.To, now.Name, shellquote.Join(was.Backups.To))
	case j.moves() && slices.ContainsFunc(j.Settings().PgBackRest, func(v plan.Value) bool { return strings.HasPrefix(v.Name, formerRepo) }):
		return errors.New("a move of the backups needs pgBackRest's fourth repository for itself: give yours another number")
	case was.Backups.To != "" && was.Stanza() != now.Stanza():
		return fmt.Errorf("the cluster archives its WAL in the stanza %s, and changing that would leave a gap: "+
			"undo the change of backups or standby_of in cluster.yml. If shared backups have moved, give their new --backups", was.Stanza())
	case j.refusesRaftPassword():
		return fmt.Errorf("the password raft in secrets.yml differs from raft.password in %s, and changing it here would cut this host off "+
			"from the store. Put the one that the cluster uses into secrets.yml, and run `regent init` again. To change it, use --rotate. "+
			"If you have, and this host has missed a round, go back to that", j.configFile())
	case was.Backups.To != "" && j.changes(`^pgbackrest\.repo1-cipher-`) && !j.moves():
		return errors.New("the encryption of a repository cannot be changed once it exists. Also give `regent init` a new --backups. " +
			"Or undo the change of --encrypt-backups, of backup_key in secrets.yml, or of repo1-cipher-… in cluster.yml")
	}
	return nil
}

// checkLogin keeps a working connection string, because a later plan creates no database or user.
func (j *join) checkLogin() error {
	uri := plan.ClientDir(j.Cluster.Name) + "/uri"
	if j.For != plan.Clients || j.before == nil || !exists(j.host.path(uri)) {
		return nil
	}
	was, now := j.before.Cluster.Creation, j.Cluster.Creation
	if was.Database == now.Database && was.User == now.User {
		return nil
	}
	return fmt.Errorf("the bundle would change %s to the database %q and the user %q, which `regent init` does not create in a cluster "+
		"that exists. Run `regent init %s`. If you have created them yourself, delete that file, and repeat the command",
		uri, now.Database, now.User, shellquote.Join(j.Cluster.Name, "--database", was.Database, "--user", was.User))
}

// howToStartOver gives no advice for a host whose cluster may be in use.
func (j *join) howToStartOver() string {
	if j.hasData() || j.before.Voted {
		return ""
	}
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(j.record.Files)), func(path string) bool {
		return strings.HasPrefix(path, plan.ClientDir("")) && !strings.HasPrefix(path, plan.ClientDir(j.before.Cluster.Name)+"/")
	})
	return ".\nIt has no database. If that cluster was never created, start over with:\n  systemctl disable --now regent regent-witness\n" +
		"  rm -rf " + shellquote.Join(append(paths, plan.RaftDir, recordFile, plan.PlannedFile)...)
}

// checkUnused refuses a host on which somebody has set up a member or witness by hand.
func (j *join) checkUnused() error {
	for _, path := range []string{plan.MemberFile, plan.WitnessFile} {
		if j.For != plan.Clients && exists(path) {
			return fmt.Errorf("%s exists, so this host belongs to a cluster that `regent join` has not set up", path)
		}
	}
	if j.For != plan.Clients && hasEntries(plan.RaftDir) {
		return fmt.Errorf("%s has the store of an earlier cluster. If that is gone for good, move the directory away", plan.RaftDir)
	}
	return nil
}

func (j *join) checkAddress(ctx context.Context) error {
	networks, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("list this host's addresses: %w", err)
	}
	var own []string
	for _, n := range networks {
		if network, ok := n.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			own = append(own, network.IP.String())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	found, err := net.DefaultResolver.LookupIP(ctx, "ip", j.Host().Address)
	if err != nil {
		return fmt.Errorf("resolve the address of %s: %w", j.For, err)
	}
	if slices.ContainsFunc(found, func(ip net.IP) bool { return slices.Contains(own, ip.String()) }) {
		return nil
	}
	at, advice := j.Host().Address, "Use this host's own bundle, or give `regent init` the right address"
	if net.ParseIP(at) == nil {
		at += " (" + found[0].String() + " here)"
	}
	for _, h := range j.Cluster.Hosts {
		if slices.Contains(own, h.Address) {
			advice = "Use " + h.Name + ".tar here"
		}
	}
	return fmt.Errorf("%s is for %s at %s, but this host has %s. %s", j.source, j.For, at, strings.Join(own, ", "), advice)
}
