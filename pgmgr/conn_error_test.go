package pgmgr

import (
	"errors"
	"net"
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
	_, err = session{host: host, port: port, database: "postgres", as: Credentials{Username: "u", Password: "p"}}.connect(t.Context())
	if err == nil || strings.ContainsAny(err.Error(), "\n\t") || strings.Count(err.Error(), "connection refused") != 1 {
		t.Errorf("%v", err)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("%v hides its cause", err)
	}
}
