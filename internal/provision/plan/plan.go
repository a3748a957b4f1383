// Package plan describes a cluster, and renders each host's files. It also does the work of `regent init`: it keeps a cluster's
// private directory, and makes the hosts' bundles from it. It contacts no host.
//
//	cluster.yml      the description
//	secrets.yml      the passwords
//	ca.crt, ca.key   the certificate authority; the key goes into no bundle
//	certificates/    each member's key and certificate, and those of the DCS and the object store
//	rotation.yml     the round of the latest rotation, and what that has replaced
//	pending.yml      what `regent apply` has yet to finish
//	applied.yml      the version of the cluster's plan that cluster.yml descends from; secrets.applied.yml is for the secrets
//	NAME.tar         one bundle for each host, clients.tar and monitoring.tar
//
// Everything is checked and made in memory before the first file is written.
package plan

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	clusterFile = "cluster.yml"
	secretsFile = "secrets.yml"

	clusterComment = "# The description of a cluster. To change it, edit this file, or run `regent init` again with new hosts or\n" +
		"# options. Then run `regent apply`.\n"
	secretsComment = "# The cluster's passwords. `regent init` copies them into the hosts' bundles.\n"
)

// Request is one call of `regent init`. Whatever it doesn't name stays as it is.
type Request struct {
	Name, Dir string
	// Hosts are added, or change those of the same name. A witness stays one.
	Hosts  []Host
	Remove []string
	// Options applies the options that were given.
	Options func(*Cluster)
	// Logins are for the object store and the DCS. They are used only where the cluster needs one and has none yet.
	Logins Secrets
	// Files are paths of certificates and keys, by their names in a bundle.
	Files map[string]string
	// CACert and CAKey are the files of the user's own authority. CAPassword opens that key.
	CACert, CAKey, CAPassword string
	Renew                     bool
	// Rotate is a round of a rotation, or 0.
	Rotate int
	// Pending changes what is pending, after the request has added its own.
	Pending func(*Pending)
	// ShutsOut withdraws what the hosts that have left the plan know. See Pending.ShutOut.
	ShutsOut bool
	// FormerUsers have been locked out, so their passwords go.
	FormerUsers []string
	// StandbyOf is the directory of the cluster that this one is to follow.
	StandbyOf string
	// CloneOf is the directory of the cluster from whose backups this one begins. ToTime is as in spec.Origin.
	CloneOf, ToTime string
	Now             time.Time
}

// Result says what a request has done.
type Result struct {
	Cluster Cluster
	// Before is nil for a new cluster.
	Before *Cluster
	// Changed names the bundles that have to be joined: those of hosts, and perhaps spec.Clients. It leaves out an
	// bundle that gives its host the same files as before, as after the addition of another member.
	Changed []string
	// Changes are the differences from the former bundles.
	Changes []Change
	// Made is the time of the latest member's bundle. madeNow has the times of those that the request has made.
	Made    time.Time
	madeNow []time.Time
	// UnplannedUsers have a password in secrets.yml, and are not in cluster.yml.
	UnplannedUsers []string
	// Expires is when the first member's certificate ends.
	Expires time.Time
	// OtherLogins is set if the request had logins that differ from the stored ones, which were kept.
	OtherLogins bool
	// NewBackupKey is set if the key of the backups has been generated.
	NewBackupKey bool
	// Round is that of the latest rotation, and RoundBefore what it was. SameAuthority is set if the rotation keeps the user's own.
	Round, RoundBefore int
	SameAuthority      bool
	// OnlyPasswords is set if it was begun to shut a host out, and replaces no certificate.
	OnlyPasswords bool
	// StandbyClusters are the names and directories of those that get their passwords and authority from here.
	StandbyClusters [][2]string
}

// Prepare carries out a request in memory. It writes nothing, and holds no lock afterwards.
func Prepare(r Request) (*Draft, error) {
	if err := CheckName("the cluster's name", r.Name); err != nil {
		return nil, err
	}
	dir, err := openDirectory(r.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.close()
	d := &Draft{dir: dir, Bundles: map[string][]byte{}}
	out := &d.Result
	stored, err := load(dir, r, out)
	if err != nil {
		return nil, err
	}
	f, err := openFirst(r, out.Cluster)
	if err != nil {
		return nil, err
	}
	if f != nil {
		defer f.dir.close()
	}
	original, err := openOriginal(dir, r, &out.Cluster)
	if err != nil {
		return nil, err
	}
	if original != nil && !dir.exists {
		r.Options = original.withDefaults(r.Options)
	}
	described := out.Cluster.Hosts
	secrets, turn, err := describe(dir, r, f, stored, out)
	if err = cmp.Or(err, original.checkApart(out.Cluster)); err != nil {
		return nil, err
	}
	certs, err := newCertifier(dir, r, &out.Cluster, turn.ofAuthority(), f)
	if err != nil {
		return nil, err
	}
	if d.Pending, err = notePending(dir, r, out, described, secrets); err != nil {
		return nil, err
	}
	dir.put(clusterFile, clusterComment, out.Cluster)
	if err := d.packAll(r, secrets, certs, original); err != nil {
		return nil, err
	}
	out.Expires, out.SameAuthority = certs.expires, certs.authority.SameRoot([]byte(turn.Root))
	out.StandbyClusters = standbyClusters(r.Dir)
	d.Lineage, err = lineageOf(dir, *out, secrets)
	return d, err
}

// packAll makes the bundles.
func (d *Draft) packAll(r Request, secrets Secrets, certs *certifier, original *original) (err error) {
	dir, out := d.dir, &d.Result
	for _, h := range slices.Concat(out.Cluster.Witnesses(), out.Cluster.Members(), []Host{{Name: Clients}}) {
		b := Bundle{For: h.Name, Cluster: out.Cluster.For(h.Name)}
		b.Secrets = secretsFor(b, secrets)
		if b.Files, err = certs.filesFor(b); err != nil {
			return err
		}
		original.addTo(&b)
		if err := checkAsAgent(b); err != nil {
			return err
		}
		if b.Lines, err = linesOf(dir, h.Name); err != nil {
			return err
		}
		if out.pack(dir, b, r.Now) {
			out.Changed = append(out.Changed, h.Name)
		}
		d.Bundles[h.Name], _ = dir.read(h.Name + ".tar") // pack has checked or made it
	}
	for _, name := range r.Remove {
		dir.remove(name+".tar", certificatesDir+name+hostKey, certificatesDir+name+hostCert)
	}
	d.Clients, d.Monitoring = d.Bundles[Clients], packMonitoring(dir)
	return nil
}

// load sets the description that the request starts from, and returns its secrets.
func load(dir *directory, r Request, out *Result) (Secrets, error) {
	c := New(r.Name, rand.Text())
	s := Secrets{Application: rand.Text(), Superuser: rand.Text(), Replication: rand.Text(), REST: rand.Text(), Raft: rand.Text()}
	if dir.exists {
		c, s = Cluster{}, Secrets{}
		if err := errors.Join(dir.decode(clusterFile, &c), dir.decode(secretsFile, &s), checkWords(dir)); err != nil {
			return s, err
		}
		if c.Name != r.Name {
			return s, fmt.Errorf("%s has the name %q: give the cluster %s another --dir", dir.file(clusterFile), c.Name, r.Name)
		}
		out.Before = new(lastPlanned(dir, c))
	} else if len(r.Hosts) == 0 || r.Renew || r.Rotate != 0 {
		return s, fmt.Errorf("%s has no cluster yet. For a new one, name its hosts as NAME=ADDRESS. "+
			"For an existing one, give its directory with --dir. If that is lost, run this on a member with --from-member", r.Dir)
	}
	out.Cluster = c
	return s, nil
}

// describe applies the request to the description and the stored secrets. It returns the secrets for the bundles.
func describe(dir *directory, r Request, f *first, stored Secrets, out *Result) (s Secrets, turn rotation, err error) {
	c := &out.Cluster
	if f != nil && !dir.exists {
		f.copyInto(c, &stored)
	}
	if err := changeHosts(c, r); err != nil {
		return s, turn, err
	}
	r.Options(c)
	pending, err := readPending(dir)
	if r.ShutsOut {
		pending.shutOut(c)
	}
	c.ShutOut = slices.DeleteFunc(slices.Clone(c.ShutOut), func(address string) bool {
		return slices.ContainsFunc(c.Hosts, func(h Host) bool { return h.Address == address })
	})
	if err := cmp.Or(err, c.Check()); err != nil {
		return s, turn, err
	}
	if err := checkDynamic(*c); err != nil {
		return s, turn, err
	}
	if err := c.ChooseVoters(); err != nil {
		return s, turn, err
	}
	if f != nil && f.sharesRepository(*c) { // it gets the first cluster's key, whatever the shell has
		r.Logins.S3KeyID, r.Logins.S3Key = "", ""
	}
	completeBackups(out, f, &stored)
	if f == nil { // a standby cluster gets them from the first
		if err := completeUsers(out, r, &stored); err != nil {
			return s, turn, err
		}
	}
	out.OtherLogins = fillLogins(&stored, r.Logins, *c)
	if f != nil {
		s, err = f.link(dir, c, &stored)
		turn, out.RoundBefore = f.rotation, f.rotation.Round
	} else if err = stored.Check(*c); err == nil {
		if r.ShutsOut && pending.ExposedPool {
			stored.Sidecar = rand.Text()
		}
		turn, out.RoundBefore, err = rotate(dir, r, &stored)
		s = stored
	}
	out.Round, out.OnlyPasswords = turn.Round, turn.OnlyPasswords
	dir.put(secretsFile, secretsComment, stored)
	s, out.UnplannedUsers = ofPlanned(*c, s)
	return turn.inUse(s), turn, cmp.Or(err, s.Check(*c))
}

// lastPlanned is the description before any edits of its file, as far as a bundle tells.
func lastPlanned(dir *directory, c Cluster) Cluster {
	text, _ := dir.read(Clients + ".tar") // pack makes it again
	if b, err := ReadBundle(text); err == nil {
		return b.Cluster
	}
	return c
}

func changeHosts(c *Cluster, r Request) error {
	c.Hosts = slices.Clone(c.Hosts)
	for _, name := range r.Remove {
		if _, known := c.Host(name); !known {
			return fmt.Errorf("--remove %s: the cluster has only %s", name, Names(c.Hosts))
		}
		c.Hosts = slices.DeleteFunc(c.Hosts, func(h Host) bool { return h.Name == name })
	}
	for n, h := range r.Hosts {
		named := func(other Host) bool { return other.Name == h.Name }
		switch i := slices.IndexFunc(c.Hosts, named); {
		case slices.ContainsFunc(r.Hosts[:n], named) || slices.Contains(r.Remove, h.Name):
			return fmt.Errorf("the host %s is named twice", h.Name)
		case i < 0:
			c.Hosts = append(c.Hosts, h)
		default:
			h.Voter = c.Hosts[i].Voter
			if h.Site == "" {
				h.Site = c.Hosts[i].Site
			}
			if h.Address == c.Hosts[i].Address {
				h.SSH = c.Hosts[i].SSH
			}
			h.Witness, h.Settings = h.Witness || c.Hosts[i].Witness, c.Hosts[i].Settings
			c.Hosts[i] = h
		}
	}
	return nil
}

// fillLogins keeps stored logins, because the shell of a later call may well have somebody's personal ones.
func fillLogins(s *Secrets, given Secrets, c Cluster) (differ bool) {
	_, _, s3 := c.Backups.S3()
	for _, login := range []struct {
		stored *string
		given  string
		used   bool
	}{
		{&s.S3KeyID, given.S3KeyID, s3}, {&s.S3Key, given.S3Key, s3},
		{&s.EtcdUser, given.EtcdUser, len(c.Etcd) > 0}, {&s.EtcdPassword, given.EtcdPassword, len(c.Etcd) > 0},
		{&s.ConsulToken, given.ConsulToken, c.Consul != ""},
	} {
		switch {
		case !login.used || login.given == "":
		case *login.stored == "":
			*login.stored = login.given
		case *login.stored != login.given:
			differ = true
		}
	}
	return differ
}

// pack makes a host's bundle, unless the existing one has the same content. A new one is always later than the old.
// It reports whether the host has to join again.
func (r *Result) pack(dir *directory, b Bundle, now time.Time) bool {
	name := b.For + ".tar"
	text, _ := dir.read(name) // a missing or damaged bundle is made again
	old, err := ReadBundle(text)
	b.Made = old.Made
	defer func() {
		if b.IsMember() && b.Made.After(r.Made) {
			r.Made = b.Made
		}
	}()
	if err == nil && bytes.Equal(b.Tar(), text) {
		return false
	}
	if b.Made = now.UTC().Truncate(time.Second); !b.Made.After(old.Made) {
		b.Made = old.Made.Add(time.Second)
	}
	if b.IsMember() && !slices.Contains(r.madeNow, b.Made) {
		r.madeNow = append(r.madeNow, b.Made)
	}
	dir.write(name, b.Tar())
	return err != nil || r.note(old, b)
}

// packMonitoring derives that bundle from the clients', so that both have the same time.
func packMonitoring(dir *directory) []byte {
	text, _ := dir.read(Clients + ".tar") // pack has checked or made it
	b, err := ReadBundle(text)
	b.Secrets = Secrets{}
	if _, taken := b.Cluster.Host(Monitoring); err == nil && !taken {
		dir.write(Monitoring+".tar", b.Tar())
	}
	return b.Tar()
}

// ParseHost reads NAME=ADDRESS or NAME=ADDRESS@SITE.
func ParseHost(text string) (Host, error) {
	name, rest, _ := strings.Cut(text, "=")
	address, site, sited := strings.Cut(rest, "@")
	if inner, ok := strings.CutPrefix(address, "["); ok && strings.HasSuffix(inner, "]") {
		address = strings.TrimSuffix(inner, "]")
	}
	if name == "" || address == "" || sited && site == "" {
		return Host{}, fmt.Errorf("%q is not a host: write NAME=ADDRESS, such as pg1=10.0.0.11, or NAME=ADDRESS@SITE", text)
	}
	if _, err := netip.ParseAddr(strings.Trim(site, "[]")); err == nil || sited && address == "root" {
		return Host{}, fmt.Errorf("%q seems to name a user, but what follows @ is a site: write %s=%s", text, name, site)
	}
	return Host{Name: name, Address: address, Site: site}, nil
}
