package doctor

import (
	"crypto/tls"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

// certificates checks what the members report. It adds this host's files, which the next reload or start would use, and
// the REST API's certificate of each member that reports none.
func (e *exam) certificates() string {
	used := map[events.NodeName][]health.Certificate{}
	for _, r := range e.reports {
		used[r.Member] = r.Certificates.All
	}
	for _, m := range e.members {
		chain := m.agent.Certificates
		if refused, is := errors.AsType[*tls.CertificateVerificationError](m.agentErr); is {
			chain = refused.UnverifiedCertificates
		}
		if len(used[m.Name]) == 0 {
			used[m.Name] = config.CertificatesInUse([]config.CertificateUse{{Setting: "restapi.certfile", Certificates: chain}})
		}
	}
	used[e.Config.Name] = slices.Concat(used[e.Config.Name], config.CertificatesInUse(e.certificateFiles()))
	var ends []time.Time
	said := map[string]bool{}
	for _, member := range slices.Sorted(maps.Keys(used)) {
		for _, c := range used[member] {
			ends = append(ends, c.NotAfter)
			p, due := c.Problem(member, e.now)
			if !due || said[p.Title] {
				continue
			}
			said[p.Title] = true
			d := p.Diagnosis()
			d.Severity = c.Urgency(e.now)
			e.add(d)
		}
	}
	if len(ends) == 0 {
		return "no certificate is configured here"
	}
	return "the first certificate ends on " + slices.MinFunc(ends, time.Time.Compare).Format(time.DateOnly)
}

// certificateFiles reads this host's files, and adds a finding for each that it can't read.
func (e *exam) certificateFiles() []config.CertificateUse {
	uses, set := config.ConfiguredCertificates(e.Config), e.own().Settings
	if set == nil {
		set = e.postgres.Parameters
	}
	for _, name := range []string{"ssl_cert_file", "ssl_ca_file"} {
		if path := e.inData(set[name]); set["ssl"] == "on" && path != "" {
			uses = append(uses, config.CertificateUse{Setting: name, Path: path, Trusted: name == "ssl_ca_file"})
		}
	}
	for i, u := range uses {
		if err := uses[i].Read(); err != nil {
			e.say(Warning, "%s can't be read: %v", u.Path, err).then("put a certificate in PEM form there, readable for PostgreSQL's user")
		}
	}
	return uses
}
