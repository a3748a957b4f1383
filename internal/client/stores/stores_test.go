package stores

import (
	"context"
	"crypto/ecdsa"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/dcstest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/config"
)

// load reads a configuration of the etcd3 section's lines.
func load(t *testing.T, lines ...string) *config.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "patroni.yml")
	text := "scope: demo\nname: n1\netcd3:\n  " + strings.Join(lines, "\n  ") + "\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// try opens the store that the lines describe, and reads it once.
func try(t *testing.T, lines ...string) error {
	t.Helper()
	s, err := Open(t.Context(), load(t, lines...), nil)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	_, err = s.View(ctx, dcs.Linearizable)
	return errors.Join(err, s.Close())
}

// TLS by the files that the section names: what is wrong with them is said.
func TestEtcdOverTLS(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an etcd server")
	}
	dcstest.Shows(t, "etcd 3.4", dcstest.Encrypted)
	ours, strange := tlstest.New(t), tlstest.New(t)
	ours.Issue("server", time.Hour)
	ours.Issue("client", time.Hour)
	ours.Issue("expired", -time.Hour)
	strange.Issue("client", time.Hour)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V34, TLS: &etcdtest.Files{
		Cert: ours.Path("server"), Key: ours.Path("server"), CA: ours.Path("ca.pem"),
	}})
	host := "host: " + c.Addr(0)
	files := func(ca, cert, key string) []string {
		return []string{host, "protocol: https", "cacert: " + ca, "cert: " + cert, "key: " + key}
	}
	// All that is known till now is that its port is open; it answers when it has elected itself.
	for end := time.Now().Add(30 * time.Second); ; {
		err := try(t, files(ours.Path("ca.pem"), ours.Path("client"), ours.Path("client"))...)
		if err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("with the right files: %v", err)
		}
	}
	for what, tc := range map[string]struct {
		lines []string
		class error
		says  string
	}{
		"an expired certificate": {files(ours.Path("ca.pem"), ours.Path("expired"), ours.Path("expired")), dcs.ErrUnavailable, "renew it"},
		"another authority": {files(strange.Path("ca.pem"), ours.Path("client"), ours.Path("client")), dcs.ErrUnavailable,
			"etcd3.cacert must name the authority"},
		"a stranger": {files(ours.Path("ca.pem"), strange.Path("client"), strange.Path("client")), dcs.ErrUnavailable,
			"set etcd3.cert and etcd3.key"},
		"no certificate": {[]string{host, "protocol: https", "cacert: " + ours.Path("ca.pem")}, dcs.ErrUnavailable,
			"set etcd3.cert and etcd3.key"},
		"plain text":           {[]string{host}, dcs.ErrUnavailable, "set etcd3.protocol to https"},
		"no such file":         {files(ours.Path("none.crt"), "", ""), dcs.ErrBroken, "none.crt"},
		"a key that isn't one": {files(ours.Path("ca.pem"), ours.Path("client"), ours.Path("ca.pem")), dcs.ErrBroken, "key"},
	} {
		if err := try(t, tc.lines...); !errors.Is(err, tc.class) || !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// Keys that openssl encrypted, in its forms.
func TestEncryptedKeys(t *testing.T) {
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("no openssl here, which writes the keys")
	}
	a := tlstest.New(t)
	for form, args := range map[string][]string{
		"default":     {"pkcs8", "-topk8"},
		"aes128-sha1": {"pkcs8", "-topk8", "-v2", "aes-128-cbc", "-v2prf", "hmacWithSHA1"},
		"aes192-512":  {"pkcs8", "-topk8", "-v2", "aes-192-cbc", "-v2prf", "hmacWithSHA512"},
		"3des":        {"pkcs8", "-topk8", "-v2", "des3"}, // as `openssl req` writes it
		"scrypt":      {"pkcs8", "-topk8", "-scrypt"},
		"old-3des":    {"ec", "-des3"},
		"traditional": {"ec", "-aes256"},
	} {
		out := a.Path(form + ".key")
		args = append(args, "-in", a.Path("ca.key"), "-out", out, "-passout", "pass:open sesame")
		if text, err := exec.Command(openssl, args...).CombinedOutput(); err != nil {
			t.Fatalf("openssl %v: %v: %s", args, err, text)
		}
		f := clientFiles{cert: a.Path("ca.pem"), key: out, password: "open sesame"}
		cert, err := f.certificate()
		if err != nil {
			t.Errorf("%s: %v", form, err)
		} else if key, ok := cert.PrivateKey.(*ecdsa.PrivateKey); !ok || !key.Equal(a.Key) {
			t.Errorf("%s: another key came out", form)
		}
		for _, wrong := range []string{"", "guess"} {
			f.password = wrong
			if _, err := f.certificate(); err == nil {
				t.Errorf("%s: opened with password %q", form, wrong)
			}
		}
	}
	rubbish := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte{0x30, 0x03, 1, 2, 3}})
	if err := os.WriteFile(a.Path("rubbish.key"), rubbish, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (clientFiles{cert: a.Path("ca.pem"), key: a.Path("rubbish.key"), password: "x"}).certificate(); err == nil {
		t.Error("rubbish was decrypted")
	}
}

func TestSRVRecords(t *testing.T) {
	var asked []string
	lookup := func(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
		asked = append(asked, fmt.Sprintf("_%s._%s.%s", service, proto, name))
		if service != "etcd-client-dev" {
			return "", nil, errors.New("no such host")
		}
		return "", []*net.SRV{{Target: "a.example.", Port: 2379}, {Target: "b.example.", Port: 4001}}, nil
	}
	got, err := lookupSRV(t.Context(), lookup, "example", "dev")
	if err != nil || !slices.Equal(got, []string{"http://a.example:2379", "http://b.example:4001"}) {
		t.Errorf("%v, %v", got, err)
	}
	if !slices.Equal(asked, []string{"_etcd-client-ssl-dev._tcp.example", "_etcd-client-dev._tcp.example"}) {
		t.Errorf("asked for %v", asked)
	}
	if _, err := lookupSRV(t.Context(), lookup, "example", ""); !errors.Is(err, dcs.ErrUnavailable) {
		t.Errorf("a domain without records: %v", err)
	}
}

// A reload may change the secrets. Any other change makes it a different store.
func TestSameStore(t *testing.T) {
	base := load(t, "hosts: 'a:1,b:2'", "username: u", "password: p")
	for line, same := range map[string]bool{"password: q": true, "username: v": true, "hosts: [a:1]": false, "protocol: https": false} {
		next := load(t, "hosts: 'a:1,b:2'", line)
		if strings.HasPrefix(line, "hosts") {
			next = load(t, line)
		}
		if Same(base, next) != same {
			t.Errorf("%s: same is %v", line, !same)
		}
	}
}

func TestAReloadMayChangeTheConsulService(t *testing.T) {
	service := config.Consul{Register: true, ServiceTags: []string{"a"}, ServiceCheckInterval: 1, ServiceCheckTLSServerName: "pg"}
	if !Same(&config.Config{Store: "consul"}, &config.Config{Store: "consul", Consul: service}) {
		t.Error("it counts as another store")
	}
}
