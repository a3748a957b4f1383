package config

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"testing"
	"time"
)

type issued struct {
	*x509.Certificate
	key ed25519.PrivateKey
}

// issue makes a certificate that ends in a year. Without an issuer it is self-signed, and without a key it gets a new one.
func issue(t *testing.T, name string, year int, by issued, key ed25519.PrivateKey) issued {
	t.Helper()
	if key == nil {
		key = ed25519.NewKeyFromSeed([]byte(rand.Text() + "......"))
	}
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
	if by.key == nil {
		by = issued{c, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, by.Certificate, key.Public(), by.key)
	if err == nil {
		c, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return issued{c, key}
}

func TestOnlyCertificatesThatSomethingDependsOnCount(t *testing.T) {
	old, next := issue(t, "ca", 2001, issued{}, nil), issue(t, "ca", 2050, issued{}, nil)
	prolonged, between := issue(t, "ca", 2060, issued{}, old.key), issue(t, "between", 2010, next, nil)
	crossed := issue(t, "ca", 2002, issue(t, "gone", 2002, issued{}, nil), next.key)
	ofOld, ofNext, below := issue(t, "db", 2040, old, nil), issue(t, "db", 2040, next, nil), issue(t, "db", 2040, between, nil)
	use := func(setting string, all []issued) CertificateUse {
		u := CertificateUse{Setting: setting, Trusted: setting == "bundle"}
		for _, c := range all {
			u.Certificates = append(u.Certificates, c.Certificate)
		}
		return u
	}
	for name, c := range map[string]struct {
		own, bundle []issued
		want        string
	}{
		"a former authority":               {[]issued{ofNext}, []issued{old, next}, "db 2040 [own]; ca 2050 [bundle]"},
		"a former authority, still in use": {[]issued{ofOld}, []issued{old, next}, "db 2040 [own]; ca 2001 [bundle]; ca 2050 [bundle]"},
		"a prolonged authority":            {[]issued{ofOld}, []issued{old, prolonged}, "db 2040 [own]; ca 2060 [bundle]"},
		"a served intermediate":            {[]issued{below, between}, []issued{next}, "db 2040 [own]; between 2010 [own]; ca 2050 [bundle]"},
		"a trusted intermediate":           {[]issued{below}, []issued{between, next}, "db 2040 [own]; between 2010 [bundle]; ca 2050 [bundle]"},
		"a needless cross-signature":       {[]issued{ofNext, crossed}, []issued{next}, "db 2040 [own]; ca 2050 [bundle]"},
		"only a bundle":                    {nil, []issued{old}, "ca 2001 [bundle]"},
		"self-signed":                      {[]issued{old}, []issued{old}, "ca 2001 [own bundle]"},
	} {
		var got []string
		for _, f := range CertificatesInUse([]CertificateUse{use("own", c.own), use("bundle", c.bundle)}) {
			got = append(got, fmt.Sprint(f.Subject, " ", f.NotAfter.Year(), " ", f.Settings))
		}
		if text := strings.Join(got, "; "); text != c.want {
			t.Errorf("%s: %s, want %s", name, text, c.want)
		}
	}
}
