package health

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// Certificates are those that a member uses.
type Certificates struct {
	// Now is the time on the member's host.
	Now time.Time     `json:"now"`
	All []Certificate `json:"all"`
}

// Certificate is a certificate that is in use. It may be that of an authority.
type Certificate struct {
	// Witness is set if the member doesn't use it, but has seen that witness serve it.
	Witness events.NodeName `json:"witness,omitempty"`
	// Settings name the files that have it, such as restapi.certfile.
	Settings []string `json:"settings"`
	// File is one of those files.
	File      string    `json:"file,omitempty"`
	Subject   string    `json:"subject"`
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
	Authority bool      `json:"authority,omitempty"`
	// Renewed is set if the files have a later certificate, which has not been loaded.
	Renewed bool `json:"renewed,omitempty"`
}

const day = 24 * time.Hour

// Urgency is how urgent a renewal is. The limits shrink with the lifetime, because tools that renew automatically do so
// when about a third of it is left.
func (c Certificate) Urgency(now time.Time) Severity {
	switch life, left := c.NotAfter.Sub(c.NotBefore), c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore) || left <= min(7*day, life/10):
		return Critical
	case left <= min(30*day, life/4):
		return Warning
	}
	return OK
}

// Problem returns the problem of a member's certificate, if its renewal is due. Only an invalid one is critical.
func (c Certificate) Problem(member events.NodeName, now time.Time) (Problem, bool) {
	if c.Urgency(now) == OK {
		return Problem{}, false
	}
	member = cmp.Or(c.Witness, member)
	host, kind, unit := cmp.Or(string(member), "this host"), "certificate", "regent"
	if c.Authority {
		kind = "certificate authority"
	}
	if c.Witness != "" {
		unit = "regent-witness"
	}
	p := Problem{
		Code: CertificateExpiring, Severity: Warning, Member: member, Cause: "it is used for " + strings.Join(c.Settings, ", "),
		Remedy: fmt.Sprintf("Renew it, then run `systemctl reload %s` on %s.", unit, host),
	}
	if c.Witness == "" && !c.Authority {
		p.Remedy = fmt.Sprintf("Renew it, then run `systemctl reload regent` on %s. In a cluster from `regent init`, run that with --renew, "+
			"and `regent join`.", host)
	}
	if c.File != "" {
		p.Cause += " (" + c.File + ")"
	}
	if c.Renewed {
		p.Remedy = fmt.Sprintf("Its file is renewed, but not loaded: run `systemctl reload %s` on %s. If that doesn't help, the logs say why.",
			unit, host)
	}
	what, when := "expires at", c.NotAfter
	switch life, left := c.NotAfter.Sub(c.NotBefore), c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		p.Code, p.Severity, what, when = CertificateExpired, Critical, "is not valid before", c.NotBefore
		p.Remedy = fmt.Sprintf("Check the clock of %s, and that of the certificate's issuer.", host)
	case left < 0:
		p.Code, p.Severity, what = CertificateExpired, Critical, "expired at"
	case life <= 8*day && left > life/20: // Vault's agent renews when a tenth is left
		p.Severity = Note
	}
	date := when.UTC().Format(time.RFC3339)
	p.Subject, p.Title = fmt.Sprintf("%q %s", c.Subject, date), fmt.Sprintf("The %s %q on %s %s %s.", kind, c.Subject, host, what, date)
	return p, true
}

func (a *assessor) checkCertificates() {
	for _, r := range a.Reports {
		for _, c := range r.Certificates.All {
			if p, due := c.Problem(r.Member, r.Certificates.Now); due {
				a.record(p)
			}
		}
	}
}
