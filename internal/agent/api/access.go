package api

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/config"
)

// resolveWithin bounds the resolution of a name in the allow list.
const resolveWithin = 2 * time.Second

// access decides who may connect, and who may change something.
type access struct {
	tls *tls.Config // nil: plain text
	// needsCert is set if requests that change something need a client certificate.
	needsCert bool
	authOn    bool
	// auth is the hash of the expected credentials, so that comparing takes the same
	// time whatever was sent.
	auth [sha256.Size]byte
	// sidecar is likewise for regent.sidecar_password. Without one it is zero, which nothing hashes to.
	sidecar  [sha256.Size]byte
	listed   bool // there is an allow list
	networks []netip.Prefix
	// unresolved are names of the allow list that had no address yet.
	unresolved []string
	members    bool
	headers    []config.Header
	nameOnly   bool // the Server header omits the version
}

func newAccess(set config.REST) (*access, error) {
	a := &access{
		members: set.AllowMembers, listed: len(set.Allowlist) > 0,
		headers: set.Headers, nameOnly: set.ServerTokens == "productonly",
	}
	if set.Auth.Username != "" {
		a.authOn = true
		a.auth = credentials(base64.StdEncoding.EncodeToString([]byte(set.Auth.Username + ":" + set.Auth.Password.Reveal())))
	}
	if password := set.SidecarPassword.Reveal(); password != "" {
		a.sidecar = credentials(base64.StdEncoding.EncodeToString([]byte(config.SidecarUser + ":" + password)))
	}
	for _, entry := range set.Allowlist {
		if networks, err := resolve(entry); err == nil {
			a.networks = append(a.networks, networks...)
		} else {
			a.unresolved = append(a.unresolved, entry)
		}
	}
	if err := a.readTLS(set); err != nil {
		return nil, err
	}
	return a, nil
}

func credentials(encoded string) [sha256.Size]byte { return sha256.Sum256([]byte(encoded)) }

// readTLS reads the certificate files.
func (a *access) readTLS(set config.REST) error {
	if set.CertFile == "" {
		return nil
	}
	cert, err := tlsconf.Pair(set.CertFile, set.KeyFile, set.KeyFilePassword.Reveal())
	if err != nil {
		return err
	}
	a.tls = &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	a.headers = slices.DeleteFunc(slices.Clone(set.Headers), func(h config.Header) bool {
		return slices.ContainsFunc(set.SecureHeaders, func(other config.Header) bool { return strings.EqualFold(h.Name, other.Name) })
	})
	a.headers = append(a.headers, set.SecureHeaders...)
	if set.Ciphers != "" {
		if a.tls.CipherSuites, _, err = tlsconf.Ciphers(set.Ciphers); err != nil {
			return err
		}
	}
	switch strings.ToLower(set.VerifyClient) {
	case "", "none":
		return nil
	case "optional":
		a.tls.ClientAuth = tls.VerifyClientCertIfGiven
	case "required":
		a.tls.ClientAuth = tls.RequireAndVerifyClientCert
	default:
		return fmt.Errorf("verify_client %q: must be none, optional or required", set.VerifyClient)
	}
	a.needsCert = true
	if a.tls.ClientCAs, err = tlsconf.Authorities(set.CAFile); err != nil {
		return fmt.Errorf("client certificates (restapi.cafile): %w", err)
	}
	return nil
}

// secure runs the TLS handshake, within the connection's deadline.
func (a *access) secure(ctx context.Context, conn net.Conn) (net.Conn, error) {
	if a.tls == nil {
		return conn, nil
	}
	secured := tls.Server(conn, a.tls)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("tls handshake: %w", err)
	}
	return secured, nil
}

// check returns the refusal of a request that changes something, or nil if it is allowed. It checks the web page's
// origin, the client's address, its certificate and its credentials, in that order.
func (a *access) check(ctx context.Context, route string, r *request, members []events.Member) *reply {
	if text := a.refuseClient(ctx, r, members); text != "" {
		return inText(http.StatusForbidden, text)
	}
	if !a.authOn {
		return nil
	}
	header := r.header.Get("Authorization")
	if header == "" {
		return unauthorized(r, "no auth header received")
	}
	sent, basic := strings.CutPrefix(header, "Basic ")
	hash := credentials(sent)
	ofSidecar := subtle.ConstantTimeCompare(hash[:], a.sidecar[:]) == 1 && route == "POST pooler"
	if subtle.ConstantTimeCompare(hash[:], a.auth[:]) != 1 && !ofSidecar || !basic {
		return unauthorized(r, "not authenticated")
	}
	return nil
}

// The refusals that no credentials can help. The last two are Patroni's.
const (
	otherSite     = "cross-site requests may not change anything"
	otherAddress  = "Access is denied"
	noCertificate = "client certificate required"
)

func (a *access) refuseClient(ctx context.Context, r *request, members []events.Member) string {
	secured, isTLS := r.conn.(*tls.Conn)
	switch {
	case a.crossSite(r, members):
		return otherSite
	case a.checksAddress(r) && !a.allowed(ctx, r.conn.RemoteAddr(), members):
		return otherAddress
	case a.needsCert && (!isTLS || len(secured.ConnectionState().VerifiedChains) == 0):
		return noCertificate
	}
	return ""
}

// crossSite reports whether a browser sends the request for a page of another site. An origin that the operator has
// named in Access-Control-Allow-Origin is accepted, but "*" there only allows reading. If neither credentials nor TLS
// are configured, the Host header must also be an IP address, localhost or a member's host name. That prevents DNS
// rebinding.
func (a *access) crossSite(r *request, members []events.Member) bool {
	origin := r.header.Get("Origin")
	if slices.ContainsFunc(a.headers, func(h config.Header) bool {
		return strings.EqualFold(h.Name, "Access-Control-Allow-Origin") && h.Value == origin
	}) {
		return false
	}
	if http.NewCrossOriginProtection().Check(&http.Request{Method: r.method, Host: r.host, Header: r.header, URL: &url.URL{}}) != nil {
		return true
	}
	name := (&url.URL{Host: r.host}).Hostname()
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" || origin == "" || a.authOn || a.tls != nil {
		return false
	}
	return !slices.ContainsFunc(members, func(m events.Member) bool {
		u, err := url.Parse(m.APIURL)
		return err == nil && strings.EqualFold(u.Hostname(), name)
	})
}

// unauthorized sends no challenge to the web page's script. The browser would open a login prompt of its own over the page's,
// and remember what is typed there.
func unauthorized(r *request, text string) *reply {
	out := inText(http.StatusUnauthorized, text)
	if r.header.Get("Sec-Fetch-Site") != "same-origin" || r.header.Get("Sec-Fetch-Dest") != "empty" {
		out.headers = [][2]string{{"WWW-Authenticate", `Basic realm="Patroni"`}}
	}
	return out
}

// checksAddress reports whether the client's address is checked. As in Patroni, /failsafe is exempt if only the members
// are allowed. Their host names may be unresolvable just then, and a refusal would demote the primary.
func (a *access) checksAddress(r *request) bool {
	return a.listed || a.members && !strings.HasPrefix(r.path, "/failsafe")
}

func (a *access) allowed(ctx context.Context, from net.Addr, members []events.Member) bool {
	peer, err := netip.ParseAddrPort(from.String())
	if err != nil {
		return false
	}
	addr := peer.Addr().Unmap().WithZone("")
	if slices.ContainsFunc(a.networks, func(n netip.Prefix) bool { return n.Contains(addr) }) {
		return true
	}
	hosts := a.unresolved
	if a.members {
		for _, m := range members {
			if u, err := url.Parse(m.APIURL); err == nil && u.Hostname() != "" {
				hosts = append(hosts[:len(hosts):len(hosts)], u.Hostname())
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, resolveWithin)
	defer cancel()
	return slices.ContainsFunc(hosts, func(host string) bool {
		addrs, err := lookUp(ctx, host)
		return err == nil && slices.Contains(addrs, addr)
	})
}

// resolve reads an entry of the allow list.
func resolve(entry string) ([]netip.Prefix, error) {
	if network, ok := config.Network(entry); ok {
		return []netip.Prefix{network}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), resolveWithin)
	defer cancel()
	addrs, err := lookUp(ctx, entry)
	if err != nil {
		return nil, fmt.Errorf("allow list: %w", err)
	}
	var out []netip.Prefix
	for _, a := range addrs {
		out = append(out, netip.PrefixFrom(a, a.BitLen()))
	}
	return out, nil
}

// lookUp keeps a host's last addresses while name servers fail, because failsafe mode depends on such requests.
func lookUp(ctx context.Context, host string) (found []netip.Addr, err error) {
	addresses, err := dial.Lookup(ctx, strings.Trim(host, "[]"))
	for _, address := range addresses {
		if addr, err := netip.ParseAddr(address); err == nil {
			found = append(found, addr.Unmap().WithZone(""))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("resolve %w", err)
	}
	return found, nil
}
