package pgmgr

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// ServedTLS is the TLS of the running server. It is zero if the server has none.
type ServedTLS struct {
	// Chain is what clients are shown.
	Chain []*x509.Certificate
	// CertFile and CAFile are the paths in ssl_cert_file and ssl_ca_file, and Loaded is when the server last read them.
	// They are zero if the agent can't log in.
	CertFile, CAFile string
	Loaded           time.Time
}

const servedSQL = `SELECT json_build_object('CertFile', current_setting('ssl_cert_file'), 'CAFile', current_setting('ssl_ca_file'),
 'Loaded', pg_conf_load_time())`

// ServedTLS connects to the local server as a client would, because the files may have changed since the server read them.
func (m *Manager) ServedTLS(ctx context.Context) (s ServedTLS, err error) {
	cfg := m.Config()
	at := ListensAt(cfg.DataDir)
	if at.Address == "" {
		return s, errors.New("ask for the server's certificate: it listens on no address")
	}
	address := net.JoinHostPort(Config{ListenAddresses: at.Address}.localAddress(), strconv.Itoa(at.Port))
	if s.Chain, err = chainAt(ctx, address); err != nil {
		return s, fmt.Errorf("ask for the server's certificate: %w", err)
	}
	if s.Chain == nil {
		return s, nil
	}
	rows, _ := m.AskIn(ctx, cfg.AgentDatabase(), servedSQL) // the chain is of use without the files
	_ = json.Unmarshal([]byte(strings.Join(rows, "")), &s)
	for _, file := range []*string{&s.CertFile, &s.CAFile} {
		if *file != "" {
			*file = pgconf.RelativeTo(cfg.DataDir, *file)
		}
	}
	return s, nil
}

// chainAt returns nil if the server offers no TLS. It doesn't log in, and the server logs no error for that.
func chainAt(ctx context.Context, address string) ([]*x509.Certificate, error) {
	conn, err := dial.TCP(ctx, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // which ends a read
	request, _ := (&pgproto3.SSLRequest{}).Encode(nil)          // it has no field that could be invalid
	answer := make([]byte, 1)
	if _, err = conn.Write(request); err == nil {
		_, err = io.ReadFull(conn, answer)
	}
	if err != nil || answer[0] == 'N' {
		return nil, err
	}
	secured := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // nothing is sent
	defer secured.Close()
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return secured.ConnectionState().PeerCertificates, nil
}
