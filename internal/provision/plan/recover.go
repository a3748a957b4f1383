package plan

import (
	"fmt"
	"time"
)

// Recover makes a lost directory again from what a member has. It lacks the authority's key, the members' keys and the
// bundles, which a rotation then makes on another computer. So no member ever has the new authority's key.
func Recover(path string, b Bundle, number int) error {
	dir, err := openDirectory(path)
	if err != nil {
		return err
	}
	defer dir.close()
	if dir.exists {
		return fmt.Errorf("%s has a cluster already: move it away, or give another --dir", path)
	}
	root := RootOf(b.Files[CertFile], b.Files[CAFile])
	if root == nil {
		return fmt.Errorf("the certificate of %s is not from an authority that it trusts: use another member", b.For)
	}
	chain, _ := Certificates(b.Files[CertFile]) // RootOf has parsed it
	dir.put(secretsFile, secretsComment, b.Secrets)
	dir.write(caCert, EncodePEM(append(chain[1:], root)...))
	for _, name := range []string{S3CAFile, StoreCAFile, StoreCertFile, StoreKeyFile} {
		dir.write(certificatesDir+name, b.Files[name])
	}
	b.Cluster.CloneOf = nil
	b.Cluster.StandbyOf = nil // the first cluster's directory may be lost too, and its hosts with it
	dir.put(clusterFile, clusterComment, b.Cluster)
	dir.noteVersion(version{number, []time.Time{b.Made}}, appliedFile, secretsAppliedFile)
	Pending{Recovered: true}.put(dir)
	return dir.commit()
}
