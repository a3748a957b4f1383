package plan

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/provision/authority"
	"github.com/pgregent/regent/internal/provision/bundle"
)

// Recover makes a lost directory again from what a member has. It lacks the authority's key, the members' keys and the
// bundles, which a rotation then makes on another computer. So no member ever has the new authority's key.
func Recover(path string, b bundle.Bundle, number int) error {
	dir, err := openDirectory(path)
	if err != nil {
		return err
	}
	defer dir.close()
	if dir.exists {
		return fmt.Errorf("%s has a cluster already: move it away, or give another --dir", path)
	}
	root := authority.RootOf(b.Files[bundle.Cert], b.Files[bundle.CA])
	if root == nil {
		return fmt.Errorf("the certificate of %s is not from an authority that it trusts: use another member", b.For)
	}
	chain, _ := authority.Certificates(b.Files[bundle.Cert]) // RootOf has parsed it
	dir.put(secretsFile, secretsComment, b.Secrets)
	dir.write(caCert, authority.Encode(append(chain[1:], root)...))
	for _, name := range []string{bundle.S3CA, bundle.StoreCA, bundle.StoreCert, bundle.StoreKey} {
		dir.write(certificatesDir+name, b.Files[name])
	}
	b.Cluster.CloneOf = nil
	b.Cluster.StandbyOf = nil // the first cluster's directory may be lost too, and its hosts with it
	dir.put(clusterFile, clusterComment, b.Cluster)
	dir.noteVersion(version{number, []time.Time{b.Made}}, appliedFile, secretsAppliedFile)
	Pending{Recovered: true}.put(dir)
	return dir.commit()
}
