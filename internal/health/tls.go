package health

import (
	"fmt"
	"strings"
)

// TLSFailure is why TLS kept a member from being asked. Cause and Remedy are phrases.
type TLSFailure struct{ Cause, Remedy string }

// down reports whether the member seems to be down. One that answers with a TLS error doesn't, nor one that was
// asked at a wrong address.
func (r Report) down() bool { return r.Unreachable != "" && r.TLS == nil && r.Misaddressed == "" }

// checkTLS reports a member that a TLS error hides.
func (a *assessor) checkTLS(r Report, severity Severity) {
	a.add(TLSFailed, severity, r.Member, fmt.Sprintf("A TLS error keeps %s from being asked; it may be healthy.", r.Member), r.TLS.Cause,
		strings.ToUpper(r.TLS.Remedy[:1])+r.TLS.Remedy[1:]+".")
}

// hiddenStandbys names the members besides the leader that a TLS error hides. A forecast without them would be wrong.
func (a *assessor) hiddenStandbys() string {
	return join(a.members(func(r Report) bool { return r.TLS != nil && r.Member != a.Leader }))
}
