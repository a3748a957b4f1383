package plan

import (
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/provision/nolink"
)

const (
	caCert          = "ca.crt"
	caKey           = "ca.key"
	certificatesDir = "certificates/"
	// The suffixes keep a host's files apart from those of the DCS, whatever its name.
	hostCert = ".server.crt"
	hostKey  = ".server.key"
)

// certifier provides the certificates of the bundles.
type certifier struct {
	dir       *directory
	request   Request
	cluster   Cluster
	authority Authority
	rotation  rotation
	// keyDir has the authority's key, unless the description names a file.
	keyDir  *directory
	keyFile string
	// shared are the files that every member gets.
	shared  map[string][]byte
	expires time.Time
}

// newCertifier loads or creates the authority, and records in the description where the user's own key is.
func newCertifier(dir *directory, r Request, c *Cluster, turn rotation, f *first) (*certifier, error) {
	from := dir
	if f != nil {
		from = f.dir
	}
	replaces := turn.Round == RoundTrust && f == nil
	text, source, err := authorityText(from, r, replaces && c.AuthorityKey == "", turn)
	if err != nil {
		return nil, err
	}
	a, err := ReadAuthority(text, r.Now)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	if old, _ := dir.read(caCert); old != nil && !a.SameRoot(old) && !replaces && f == nil {
		return nil, fmt.Errorf("%s has another root than the cluster's authority, which all hosts and clients trust. "+
			"To replace that, add --rotate 1", source)
	}
	dir.write(caCert, a.Chain())
	if r.CAKey != "" {
		if c.AuthorityKey, err = filepath.Abs(r.CAKey); err != nil {
			return nil, fmt.Errorf("find --ca-key: %w", err)
		}
	}
	ce := &certifier{dir: dir, request: r, cluster: *c, authority: a, rotation: turn, keyDir: from, keyFile: c.AuthorityKey}
	if f != nil {
		ce.keyFile = f.cluster.AuthorityKey
	}
	if r.CAKey != "" {
		if _, err := ce.signer(); err != nil {
			return nil, err
		}
	}
	return ce, ce.loadShared()
}

// authorityText creates the authority of a new cluster. With renews, it also replaces the former one of a rotation.
func authorityText(dir *directory, r Request, renews bool, turn rotation) (text []byte, source string, err error) {
	switch {
	case r.CACert != "" && r.CAKey == "" || r.CACert == "" && r.CAKey != "" && !dir.exists:
		return nil, "", errors.New("give both --ca-cert and --ca-key")
	case r.CACert != "":
		text, err = nolink.Read(r.CACert)
		return text, r.CACert, err
	case dir.exists:
		text, err = dir.need(caCert)
		if isFormer := RootOf(text, []byte(turn.Root)) != nil; !renews || !isFormer {
			return text, dir.file(caCert), err
		}
	}
	text, key, err := CreateAuthority("Authority of the cluster "+r.Name[:min(len(r.Name), 32)], r.Now)
	dir.write(caKey, key)
	return text, caCert, err
}

// signer loads the authority's key. It is needed only for a new certificate, so it may be kept elsewhere meanwhile.
func (c *certifier) signer() (crypto.PrivateKey, error) {
	source, key, err := c.keyFile, []byte(nil), error(nil)
	if source == "" {
		source = c.keyDir.file(caKey)
		if key, err = c.keyDir.read(caKey); err == nil && key == nil {
			err = fmt.Errorf("%s is missing: get it from your copy or a colleague, give --ca-key, or replace the authority with --rotate 1",
				source)
		}
	} else {
		key, err = nolink.Read(source)
	}
	if err != nil {
		return nil, fmt.Errorf("read the authority's key: %w", err)
	}
	pair, err := tlsconf.PairOf(c.authority.Chain(), key, c.request.CAPassword)
	if err != nil {
		return nil, fmt.Errorf("use %s as the authority's key (the password of an encrypted one goes into REGENT_CA_PASSWORD): %w", source, err)
	}
	return pair.PrivateKey, nil
}

// loadShared collects the files for the object store and the DCS, from the request or else from an earlier one.
func (c *certifier) loadShared() error {
	_, _, s3 := c.cluster.Backups.S3()
	secure := slices.ContainsFunc(append(slices.Clone(c.cluster.Etcd), c.cluster.Consul), func(server string) bool {
		return Server(server, "http").Scheme == "https"
	})
	const needsTLS = "an https:// address in --etcd or --consul"
	c.shared = map[string][]byte{}
	for _, f := range []struct {
		name, flag, needs string
		used              bool
	}{
		{S3CAFile, "--s3-ca", "--backups s3://BUCKET/PATH", s3}, {StoreCAFile, "--dcs-ca", needsTLS, secure},
		{StoreCertFile, "--dcs-cert", needsTLS, secure}, {StoreKeyFile, "--dcs-key", needsTLS, secure},
	} {
		source := c.request.Files[f.name]
		if own, _ := c.dir.read(certificatesDir + f.name); own == nil && source == "" && f.name == S3CAFile &&
			c.cluster.Backups.Stanza != "" {
			if text, _ := c.keyDir.read(certificatesDir + f.name); text != nil { // a shared repository has the same authority
				c.shared[f.name] = text
			}
		}
		if source != "" && !f.used {
			return fmt.Errorf("%s needs %s", f.flag, f.needs)
		}
		if source != "" {
			text, err := readPEM(source, f.name == StoreKeyFile)
			if err != nil {
				return fmt.Errorf("%s %s: %w", f.flag, source, err)
			}
			c.dir.write(certificatesDir+f.name, text)
		}
		text, err := c.dir.read(certificatesDir + f.name)
		if err != nil {
			return err
		}
		if text != nil && f.used {
			c.shared[f.name] = text
		}
	}
	if cert, key := c.shared[StoreCertFile], c.shared[StoreKeyFile]; cert != nil || key != nil {
		if _, err := tls.X509KeyPair(cert, key); err != nil {
			return fmt.Errorf("--dcs-cert and --dcs-key must be a certificate and its unencrypted key: %w", err)
		}
	}
	return nil
}

// readPEM leaves out any key that a certificate's file has, because an authority's key must reach no host.
func readPEM(path string, isKey bool) ([]byte, error) {
	text, err := nolink.Read(path)
	if err == nil && len(text) > MaxBundleSize/8 {
		err = errors.New("it is too large")
	}
	if err != nil || isKey {
		return text, err
	}
	all, err := Certificates(text)
	return EncodePEM(all...), err
}

// filesFor returns the files of a bundle. A member keeps its certificate while that fits, and its key as long as the
// authority: so a renewal replaces one file, and no restart can find a certificate beside the wrong key.
func (c *certifier) filesFor(b Bundle) (map[string][]byte, error) {
	files := map[string][]byte{CAFile: c.rotation.trusted(c.authority)}
	if !b.IsMember() {
		return files, nil
	}
	maps.Copy(files, c.shared)
	if c.rotation.Round == RoundTrust {
		return files, nil
	}
	h, now := b.Host(), c.request.Now
	keyFile, certFile := certificatesDir+h.Name+hostKey, certificatesDir+h.Name+hostCert
	r := CertRequest{Subject: h.Name, Names: append([]string{h.Address, "localhost", "127.0.0.1", "::1"}, c.cluster.Names...)}
	if IsDNSName(h.Name) {
		r.Names = append(r.Names, h.Name)
	}
	cert, err := c.dir.read(certFile)
	if err == nil {
		r.Key, err = c.dir.read(keyFile)
	}
	if ofFormer := cert != nil && RootOf(cert, c.authority.Root()) == nil; err == nil && (r.Key == nil || ofFormer) {
		r.Key, err = NewKey()
	}
	if err == nil && (c.request.Renew || !c.authority.Fits(cert, r, now)) {
		var signer crypto.PrivateKey
		if signer, err = c.signer(); err == nil {
			cert, err = c.authority.Issue(signer, r, c.cluster.CertificateDays, now)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("make the certificate of %s: %w", h.Name, err)
	}
	c.dir.write(keyFile, r.Key)
	c.dir.write(certFile, cert)
	if chain, _ := Certificates(cert); c.expires.IsZero() || chain[0].NotAfter.Before(c.expires) { // it was just verified
		c.expires = chain[0].NotAfter
	}
	files[CertFile], files[KeyFile] = cert, r.Key
	return files, nil
}
