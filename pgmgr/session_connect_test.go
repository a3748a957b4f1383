package pgmgr

import (
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// pgconn reports each attempt on its own line, but status output and logs need a single line.
func TestAFailedConnectionIsOneLine(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	host, text, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	_, err = Target{Host: host, Port: port, Database: "postgres", As: Credentials{Username: "u", Password: "p"}}.Connect(t.Context())
	if err == nil || strings.ContainsAny(err.Error(), "\n\t") || strings.Count(err.Error(), "connection refused") != 1 {
		t.Errorf("%v", err)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("%v hides its cause", err)
	}
}

func TestLibpqVariablesDoNotReachTheAgentsSessions(t *testing.T) {
	for variable := range libpqDefaults {
		t.Setenv(variable, "nonsense")
	}
	for _, variable := range []string{"PGSERVICE", "PGSERVICEFILE", "PGHOST", "PGPORT", "PGDATABASE", "PGSSLMODE", "PGOPTIONS", "PGTZ"} {
		t.Setenv(variable, "nonsense")
	}
	for _, variable := range []string{"PGSSLCERT", "PGSSLKEY", "PGSSLROOTCERT"} {
		t.Setenv(variable, os.DevNull)
	}
	s := Target{Host: "127.0.0.1", Port: 5, Database: "d", As: Credentials{Username: "u", SSLMode: "require"}}
	cfg, err := s.pgConfig()
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Host != s.Host || cfg.Port != 5 || cfg.Database != "d" || cfg.TLSConfig == nil ||
		cfg.SSLNegotiation != "" || len(cfg.RuntimeParams) != len(s.own())+1 {
		t.Errorf("the session is %+v", cfg)
	}
	s.As.SSLRootCert = os.DevNull
	if _, err := s.pgConfig(); err == nil {
		t.Error("the configured sslrootcert, which is empty, was ignored")
	}
}

func TestDirectTLSIsUsedWhereTheServerMayKnowIt(t *testing.T) {
	const request, handshake = "\x00", "\x16" // the first byte of each
	for version, want := range map[int]string{16: request, 17: handshake, 0: request + handshake} {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		seen := make(chan string)
		go func() {
			all, first := "", make([]byte, 1)
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				n, _ := conn.Read(first)
				all += string(first[:n])
				_ = conn.Close()
			}
			seen <- all
		}()
		as := Credentials{Username: "u", SSLMode: "require", SSLNegotiation: "direct"}
		_, err = Target{Host: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port, Version: version, As: as}.Connect(t.Context())
		_ = l.Close()
		if got := <-seen; got != want {
			t.Errorf("version %d: the connections began with %q, want %q (%v)", version, got, want, err)
		}
	}
}

func TestTheSocketIsNamedByAnAbsolutePath(t *testing.T) {
	for list, want := range map[string]string{".,/tmp": "/data", `@pg, "/run/pg"`: "/run/pg", "/a,/b": "/a"} {
		c := Config{DataDir: "/data", UseUnixSocket: true, Parameters: map[string]string{"unix_socket_directories": list}}
		first, _, _ := strings.Cut(list, ",")
		if running := reachedAt(c, Listening{SocketDir: first}); running != want || c.localAddress() != want {
			t.Errorf("%s: %s and %s, want %s", list, running, c.localAddress(), want)
		}
	}
}
