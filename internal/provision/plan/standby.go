package plan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/provision/nolink"
)

// first is the plan of the cluster that a standby cluster follows. Only its directory has the authority and the passwords,
// so that each has one place. It is only read.
type first struct {
	dir      *directory
	cluster  Cluster
	secrets  Secrets
	rotation rotation
}

// openFirst returns nil unless the request or the description names such a cluster. The caller closes its directory.
func openFirst(r Request, c Cluster) (*first, error) {
	path := r.StandbyOf
	switch {
	case path == "" && c.StandbyOf == nil:
		return nil, nil
	case path == "":
		path = resolve(r.Dir, c.StandbyOf.Dir)
	}
	if r.Rotate != 0 || r.CACert+r.CAKey != "" {
		return nil, fmt.Errorf("a standby cluster has the authority of %s: give --rotate, --ca-cert and --ca-key for that directory", path)
	}
	return openOther(r, path, "--standby-of")
}

// openOther reads the plan that an option names. The caller closes its directory.
func openOther(r Request, path, option string) (*first, error) {
	if resolve(path, ".") == resolve(r.Dir, ".") {
		return nil, fmt.Errorf("%s names the cluster's own directory", option)
	}
	dir, err := openDirectory(path)
	if err == nil && !dir.exists {
		err = fmt.Errorf("%s has no cluster. Name the directory of the first cluster with %s", path, option)
	}
	if err != nil {
		return nil, err
	}
	f := &first{dir: dir}
	f.rotation, err = readRotation(dir)
	err = errors.Join(err, dir.decode(clusterFile, &f.cluster), dir.decode(secretsFile, &f.secrets))
	if err == nil && f.cluster.StandbyOf != nil {
		err = fmt.Errorf("%s is planned as a standby cluster itself: name the directory of %s", path, f.cluster.StandbyOf.Name)
	}
	if err != nil {
		dir.close()
		return nil, err
	}
	return f, nil
}

// resolve returns an absolute path for one that may be relative to a directory.
func resolve(dir, path string) string {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	absolute, _ := filepath.Abs(path) // without a working directory, no file can be read either
	return absolute
}

// copyInto gives a new plan all options and the dynamic configuration of the first cluster, except for its hosts of all kinds,
// its DCS and the authority's key.
func (f *first) copyInto(c *Cluster, s *Secrets) {
	name, id := c.Name, c.ID
	*c, *s = f.cluster, Secrets{}
	c.Name, c.ID, c.Hosts, c.Etcd, c.Consul, c.AuthorityKey = name, id, nil, nil, "", ""
	c.AppHosts, c.MonitoringHosts, c.CloneOf, c.Dynamic = nil, nil, nil, maps.Clone(c.Dynamic)
	maps.DeleteFunc(c.Dynamic, func(key, _ string) bool { return strings.HasPrefix(key, "slots.") }) // nobody would read them there
}

// link records the first cluster in the plan, and returns the secrets with that cluster's. own loses its copies of those.
func (f *first) link(dir *directory, c *Cluster, own *Secrets) (Secrets, error) {
	if err := cmp.Or(f.checkSameTrust(dir, *c, *own), f.shareCatalog(dir, c)); err != nil {
		return *own, err
	}
	place, _ := filepath.Rel(resolve(dir.path, "."), resolve(f.dir.path, ".")) // both are absolute
	c.StandbyOf = &Remote{Name: f.cluster.Name, ID: f.cluster.ID, Dir: place, Ports: f.cluster.Ports}
	for _, h := range f.cluster.Members() {
		c.StandbyOf.Addresses = append(c.StandbyOf.Addresses, h.Address)
	}
	own.Application, own.Superuser, own.Replication, own.REST, own.Raft = "", "", "", "", ""
	own.Sidecar, own.Users = "", nil
	s, theirs := *own, f.secrets
	s.Application, s.Superuser, s.Replication = theirs.Application, theirs.Superuser, theirs.Replication
	s.REST, s.Raft, s.Sidecar, s.Users = theirs.REST, theirs.Raft, theirs.Sidecar, theirs.Users
	if s.PoolUsers == nil {
		s.PoolUsers = theirs.PoolUsers
	}
	c.Backups.Stanza = ""
	if f.sharesRepository(*c) {
		c.Backups.Stanza = f.cluster.Stanza()
		if own.S3KeyID == theirs.S3KeyID && own.S3Key == theirs.S3Key { // a copy would miss the next change
			own.S3KeyID, own.S3Key = "", ""
		}
		s.S3KeyID, s.S3Key = cmp.Or(s.S3KeyID, theirs.S3KeyID), cmp.Or(s.S3Key, theirs.S3Key)
		s.BackupKey = theirs.BackupKey
	}
	return s, cmp.Or(f.checkDistinct(*c), f.checkSharedBackups(*c), f.checkRepositoryOptions(dir, *c))
}

// shareCatalog copies the databases and users, which replication brings anyway. It refuses to overwrite an edit of them.
func (f *first) shareCatalog(dir *directory, c *Cluster) error {
	text := func(c Cluster) string { return string(Encode("", c.WithoutSettings())) }
	if dir.exists && text(*c) != text(f.cluster) && text(*c) != text(lastPlanned(dir, *c)) {
		return fmt.Errorf("a standby cluster gets its databases and users from %s: undo the edit in %s, and make it there",
			f.dir.file(clusterFile), dir.file(clusterFile))
	}
	c.Catalog = f.cluster.Catalog
	if len(Without(c.FurtherUsers(), slices.Collect(maps.Keys(f.secrets.Users)))) > 0 {
		return fmt.Errorf("the users in %s have changed: first run `regent apply %s`", f.dir.file(clusterFile), f.cluster.Name)
	}
	return c.Check()
}

func (f *first) sharesRepository(c Cluster) bool {
	return c.Backups.To != "" && strings.TrimRight(c.Backups.To, "/") == strings.TrimRight(f.cluster.Backups.To, "/")
}

// checkSameTrust refuses to link a directory that exists to a stranger, and to ignore a password that the user has written into it.
func (f *first) checkSameTrust(dir *directory, c Cluster, own Secrets) error {
	switch {
	case !dir.exists:
		return nil
	case c.StandbyOf != nil && (own.Application+own.Superuser+own.Replication+own.REST+own.Raft != "" || len(own.Users) > 0):
		return fmt.Errorf("%s has a password, but a standby cluster gets those from %s: change it there",
			dir.file(secretsFile), f.dir.file(secretsFile))
	case c.StandbyOf != nil && c.StandbyOf.ID == f.cluster.ID:
		return nil
	}
	ours, errOurs := dir.need(caCert)
	theirs, errTheirs := f.dir.need(caCert)
	if err := errors.Join(errOurs, errTheirs); err != nil || RootOf(ours, append(theirs, f.rotation.Root...)) != nil {
		return err
	}
	return fmt.Errorf("%s has a cluster with another authority than %s: plan the standby cluster in a new directory", dir.path, f.cluster.Name)
}

// checkDistinct refuses a member's name twice, because the primary would take that standby for its synchronous one.
func (f *first) checkDistinct(c Cluster) error {
	if strings.EqualFold(c.Name, f.cluster.Name) {
		return fmt.Errorf("a standby cluster needs another name than %s, such as %[1]s-dr", f.cluster.Name)
	}
	for _, h := range c.Members() {
		if slices.Contains(f.cluster.ShutOut, h.Address) {
			return fmt.Errorf("%s rejects %s, which a former host had: delete it from shut_out in %s, and apply that plan first",
				f.cluster.Name, h.Address, f.dir.file(clusterFile))
		}
	}
	if err := CheckApart(slices.Concat(f.cluster.Hosts, c.Hosts)); err != nil {
		return fmt.Errorf("the hosts must differ from those of %s: %w", f.cluster.Name, err)
	}
	return nil
}

// checkRepositoryOptions keeps a promoted cluster from deleting the backups that the first one keeps.
func (f *first) checkRepositoryOptions(dir *directory, c Cluster) error {
	options := func(c Cluster) (all []string) {
		for _, v := range c.PgBackRest {
			if strings.HasPrefix(v.Name, "repo1-") {
				all = append(all, v.Name+"\n"+v.Text)
			}
		}
		return slices.Sorted(slices.Values(all))
	}
	ours, theirs := options(c), options(f.cluster)
	for _, option := range slices.Concat(theirs, ours) {
		name, _, _ := strings.Cut(option, "\n")
		if f.sharesRepository(c) && slices.Contains(ours, option) != slices.Contains(theirs, option) {
			return fmt.Errorf("the clusters share their backups, so pgbackrest.%s must be the same in %s and %s",
				name, f.dir.file(clusterFile), dir.file(clusterFile))
		}
	}
	return nil
}

// standbyClusters returns the names and directories of those that are planned beside a cluster's directory, and follow it.
func standbyClusters(path string) (found [][2]string) {
	files, _ := filepath.Glob(filepath.Join(path, "..", "*", clusterFile)) // an odd path finds none, and costs only a reminder
	for _, file := range files {
		var c struct {
			Name      string
			StandbyOf Remote `yaml:"standby_of"`
		}
		text, _ := nolink.Read(file) // likewise
		dir := filepath.Dir(file)
		if Peek(text, &c) && c.StandbyOf.Dir != "" && resolve(dir, c.StandbyOf.Dir) == resolve(path, ".") {
			found = append(found, [2]string{c.Name, dir})
		}
	}
	return found
}
