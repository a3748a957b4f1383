package pgclient

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
)

func TestOneFileWithCertificateAndKeyIsFoundWhereverItIsNamed(t *testing.T) {
	ca := tlstest.New(t)
	ca.Issue("both.pem", time.Hour)
	both, services := ca.Path("both.pem"), ca.Path("services")
	if err := os.WriteFile(services, []byte("[shop]\nsslcert="+both+"\nsslkey="+both+"\nsslcrl=none\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		given, env Params
		none       bool
	}{
		"given":                {given: Params{"sslcert": both, "sslkey": both}, env: Params{"PGSSLKEY": os.DevNull}},
		"environment":          {env: Params{"PGSSLCERT": both, "PGSSLKEY": both}},
		"service":              {env: Params{"PGSERVICE": "shop", "PGSERVICEFILE": services, "PGSSLKEY": os.DevNull}},
		"empty is not missing": {Params{"sslcert": ""}, Params{"PGSSLCERT": both, "PGSSLKEY": both}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("HOME", t.TempDir())
			for variable, value := range c.env {
				t.Setenv(variable, value)
			}
			p := Params{"host": "a,b", "sslmode": "require"}
			maps.Copy(p, c.given)
			cfg, err := p.Config()
			if err != nil {
				t.Fatal(err)
			}
			for _, each := range []*tls.Config{cfg.TLSConfig, cfg.Fallbacks[0].TLSConfig} {
				if shown := each.GetClientCertificate != nil; shown == c.none {
					t.Errorf("a certificate is shown to %s: %t", each.ServerName, shown)
				}
			}
			if _, sent := cfg.RuntimeParams["sslcrl"]; sent {
				t.Error("sslcrl is sent to the server")
			}
		})
	}
}

func TestTheServerIsVerifiedAsTheModeAsks(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	ca, other := tlstest.New(t), tlstest.New(t)
	ca.Issue("server.pem", time.Hour)
	server, err := tls.LoadX509KeyPair(ca.Path("server.pem"), ca.Path("server.pem"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		host, mode, root string
		accepted         bool
	}{
		{"127.0.0.1", "verify-full", ca.Path("ca.pem"), true},
		{"pg1", "verify-full", ca.Path("ca.pem"), false},
		{"pg1", "verify-ca", ca.Path("ca.pem"), true},
		{"127.0.0.1", "require", other.Path("ca.pem"), false},
		{"127.0.0.1", "verify-full", "", false},
		{"127.0.0.1", "prefer", "system", false},
	} {
		t.Setenv("PGSSLMODE", c.mode)
		cfg, err := Params{"host": c.host, "sslrootcert": c.root}.Config()
		if err != nil {
			t.Fatal(err)
		}
		err = cfg.TLSConfig.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{server.Leaf}})
		if (err == nil) != c.accepted || len(cfg.Fallbacks) > 0 {
			t.Errorf("%+v: %v, with %d fallbacks", c, err, len(cfg.Fallbacks))
		}
	}
}

func TestLenientParametersVerifyOnlyWhereTLSIsRequired(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	root := tlstest.New(t).Path("ca.pem")
	for _, c := range []struct {
		mode, root string
		verifies   bool
	}{
		{"", root, false}, {"prefer", root, false}, {"prefer", "system", true},
		{"require", root, true}, {"verify-ca", root, true}, {"verify-full", root, true},
	} {
		t.Setenv("PGSSLMODE", c.mode)
		t.Setenv("PGSSLROOTCERT", c.root)
		cfg, err := Params{"host": "pg1"}.Lenient().Config()
		if err != nil {
			t.Fatal(err)
		}
		if verifies := cfg.TLSConfig.VerifyConnection != nil; verifies != c.verifies {
			t.Errorf("%+v: verifies: %t", c, verifies)
		}
	}
}

func TestAnErrorShowsNoPassword(t *testing.T) {
	_, err := Params{"port": "x", "password": "it's hush", "sslpassword": "it's hush"}.Config()
	if err == nil || strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
}

func TestAURIIsReadAsLibpqDoes(t *testing.T) {
	for uri, want := range map[string]Params{
		"postgresql://":                          {},
		"postgres://u:a%40+?@h:5/d":              {"user": "u", "password": "a@+?", "host": "h", "port": "5", "dbname": "d"},
		"postgres://[::1],b:6?ssl=true":          {"host": "::1,b", "port": ",6", "sslmode": "require"},
		"postgres://%2Frun/d?user=a@b&dbname=e&": {"host": "/run", "user": "a@b", "dbname": "e"},
		"postgres://u:hush%@h":                   nil,
		"postgres://h?sslmode":                   nil,
	} {
		if got, err := ParseURI(uri); !IsURI(uri) || !maps.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: %v, %v", uri, got, err)
		}
	}
}
