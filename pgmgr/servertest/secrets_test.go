package servertest

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr"
)

// The server speaks TLS, and the client's key is encrypted: without the right password libpq
// doesn't connect at all.
func TestThePasswordOfAKeyReachesToolsButNoCommandLine(t *testing.T) {
	t.Parallel()
	const secret = `s3cr3t 'of\ the=key`
	files := keyPair(t, secret)
	a := newNode(t, "a")
	a.param("ssl", "on")
	a.param("ssl_cert_file", files.SSLCert)
	a.param("ssl_key_file", files.SSLKey+".plain")
	a.startPrimary()

	b := emptyNode(t, "b")
	cfg := b.Config()
	cfg.Replication, cfg.Rewind = files, files
	b.must("reconfigure", b.Reconfigure(cfg))
	seen := filepath.Join(t.TempDir(), "seen")
	record := `echo "$0 $*" >> ` + seen + "\n"

	b.wrapped("pg_basebackup", record+`echo "no"; exit 1`)
	err := b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{})
	b.wantClass("clone by a broken tool", err, pgmgr.ErrUnavailable)
	b.wantNoTraceOf(secret, err)
	b.wrapped("pg_basebackup", record+`exec $REAL "$@"`)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.wantNoTraceOf(secret, nil)
	b.startReplica(a)
	b.awaitStreaming(a)

	diverge(t, a, b)
	b.promote()
	b.insert(1)
	b.stop()
	b.wrapped("pg_rewind", record+`exec $REAL "$@"`)
	b.must("rewind", b.Rewind(b.ctx(), a.upstream()))
	b.wantNoTraceOf(secret, nil)
	b.rejoin(a)

	calls, err := os.ReadFile(seen)
	b.must("read the command lines", err)
	for _, tool := range []string{"pg_basebackup", "pg_rewind"} {
		if !strings.Contains(string(calls), tool) {
			t.Errorf("%s was not called", tool)
		}
	}
	if strings.Contains(string(calls), "s3cr3t") {
		t.Errorf("the secret is on a command line:\n%s", calls)
	}
}

// wantNoTraceOf fails if the secret is in the error, the log or a file of the run directory.
func (n *node) wantNoTraceOf(secret string, err error) {
	n.t.Helper()
	secret, _, _ = strings.Cut(secret, " ") // however the rest is quoted
	if err != nil && strings.Contains(err.Error(), secret) {
		n.t.Errorf("the error shows the secret: %v", err)
	}
	if strings.Contains(n.logs.String(), secret) {
		n.t.Error("the log shows the secret")
	}
	n.must("look through the run directory", filepath.WalkDir(n.Config().RunDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if strings.Contains(string(b), secret) {
			n.t.Errorf("%s was left behind with the secret", path)
		}
		return err
	}))
}

// keyPair makes a certificate and its key, encrypted, and beside that the key in the clear for a
// server. The old form of encryption is the one that both pgx and libpq read.
func keyPair(t *testing.T, password string) pgmgr.Credentials {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err2 := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	plain := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	//lint:ignore SA1019 weak, and the only form that both read
	locked, err3 := x509.EncryptPEMBlock(rand.Reader, plain.Type, plain.Bytes, []byte(password), x509.PEMCipherAES256)
	dir := t.TempDir()
	c := pgmgr.Credentials{
		Username: "postgres", SSLMode: "require", SSLPassword: password,
		SSLCert: filepath.Join(dir, "cert"), SSLKey: filepath.Join(dir, "key"),
	}
	if err := errors.Join(err, err2, err3,
		os.WriteFile(c.SSLCert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600),
		os.WriteFile(c.SSLKey, pem.EncodeToMemory(locked), 0o600),
		os.WriteFile(c.SSLKey+".plain", pem.EncodeToMemory(plain), 0o600)); err != nil {
		t.Fatalf("make a key pair: %v", err)
	}
	return c
}
