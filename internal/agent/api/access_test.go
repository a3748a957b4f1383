package api

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"io"
	"math/big"
	"net"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/config"
)

func basicAuth() config.BasicAuth {
	return config.BasicAuth{Username: "admin", Password: config.NewSecret("s3cret: x")}
}

func basic(s string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(s))
}

// unsafeRequests are all that change something.
func unsafeRequests() []string {
	return []string{
		"PATCH /config", "PUT /config", "POST /switchover", "POST /failover", "DELETE /switchover",
		"POST /restart", "DELETE /restart", "POST /reload", "POST /failsafe", "POST /deposed",
	}
}

func TestTheSidecarsPasswordOpensOnlyItsLink(t *testing.T) {
	for _, password := range []string{"", "beside"} {
		w := newWorld(t)
		w.opt.Settings.Auth, w.opt.Settings.SidecarPassword = basicAuth(), config.NewSecret(password)
		w.run()
		threeMembers(w)
		for route := range changing {
			method, path, _ := strings.Cut(route, " ")
			status, _ := w.send(method, "/"+path, "{}", basic("sidecar:"+password))
			if opens := route == "POST pooler" && password != ""; strings.HasPrefix(status, "401") == opens {
				t.Errorf("%s with the password %q: %s", route, password, status)
			}
		}
	}
}

func TestCredentialsProtectWhatChangesSomething(t *testing.T) {
	w := newWorld(t)
	w.opt.Settings.Auth = basicAuth()
	w.run()
	threeMembers(w)
	for _, r := range unsafeRequests() {
		method, path, _ := strings.Cut(r, " ")
		for header, want := range map[string]string{
			"X: y":                          "no auth header received",
			"Authorization: Bearer x":       "not authenticated",
			basic("admin:wrong"):            "not authenticated",
			basic("admin:s3cret: x") + "x":  "not authenticated",
			"Authorization: basic YWRtaW4=": "not authenticated",
			strings.Replace(basic("admin:s3cret: x"), "Basic ", "", 1): "not authenticated",
		} {
			raw := method + " " + path + "/ HTTP/1.1\r\n" + header + "\r\nContent-Length: 2\r\n\r\n{}"
			answer := w.say(raw)
			if !strings.HasPrefix(answer, "HTTP/1.0 401 Unauthorized\r\nServer: ") || !strings.HasSuffix(answer, "\r\n\r\n"+want) ||
				!strings.Contains(answer, "\r\nContent-Type: text/html\r\nWWW-Authenticate: Basic realm=\"Patroni\"\r\n\r\n") {
				t.Errorf("%s with %q: %q", r, header, answer)
			}
		}
		if status, text := w.send(method, path, "{}", basic("admin:s3cret: x")); strings.HasPrefix(status, "401") {
			t.Errorf("%s with the right credentials: %s %s", r, status, text)
		}
	}
	fromPage := w.say("POST /restart HTTP/1.1\r\nSec-Fetch-Site: same-origin\r\nSec-Fetch-Dest: empty\r\nContent-Length: 2\r\n\r\n{}")
	if !strings.HasPrefix(fromPage, "HTTP/1.0 401") || strings.Contains(fromPage, "WWW-Authenticate") {
		t.Errorf("the web page has a login of its own: %q", fromPage)
	}
	for _, path := range []string{"/patroni", "/cluster", "/history", "/config", "/primary", "/liveness"} {
		if status, _ := w.send("GET", path, ""); status != "200 OK" {
			t.Errorf("GET %s: %s", path, status)
		}
	}
	// An unknown route is reported before authentication.
	if status, _ := w.send("POST", "/nosuch", "{}"); status != "501 Unsupported method ('POST')" {
		t.Errorf("POST /nosuch: %s", status)
	}
}

func TestAllowlist(t *testing.T) {
	for name, c := range map[string]struct {
		list    []string
		members bool
		api     string
		reload  string // status
	}{
		"other":            {[]string{"10.0.0.0/8"}, false, "", "403 Forbidden"},
		"address":          {[]string{"10.0.0.1", "127.0.0.1"}, false, "", "202 Accepted"},
		"network":          {[]string{"127.0.0.99/8"}, false, "", "202 Accepted"},
		"mask":             {[]string{"127.0.0.99/255.0.0.0"}, false, "", "202 Accepted"},
		"no network":       {[]string{"127.0.0.1/33", "127.0.0.1/255.0.255.0"}, false, "", "403 Forbidden"},
		"name":             {[]string{"localhost"}, false, "", "202 Accepted"},
		"member":           {nil, true, "http://127.0.0.1:8008/patroni", "202 Accepted"},
		"other members":    {nil, true, "http://10.0.0.9:8008/patroni", "403 Forbidden"},
		"unreadable":       {nil, true, "%zz", "403 Forbidden"},
		"list and members": {[]string{"10.0.0.1"}, true, "http://localhost:8008/", "202 Accepted"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.opt.Settings.Allowlist, w.opt.Settings.AllowMembers = c.list, c.members
			w.run()
			w.put(`members/pg01 {"api_url":"` + c.api + `"}`)
			if status, text := w.send("POST", "/reload", ""); status != c.reload || (status[0] == '4' && text != "Access is denied") {
				t.Errorf("%s %s, want %s", status, text, c.reload)
			}
			if status, _ := w.send("GET", "/primary", ""); status != "200 OK" {
				t.Errorf("GET: %s", status)
			}
			status, _ := w.send("POST", "/failsafe", "{}")
			if denied := status == "403 Forbidden"; denied != (c.list != nil && c.reload[0] == '4') {
				t.Errorf("POST /failsafe: %s", status)
			}
		})
	}
}

// A name server that is down must not keep an agent from starting.
func TestANameWithoutAddressLetsNobodyInAndStopsNothing(t *testing.T) {
	w := newWorld(t)
	w.opt.Settings.Allowlist = []string{"no such host.invalid"}
	w.run()
	if status, text := w.send("POST", "/reload", ""); status != "403 Forbidden" || text != "Access is denied" {
		t.Errorf("%s %s", status, text)
	}
}

func TestExtraHeaders(t *testing.T) {
	a := tlstest.New(t)
	a.Issue("server", time.Hour)
	w := newWorld(t)
	w.opt.Settings.Headers = []config.Header{{Name: "X-Frame-Options", Value: "DENY"}, {Name: "X-Over", Value: "http"}}
	w.opt.Settings.SecureHeaders = []config.Header{{Name: "x-over", Value: "https"}}
	w.opt.Settings.ServerTokens = "productonly"
	w.run()
	for _, request := range []string{"GET /primary", "POST /nosuch"} {
		answer := w.say(request + " HTTP/1.1\r\n\r\n")
		if !strings.Contains(answer, "\r\nX-Frame-Options: DENY\r\nX-Over: http\r\n") || !strings.Contains(answer, "\r\nServer: Regent\r\n") {
			t.Errorf("%s: %q", request, answer)
		}
	}
	if answer := w.say("HEAD /primary HTTP/1.1\r\n\r\n"); answer != "HTTP/1.0 200 OK\r\n\r\n" {
		t.Errorf("an answer without headers got some: %q", answer)
	}
	w.opt.Settings.CertFile = a.Path("server")
	if err := w.server.Reload(w.opt.Settings); err != nil {
		t.Fatal(err)
	}
	answer, _, err := w.tlsSay(a, "", "GET /primary HTTP/1.1\r\n\r\n")
	if err != nil || !strings.Contains(answer, "\r\nX-Frame-Options: DENY\r\nx-over: https\r\n") || strings.Contains(answer, "X-Over") {
		t.Errorf("%q, %v", answer, err)
	}
}

func TestOnlyTheListedCiphersAreSpoken(t *testing.T) {
	a := tlstest.New(t)
	a.Issue("server", time.Hour)
	w := newWorld(t)
	w.opt.Settings.CertFile, w.opt.Settings.Ciphers = a.Path("server"), "ECDHE+AES256"
	w.run()
	dial := func(suite uint16) error {
		conn, err := tls.Dial("tcp", w.server.Addr().String(), &tls.Config{
			InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite},
		})
		if err != nil {
			return err
		}
		return conn.Close()
	}
	if err := dial(tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384); err != nil {
		t.Error(err)
	}
	if dial(tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256) == nil {
		t.Error("a cipher that the list lacks is spoken")
	}
}

// tlsSay is say over TLS; client names a certificate file, if any.
func (w *world) tlsSay(a *tlstest.Authority, client, raw string) (string, *big.Int, error) {
	cfg := &tls.Config{RootCAs: x509.NewCertPool()}
	cfg.RootCAs.AddCert(a.Certificate)
	if client != "" {
		cert, err := tls.LoadX509KeyPair(client, client)
		if err != nil {
			w.t.Fatal(err)
		}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	conn, err := tls.Dial("tcp", w.server.Addr().String(), cfg)
	if err != nil {
		return "", nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		w.t.Fatal(err)
	}
	if _, err := io.WriteString(conn, raw); err != nil {
		return "", nil, err
	}
	b, err := io.ReadAll(conn)
	return string(b), conn.ConnectionState().PeerCertificates[0].SerialNumber, err
}

func TestCertificateIsReadAgainOnReload(t *testing.T) {
	a := tlstest.New(t)
	a.Issue("server", time.Hour)
	w := newWorld(t)
	w.opt.Settings.CertFile = a.Path("server")
	w.run()
	serial := func() int64 {
		t.Helper()
		answer, n, err := w.tlsSay(a, "", "GET /primary HTTP/1.1\r\n\r\n")
		if err != nil || !strings.HasPrefix(answer, "HTTP/1.0 200 OK\r\n") {
			t.Fatalf("%q, %v", answer, err)
		}
		return n.Int64()
	}
	first := serial()
	a.Issue("server", time.Hour)
	if got := serial(); got != first {
		t.Errorf("serial %d before the reload", got)
	}
	if err := w.server.Reload(w.opt.Settings); err != nil {
		t.Fatal(err)
	}
	if got := serial(); got != first+1 {
		t.Errorf("serial %d after the reload, want %d", got, first+1)
	}
	if err := os.WriteFile(a.Path("server"), []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := w.server.Reload(w.opt.Settings); err == nil {
		t.Error("a broken certificate is no error")
	}
	if got := serial(); got != first+1 {
		t.Errorf("serial %d after a failed reload", got)
	}
	// Plain text to a TLS server ends without an answer in plain text.
	if answer := w.sayAnyway("GET /primary HTTP/1.1\r\n\r\n"); strings.Contains(answer, "200 OK") {
		t.Errorf("plain text was answered: %q", answer)
	}
}

// recorder keeps what a connection brought.
type recorder struct {
	net.Conn
	got []byte
}

func (r *recorder) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	r.got = append(r.got, b[:n]...)
	return n, err
}

// Without Content-Length, the end of the connection ends the answer. OpenSSL rejects an end without close_notify.
func TestTLSAnswersEndWithAWord(t *testing.T) {
	a := tlstest.New(t)
	a.Issue("server", time.Hour)
	w := newWorld(t)
	w.opt.Settings.CertFile = a.Path("server")
	w.run()
	plain, err := net.Dial("tcp", w.server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	r := &recorder{Conn: plain}
	roots := x509.NewCertPool()
	roots.AddCert(a.Certificate)
	// In TLS 1.2 the kinds of records can be read from outside.
	conn := tls.Client(r, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", MaxVersion: tls.VersionTLS12})
	if got := converse(t, conn, "GET /primary HTTP/1.1\r\n\r\n"); !strings.HasSuffix(got, "}") {
		t.Errorf("%q", got)
	}
	last := byte(0)
	for b := r.got; len(b) >= 5; {
		last = b[0]
		b = b[min(len(b), 5+int(b[3])<<8+int(b[4])):]
	}
	if last != 21 {
		t.Errorf("the last record is of type %d, want 21 (alert)", last)
	}
}

// sayAnyway is say where the server may reset the connection.
func (w *world) sayAnyway(raw string) string {
	conn, err := net.Dial("tcp", w.server.Addr().String())
	if err != nil {
		w.t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		w.t.Fatal(err)
	}
	if _, err := io.WriteString(conn, raw); err != nil {
		w.t.Fatal(err)
	}
	b, _ := io.ReadAll(conn) // a reset is as good as an end
	return string(b)
}

func TestClientCertificates(t *testing.T) {
	a, stranger := tlstest.New(t), tlstest.New(t)
	a.Issue("server", time.Hour)
	a.Issue("client", time.Hour)
	stranger.Issue("client", time.Hour)
	const get, post = "GET /primary HTTP/1.1\r\n\r\n", "POST /reload HTTP/1.1\r\n\r\n"
	for _, c := range []struct {
		verify, client, raw, want string // want "" means: no connection
	}{
		{"none", "", post, "202 Accepted"},
		{"optional", "", get, "200 OK"},
		{"optional", "", post, "403 Forbidden client certificate required"},
		{"optional", a.Path("client"), post, "202 Accepted"},
		{"optional", stranger.Path("client"), get, ""},
		{"required", "", get, ""},
		{"required", a.Path("client"), get, "200 OK"},
		{"required", a.Path("client"), post, "202 Accepted"},
		{"required", stranger.Path("client"), post, ""},
	} {
		w := newWorld(t)
		w.opt.Settings.CertFile, w.opt.Settings.CAFile, w.opt.Settings.VerifyClient = a.Path("server"), a.Path("ca.pem"), c.verify
		stop := w.run()
		answer, _, err := w.tlsSay(a, c.client, c.raw)
		status, body := split(answer)
		switch {
		case c.want == "" && (err == nil || answer != ""):
			t.Errorf("%+v: %q, %v", c, answer, err)
		case c.want != "" && (err != nil || !strings.HasPrefix(status+" "+body, c.want)):
			t.Errorf("%+v: %q, %v", c, answer, err)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	}
}

func TestBadTLSSettingsAreErrorsAtStart(t *testing.T) {
	a := tlstest.New(t)
	a.Issue("server", time.Hour)
	for name, set := range map[string]config.REST{
		"no file":      {CertFile: a.Path("nosuch")},
		"no key":       {CertFile: a.Path("server"), KeyFile: a.Path("ca.pem")},
		"no authority": {CertFile: a.Path("server"), VerifyClient: "required"},
		"bad mode":     {CertFile: a.Path("server"), VerifyClient: "sometimes", CAFile: a.Path("ca.pem")},
		"no cipher":    {CertFile: a.Path("server"), Ciphers: "DHE-RSA-AES256-SHA"},
	} {
		w := newWorld(t)
		set.Listen = config.Address{Host: "127.0.0.1"}
		w.opt.Settings = set
		if s, err := New(w.opt); err == nil {
			s.Close()
			t.Errorf("%s: no error", name)
		}
	}
}

// Every key of the section is passed on.
func TestSettingsOfTheFile(t *testing.T) {
	c, err := config.Parse("patroni.yml", []byte(`
restapi:
  listen: "[::1]:8008"
  authentication: {username: admin, password: p}
  certfile: c
  keyfile: k
  keyfile_password: kp
  cafile: a
  ciphers: HIGH
  verify_client: required
  allowlist: [10.0.0.1, db1]
  allowlist_include_members: true
  http_extra_headers: {X-A: 1}
  https_extra_headers: {X-B: b, "no header": x}
  server_tokens: ProductOnly
`))
	if err != nil {
		t.Fatal(err)
	}
	at := config.Address{Host: "::1", Port: 8008}
	want := config.REST{
		Listen: at, ConnectAddress: at, Auth: config.BasicAuth{Username: "admin", Password: config.NewSecret("p")},
		CertFile: "c", KeyFile: "k", KeyFilePassword: config.NewSecret("kp"), CAFile: "a", Ciphers: "HIGH", VerifyClient: "required",
		Allowlist: []string{"10.0.0.1", "db1"}, AllowMembers: true,
		Headers: []config.Header{{Name: "X-A", Value: "1"}}, SecureHeaders: []config.Header{{Name: "X-B", Value: "b"}},
		ServerTokens: "productonly",
	}
	if got := c.REST; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
