package dcs

import (
	"regexp"
	"slices"
	"strings"
)

// Network and TLS errors say what happened, but not what to change. So an external store adds advice to its errors.

// Advice is what to do about errors that contain one of these texts.
type Advice struct {
	Texts []string
	// Over, if not empty, must also be in the error.
	Over string
	Do   string
}

func (c Advice) fits(said string) bool {
	return strings.Contains(said, c.Over) &&
		slices.ContainsFunc(c.Texts, func(text string) bool { return strings.Contains(said, text) })
}

// networkAdvice lists the cases that apply to every store, the more specific ones first. SECTION stands for the store's
// section, and SCHEME for its TLS setting.
var networkAdvice = []Advice{
	{Texts: []string{"connection refused"}, Do: "nothing listens there: start the server, or correct the address in the section SECTION"},
	{Texts: []string{"no such host", "server misbehaving"}, Do: "the name doesn't resolve: correct it in the section SECTION, or in DNS"},
	{Texts: []string{"use of closed network connection", "i/o timeout"}, Over: "error reading server preface",
		Do: "the server accepts connections but does not answer: check whether it hangs or was stopped"},
	{Texts: []string{"no route to host", "network is unreachable", "i/o timeout"},
		Do: "the address is unreachable: check that the host is up, and check the network and firewall"},
	{Texts: []string{"remote error: tls: expired certificate"},
		Do: "the server says that the client certificate has expired: renew SECTION.cert"},
	{Texts: []string{"certificate has expired or is not yet valid"}, Do: "renew the server's certificate, or set this host's clock"},
	{Texts: []string{"remote error: tls: unknown certificate authority"},
		Do: "the server doesn't trust the issuer of the client certificate: SECTION.cert must be from an authority that the server trusts"},
	{Texts: []string{"certificate signed by unknown authority", "certificate is not trusted"},
		Do: "SECTION.cacert must name the authority that issued the server's certificate"},
	{Texts: []string{"x509: certificate is valid for", "x509: cannot validate certificate for", "certificate is not valid for any names"},
		Do: "in the section SECTION, use a host name that is in the server's certificate"},
	{Texts: []string{"remote error: tls: bad certificate", "remote error: tls: certificate required", "remote error: tls: handshake failure",
		"remote error: tls: unknown certificate"},
		Do: "the server requires a client certificate from an authority that it trusts: set SECTION.cert and SECTION.key"},
	{Texts: []string{"first record does not look like a TLS handshake", "server gave HTTP response to HTTPS client",
		"authentication handshake failed: EOF"}, Do: "the server does not seem to use TLS: set SCHEME to http, or correct the port"},
	{Texts: []string{"HTTP request to an HTTPS server"}, Do: "the server seems to require TLS: set SCHEME to https"},
	{Texts: []string{"looked like an HTTP/1.1 header", "404 page not found", "malformed HTTP response"},
		Do: "something else listens there: correct the address in the section SECTION"},
	// This must come after the case above, whose error mentions the preface too.
	{Texts: []string{"error reading server preface"}, Do: "the server seems to require TLS: set SCHEME to https"},
	// With TLS 1.3 a client writes before it learns that its certificate was rejected, and may find the connection closed
	// before it reads the reason.
	{Texts: []string{"broken pipe", "connection reset by peer"}, Over: "https://",
		Do: "the server closed the connection; if it always does, it requires a client certificate from an authority that it " +
			"trusts: set SECTION.cert and SECTION.key"},
}

// AdviceBook is a store's advice.
type AdviceBook struct {
	// Section is the name of the store's section in the configuration. Scheme is the name of its TLS setting.
	Section, Scheme string
	// Own are the store's own cases, which come first.
	Own []Advice
}

// On appends advice to the error, if a case matches. The result wraps err.
func (b AdviceBook) On(err error) error {
	if err == nil {
		return nil
	}
	said := err.Error()
	for _, list := range [][]Advice{b.Own, networkAdvice} {
		for _, c := range list {
			if c.fits(said) {
				return advised{err, b.named(c.Do)}
			}
		}
	}
	return err
}

func (b AdviceBook) named(do string) string {
	return strings.NewReplacer("SECTION", b.Section, "SCHEME", b.Scheme).Replace(do)
}

type advised struct {
	error
	do string
}

func (a advised) Error() string { return withoutGRPC(a.error.Error()) + "; " + a.do }
func (a advised) Unwrap() error { return a.error }

// grpcWrapping matches the text that gRPC adds around the real error.
var grpcWrapping = regexp.MustCompile(`rpc error: code = \w+ desc = |connection error: desc = "(transport: )?(Error while dialing: )?`)

// withoutGRPC removes gRPC's wrapping.
func withoutGRPC(said string) string {
	return grpcWrapping.ReplaceAllString(strings.TrimSuffix(strings.TrimSpace(said), `"`), "")
}
