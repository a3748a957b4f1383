package health

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// localOnly reports whether a connection to that name or address always ends on the host that makes it.
func localOnly(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && (addr.IsLoopback() || addr.IsUnspecified()) || strings.EqualFold(host, "localhost")
}

// localAPI returns the host:port of a member's REST API if only its own host can reach that, and "" otherwise.
func localAPI(m events.Member) string {
	if api, err := url.Parse(m.APIURL); err == nil && localOnly(api.Hostname()) {
		return api.Host
	}
	return ""
}

func postgresOnLoopback(m events.Member) bool {
	up, known := m.Upstream()
	return known && localOnly(up.Host)
}

// misaddressed returns the local address of an unreachable member, if that is known to be wrong: another member has it too.
// By itself a local address proves nothing, because all members may run on one host.
func (a *assessor) misaddressed(r Report) string {
	key, _ := a.View.Member(r.Member)
	addr := localAPI(key)
	shared := slices.ContainsFunc(a.View.Members, func(m events.Member) bool { return m.Name != r.Member && localAPI(m) == addr })
	if r.Unreachable == "" || r.Foreign || !shared {
		return ""
	}
	return addr
}

// checkAddress reports a member that can't be asked because of its address.
func (a *assessor) checkAddress(r Report, code Code, severity Severity) {
	a.add(code, severity, r.Member, fmt.Sprintf("%s can't be asked at the published address %s.", r.Member, r.Misaddressed),
		"several members publish it, and on each host it leads to that host itself", a.addressRemedy())
}

func (a *assessor) addressRemedy() string {
	settings := "restapi.connect_address"
	if slices.ContainsFunc(a.View.Members, postgresOnLoopback) {
		settings += " and postgresql.connect_address"
	}
	return "In each member's file, set " + settings + " to an address that the other hosts can reach, check `listen` beside it, " +
		"and run `systemctl reload regent`."
}

// addressHint is a sentence for the remedy of an unreachable member that still has its key, or "".
func (a *assessor) addressHint(member events.NodeName) string {
	key, _ := a.View.Member(member)
	if addr := localAPI(key); addr != "" && key.State != "stopped" {
		return fmt.Sprintf(" If it runs on another host, its restapi.connect_address %s is wrong.", addr)
	}
	return ""
}
