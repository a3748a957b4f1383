package plan

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
)

// original is the plan of the cluster from whose backups a clone begins. Its keys go only into the members' bundles, and
// only until the clone exists.
type original struct {
	*first
	s3CA []byte
}

// openOriginal returns nil unless the request or the description names such a cluster. It records that in the description.
func openOriginal(dir *directory, r Request, c *Cluster) (*original, error) {
	if r.CloneOf != "" {
		place, _ := filepath.Rel(resolve(r.Dir, "."), resolve(r.CloneOf, ".")) // both are absolute
		c.CloneOf = &Origin{Dir: place, ToTime: r.ToTime}
	}
	if c.CloneOf == nil {
		return nil, nil
	}
	if to := c.CloneOf.ToTime; to != "" {
		if at, ok := config.ParseRestoreTime(to); !ok || at.After(r.Now) {
			return nil, fmt.Errorf("clone_of.to_time %q in %s is not a past time with its offset, like 2026-12-24 10:00:00+01",
				to, dir.file(clusterFile))
		}
	}
	if r.StandbyOf != "" || c.StandbyOf != nil {
		return nil, errors.New("a cluster is either a clone or a standby cluster")
	}
	f, err := openOther(r, resolve(r.Dir, c.CloneOf.Dir), "--clone-of")
	if err != nil && r.CloneOf == "" {
		return nil, fmt.Errorf("%w\nIf the clone exists already, delete clone_of from %s", err, dir.file(clusterFile))
	} else if err != nil {
		return nil, err
	}
	defer f.dir.close()
	if !dir.exists {
		c.Creation.Database, c.Creation.User, c.Creation.Locale = f.cluster.Creation.Database, f.cluster.Creation.User, f.cluster.Creation.Locale
		c.Catalog = f.cluster.Catalog
		c.Databases = slices.Clone(c.Databases)
		for i, d := range c.Databases { // the original's jobs may reach other servers
			c.Databases[i].Extensions = Without(d.Extensions, []string{"pg_cron"})
		}
	}
	s3CA, err := f.dir.read(certificatesDir + S3CAFile)
	return &original{f, s3CA}, cmp.Or(err, f.cluster.Check())
}

// withDefaults encrypts a new clone's backups if the original's are, because they have the same data.
func (o *original) withDefaults(options func(*Cluster)) func(*Cluster) {
	return func(c *Cluster) {
		c.Backups.Encrypted = o.cluster.Backups.Encrypted
		options(c)
		if c.Backups.To == "" && o.cluster.Backups.Encrypted {
			c.Backups.Encrypted = false
		}
	}
}

// checkApart refuses a clone that could be taken for the original, or write to its repository.
func (o *original) checkApart(c Cluster) error {
	if c.CloneOf == nil {
		return nil
	}
	name := o.cluster.Name
	switch {
	case o.cluster.Backups.To == "":
		return fmt.Errorf("the cluster %s has no backups to clone", name)
	case strings.EqualFold(c.Name, name):
		return fmt.Errorf("a clone needs another name than %s, such as %[1]s-drill", name)
	case o.sharesRepository(c):
		return fmt.Errorf("a clone only reads the backups of %s: give it another --backups, or none", name)
	}
	for _, h := range c.Hosts {
		if slices.ContainsFunc(o.cluster.Hosts, func(theirs Host) bool { theirs.Name = h.Name; return theirs.Is(h) }) {
			return fmt.Errorf("%s is a host of %s: a clone needs hosts of its own", h.Address, name)
		}
	}
	return nil
}

// addTo gives a member's bundle the original's first repository.
func (o *original) addTo(b *Bundle) {
	if b.Cluster.CloneOf == nil || !b.IsMember() {
		return
	}
	theirs, s := o.cluster.Backups, o.secrets
	other := func(v Value) bool { return !strings.HasPrefix(v.Name, "repo1-") }
	b.Original = &Original{
		Backups: Backups{
			To: theirs.To, Endpoint: theirs.Endpoint, Region: theirs.Region, Encrypted: theirs.Encrypted, Stanza: o.cluster.Stanza(),
		},
		PgBackRest: slices.DeleteFunc(slices.Clone(o.cluster.PgBackRest), other),
		Secrets:    Secrets{BackupKey: s.BackupKey, S3KeyID: s.S3KeyID, S3Key: s.S3Key},
	}
	if o.s3CA != nil {
		b.Files[OriginalCAFile] = o.s3CA
	}
}
