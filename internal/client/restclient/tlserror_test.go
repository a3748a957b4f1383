package restclient

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"testing"
)

// The test plays the order of events that net/http has only now and then: the alert is read and the connection is closed
// before the request is written.
func TestAnAlertIsExplainedAlthoughAWriteFailsFirst(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS13}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	conn, err := tls.Dial("tcp", server.Listener.Addr().String(), server.Client().Transport.(*http.Transport).TLSClientConfig)
	if err != nil {
		t.Fatal(err)
	}
	inner := new(http.Transport)
	inner.RegisterProtocol("late", lateWriter{conn})
	_, err = (&http.Client{Transport: Transport{Transport: inner}}).Get("late://member")
	if e, is := errors.AsType[*TLSError](err); !is || !strings.Contains(e.Cause, "requires a client certificate") {
		t.Errorf("got %v", err)
	}
}

type lateWriter struct{ net.Conn }

func (w lateWriter) RoundTrip(req *http.Request) (*http.Response, error) {
	if trace := httptrace.ContextClientTrace(req.Context()); trace != nil {
		trace.GotConn(httptrace.GotConnInfo{Conn: w.Conn})
	}
	_, _ = w.Read(make([]byte, 1)) // the alert
	_ = w.Close()
	return nil, req.Write(w.Conn)
}

func TestRequestsNameTheProduct(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Seen", r.UserAgent()) }))
	defer server.Close()
	resp, err := (&http.Client{Transport: Transport{Transport: &http.Transport{DisableKeepAlives: true}}}).Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got := resp.Header.Get("Seen"); got != "regent" {
		t.Errorf("User-Agent is %q", got)
	}
}
