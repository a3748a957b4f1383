package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"slices"
	"time"
)

const day = 24 * time.Hour

// certificates checks this host's files, and the certificates that agents serve. A renewed file takes effect only after
// a reload.
func (e *exam) certificates() string {
	c, pg := e.Config, e.postgres
	own := []string{
		c.REST.CertFile, c.Ctl.CertFile, c.Raft.CertFile, c.Etcd3.Cert, c.Consul.Cert, pg.Superuser.SSLCert, pg.Replication.SSLCert,
		pg.Rewind.SSLCert,
	}
	trusted := []string{
		c.REST.CAFile, c.Ctl.CACert, c.Raft.CAFile, c.Etcd3.CACert, c.Consul.CACert, pg.Superuser.SSLRootCert, pg.Replication.SSLRootCert,
	}
	set := e.own().Settings
	if set == nil {
		set = pg.Parameters
	}
	if set["ssl"] == "on" {
		own, trusted = append(own, e.inData(set["ssl_cert_file"])), append(trusted, e.inData(set["ssl_ca_file"]))
	}
	var seen []*x509.Certificate
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	for i, path := range slices.Concat(own, trusted) {
		if path == "" || path == "system" {
			continue
		}
		chain, err := readCertificates(path)
		if err != nil {
			e.say(Warning, "%s can't be read: %v", path, err).then("put a certificate in PEM form there, readable for PostgreSQL's user")
			continue
		}
		if i >= len(own) { // a bundle keeps old authorities beside their successors
			chain = []*x509.Certificate{slices.MaxFunc(chain, byEnd)}
		}
		e.dates("in "+path, chain)
		seen = append(seen, chain...)
	}
	for _, m := range e.members {
		chain := m.agent.certificates
		if refused := (*tls.CertificateVerificationError)(nil); errors.As(m.agentErr, &refused) {
			chain = refused.UnverifiedCertificates
		}
		e.dates("that the agent of "+string(m.Name)+" serves", chain)
		seen = append(seen, chain...)
	}
	if len(seen) == 0 {
		return "no certificate is configured here"
	}
	return "the first certificate ends on " + slices.MinFunc(seen, byEnd).NotAfter.Format(time.DateOnly)
}

// dates checks a chain's validity. A short-lived certificate, which is renewed automatically, is reported only in the
// last quarter of its life.
func (e *exam) dates(where string, chain []*x509.Certificate) {
	for _, c := range chain {
		life, left := c.NotAfter.Sub(c.NotBefore), c.NotAfter.Sub(e.now)
		level, verb := Critical, "ends"
		switch {
		case e.now.Before(c.NotBefore):
			e.say(Critical, "the certificate %q %s is not valid before %s",
				c.Subject.CommonName, where, c.NotBefore.Format(time.RFC3339)).then("check this host's clock, and its issuer's")
			continue
		case left < 0:
			verb = "ended"
		case left > min(30*day, life/4):
			continue
		case left > min(7*day, life/10):
			level = Warning
		}
		e.say(level, "the certificate %q %s %s at %s",
			c.Subject.CommonName, where, verb, c.NotAfter.Format(time.RFC3339)).then("renew it, then `systemctl reload regent`")
	}
}

func readCertificates(path string) (out []*x509.Certificate, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	err = errors.New("it holds no certificate")
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, unparsed := x509.ParseCertificate(block.Bytes); unparsed == nil { // the file may also contain a key
			out, err = append(out, c), nil
		}
	}
	return out, err
}
