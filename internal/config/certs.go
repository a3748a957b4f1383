package config

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/health"
)

// CertificateUse is the certificates behind one setting.
type CertificateUse struct {
	Setting, Path string
	// Trusted is set for a bundle of authorities. Otherwise Certificates begins with the node's own.
	Trusted bool
	// Cached is set if a change of the file takes effect only at a reload.
	Cached bool
	// Witness is set for what another node serves.
	Witness      events.NodeName
	Certificates []*x509.Certificate
}

// ConfiguredCertificates returns the files that a configuration names, unread. PostgreSQL's own are not among them.
func ConfiguredCertificates(c *Config) []CertificateUse {
	all := []CertificateUse{
		{Setting: "restapi.certfile", Path: c.REST.CertFile, Cached: true},
		{Setting: "restapi.cafile", Path: c.REST.CAFile, Trusted: true, Cached: true},
		{Setting: "ctl.certfile", Path: c.Ctl.CertFile, Cached: true},
		{Setting: "ctl.cacert", Path: c.Ctl.CACert, Trusted: true, Cached: c.Regent.VerifyMembers},
		{Setting: "regent.raft.certfile", Path: c.Raft.CertFile},
		{Setting: "regent.raft.cafile", Path: c.Raft.CAFile, Trusted: true},
		{Setting: "etcd3.cert", Path: c.Etcd3.Cert},
		{Setting: "etcd3.cacert", Path: c.Etcd3.CACert, Trusted: true},
		{Setting: "consul.cert", Path: c.Consul.Cert},
		{Setting: "consul.cacert", Path: c.Consul.CACert, Trusted: true},
	}
	for i, who := range []Credentials{c.Postgres.Superuser, c.Postgres.Replication, c.Postgres.Rewind} {
		section := "postgresql.authentication." + []string{"superuser", "replication", "rewind"}[i]
		all = append(all,
			CertificateUse{Setting: section + ".sslcert", Path: who.SSLCert},
			CertificateUse{Setting: section + ".sslrootcert", Path: who.SSLRootCert, Trusted: true})
	}
	return slices.DeleteFunc(all, func(u CertificateUse) bool { return u.Path == "" || u.Path == "system" })
}

// Read takes the certificates from the file.
func (u *CertificateUse) Read() (err error) {
	u.Certificates, err = tlsconf.Certificates(u.Path)
	return err
}

func byEnd(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// main is the node's own certificate, or the authority of a bundle that lasts longest.
func (u CertificateUse) main() *x509.Certificate {
	if u.Trusted {
		return slices.MaxFunc(u.Certificates, byEnd)
	}
	return u.Certificates[0]
}

// renewed reports whether the file has a later certificate than the one in use.
func (u CertificateUse) renewed() bool {
	file := u
	return u.Cached && file.Read() == nil && byEnd(file.main(), u.main()) > 0
}

// CertificatesInUse returns the certificates whose expiry would break something: the node's own, their issuers, and the authority
// of each bundle that lasts longest. Bundles keep former authorities beside their successors, and those don't count
// once they have issued nothing that the node uses.
func CertificatesInUse(uses []CertificateUse) (found []health.Certificate) {
	uses = slices.DeleteFunc(slices.Clone(uses), func(u CertificateUse) bool { return len(u.Certificates) == 0 })
	var trusted, seen []*x509.Certificate
	for _, u := range uses {
		if u.Trusted {
			trusted = append(trusted, u.Certificates...)
		}
	}
	note := func(c *x509.Certificate, witness events.NodeName) {
		if slices.ContainsFunc(seen, c.Equal) {
			return
		}
		seen = append(seen, c)
		out := health.Certificate{
			Witness: witness, Subject: cmp.Or(c.Subject.CommonName, c.Subject.String()), NotBefore: c.NotBefore, NotAfter: c.NotAfter,
			Authority: true, Renewed: true,
		}
		for _, u := range uses {
			if slices.ContainsFunc(u.Certificates, c.Equal) && u.Witness == witness {
				out.Settings, out.Renewed = append(out.Settings, u.Setting), out.Renewed && u.renewed()
				out.File = cmp.Or(out.File, u.Path)
				out.Authority = out.Authority && (u.Trusted || !u.main().Equal(c))
			}
		}
		found = append(found, out)
	}
	for _, u := range uses {
		if u.Trusted {
			note(u.main(), "")
			continue
		}
		for _, c := range chain(u.main(), slices.Concat(u.Certificates[1:], trusted)) {
			if slices.ContainsFunc(u.Certificates, c.Equal) {
				note(c, u.Witness)
			} else {
				note(c, "")
			}
		}
	}
	return found
}

// chain returns a certificate with its issuers. If an issuer was certified more than once, it takes the certificate
// that lasts longest.
func chain(leaf *x509.Certificate, known []*x509.Certificate) []*x509.Certificate {
	all := []*x509.Certificate{leaf}
	for c := leaf; !bytes.Equal(c.RawIssuer, c.RawSubject); all = append(all, c) {
		issuers := slices.DeleteFunc(slices.Clone(known), func(by *x509.Certificate) bool {
			return !bytes.Equal(by.RawSubject, c.RawIssuer) || slices.ContainsFunc(all, by.Equal) ||
				by.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil
		})
		if len(issuers) == 0 {
			break
		}
		c = slices.MaxFunc(issuers, byEnd)
	}
	return all
}
