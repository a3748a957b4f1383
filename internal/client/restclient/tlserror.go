package restclient

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"time"
)

// TLSError means that something answers at a member's address, but TLS keeps the request from reaching it.
type TLSError struct {
	// Cause and Remedy are phrases about the member. Remedy names the setting that fixes it.
	Cause, Remedy string
	Err           error
}

func (e *TLSError) Error() string { return "TLS error: " + e.Cause + "; " + e.Remedy }

// Unwrap returns the error of package tls. It is nil if a request in plain text was refused.
func (e *TLSError) Unwrap() error { return e.Err }

// Transport is an http.Transport that reports failures of TLS as a *TLSError.
type Transport struct {
	*http.Transport
	// Failed, if set, is called with each such error.
	Failed func(host string, err *TLSError)
}

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	var conn net.Conn
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }}
	traced := req.Clone(httptrace.WithClientTrace(req.Context(), trace))
	traced.Header.Set("User-Agent", "regent")
	resp, err := sendToRecipient(t.Transport, traced)
	var failure *TLSError
	switch secured, _ := conn.(*tls.Conn); {
	case secured != nil && errors.Is(err, net.ErrClosed):
		// An alert has net/http close the connection, and the write that then fails may be reported first. A read repeats the alert.
		_, alert := secured.Read(make([]byte, 1))
		failure = explain(alert)
	case err != nil:
		failure = explain(err)
	case resp.TLS == nil && resp.StatusCode == http.StatusUpgradeRequired:
		_ = resp.Body.Close() // the status says it all
		failure = &TLSError{
			Cause: "it speaks https, and was asked by http",
			Remedy: "write https:// in its address (for a PgBouncer sidecar, in regent.pgbouncer.members), and set ctl.cacert; " +
				"a member publishes https:// if its file has restapi.certfile",
		}
	}
	if failure == nil {
		return resp, err
	}
	if t.Failed != nil {
		t.Failed(req.URL.Host, failure)
	}
	return nil, failure
}

// explain returns nil for an error that doesn't come from TLS.
func explain(err error) *TLSError {
	e := &TLSError{Err: err}
	refused, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case unverified:
		e.Cause, e.Remedy = whyUnverified(refused.Err)
	case errors.As(err, new(tls.RecordHeaderError)):
		e.Cause = "it speaks http, and was asked by https"
		e.Remedy = "set restapi.certfile in its file and reload it, or write http:// in its address " +
			"(for a PgBouncer sidecar, in regent.pgbouncer.members)"
	case op != nil && op.Op == "remote error":
		e.Cause, e.Remedy = whyRefused(op.Err)
	default:
		return nil
	}
	return e
}

func whyUnverified(err error) (cause, remedy string) {
	if name, is := errors.AsType[x509.HostnameError](err); is {
		names := append([]string{}, name.Certificate.DNSNames...)
		for _, ip := range name.Certificate.IPAddresses {
			names = append(names, ip.String())
		}
		has := "has no subject alternative name"
		if len(names) > 0 {
			has = "is for " + strings.Join(names, ", ")
		}
		return fmt.Sprintf("its certificate %s, and it was asked at %s", has, name.Host),
			"give it a restapi.certfile that includes " + name.Host + ", or use a name of the certificate in its restapi.connect_address " +
				"(for a PgBouncer sidecar, also in regent.pgbouncer.members)"
	}
	invalid, is := errors.AsType[x509.CertificateInvalidError](err)
	unknown, isUnknown := errors.AsType[x509.UnknownAuthorityError](err)
	const trust = "set ctl.cacert in this host's file to the certificate of that authority"
	switch c := invalid.Cert; {
	case is && invalid.Reason == x509.Expired && time.Now().Before(c.NotBefore):
		return fmt.Sprintf("the certificate %q is not valid before %s", c.Subject.CommonName, c.NotBefore.Format(time.RFC3339)),
			"check this host's clock, and that of the issuer of its restapi.certfile"
	case is && invalid.Reason == x509.Expired:
		remedy = "run `regent init CLUSTER --renew` and `regent join`; " +
			"with hand-written files, renew its restapi.certfile, and run `systemctl reload regent` there"
		if c.IsCA {
			remedy += "; if that is the authority, renew ctl.cacert here"
		}
		return fmt.Sprintf("the certificate %q expired at %s", c.Subject.CommonName, c.NotAfter.Format(time.RFC3339)), remedy
	case isUnknown && unknown.Cert != nil:
		return fmt.Sprintf("its certificate is from the authority %q, which is not trusted here", unknown.Cert.Issuer.CommonName), trust
	case errors.As(err, new(x509.SystemRootsError)):
		return "this host trusts no certificate authority", trust
	}
	return fmt.Sprintf("its certificate is not accepted (%v)", err), "check its restapi.certfile, and ctl.cacert in this host's file"
}

// These are the alerts of RFC 8446, section 6, that concern a client's certificate.
const (
	alertHandshakeFailure    tls.AlertError = 40 // what TLS 1.2 says if there is none
	alertBadCertificate      tls.AlertError = 42
	alertCertificateExpired  tls.AlertError = 45
	alertUnknownAuthority    tls.AlertError = 48
	alertCertificateRequired tls.AlertError = 116
)

// whyRefused explains a server's alert. Package tls doesn't export the type of a received alert, but it prints like an
// AlertError.
func whyRefused(alert error) (cause, remedy string) {
	const give = "set ctl.certfile and ctl.keyfile in this host's file to a certificate from the authority in its restapi.cafile"
	switch alert.Error() {
	case alertCertificateRequired.Error():
		return "it requires a client certificate", give
	case alertCertificateExpired.Error():
		return "it says that the client certificate has expired", "renew ctl.certfile on this host, and reload an agent or sidecar that uses it"
	case alertBadCertificate.Error(), alertUnknownAuthority.Error():
		return "it doesn't accept the client certificate", give
	case alertHandshakeFailure.Error():
		return "it refuses the handshake", "if it requires a client certificate, " + give + "; otherwise check its restapi.ciphers"
	}
	return fmt.Sprintf("it refuses the connection (%v)", alert), "check restapi.verify_client and restapi.ciphers there, and ctl.certfile here"
}
