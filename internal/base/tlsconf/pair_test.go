package tlsconf_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/youmark/pkcs8"

	"github.com/pgregent/regent/internal/base/tlsconf"
)

// TestAnEncryptedKeyOpensWithItsPassword, in both forms that OpenSSL writes.
func TestAnEncryptedKeyOpensWithItsPassword(t *testing.T) {
	f := writeFiles(t, "s", "a")
	plain, err := os.ReadFile(f.Key)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(plain)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	modern, err := pkcs8.MarshalPrivateKey(key, []byte("geheim"), nil)
	if err != nil {
		t.Fatal(err)
	}
	old, err := x509.EncryptPEMBlock(rand.Reader, "PRIVATE KEY",
		block.Bytes, []byte("geheim"), x509.PEMCipherAES256) //lint:ignore SA1019 the form is what is tested
	if err != nil {
		t.Fatal(err)
	}
	for form, block := range map[string]*pem.Block{"PKCS 8": {Type: "ENCRYPTED PRIVATE KEY", Bytes: modern}, "traditional": old} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := tlsconf.Pair(f.Cert, path, "geheim"); err != nil {
			t.Errorf("%s: %v", form, err)
		}
		for password, want := range map[string]string{"": "no password is given", "falsch": "the password doesn't decrypt the key"} {
			if _, err := tlsconf.Pair(f.Cert, path,
				password); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
				t.Errorf("%s with password %q: %v, want %q", form, password, err, want)
			}
		}
	}
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, pem.EncodeToMemory(old), 0o600); err != nil {
		t.Fatal(err)
	}
	for i := range 2000 { // some of them leave a valid padding
		if _, err := tlsconf.Pair(f.Cert, path, strconv.Itoa(i)); err == nil || !strings.Contains(err.Error(), "the password doesn't decrypt") {
			t.Fatalf("password %d: %v", i, err)
		}
	}
	if _, err := tlsconf.Pair(f.Cert, f.Key, "needless"); err != nil {
		t.Errorf("a password for a key in the clear: %v", err)
	}
}

func TestCiphersMeanWhatOpenSSLReads(t *testing.T) {
	for list, want := range map[string]struct {
		has, hasNot uint16
		missing     string
	}{
		"ECDHE-RSA-AES256-GCM-SHA384": {tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, ""},
		"ECDHE-RSA-AES128-GCM-SHA256:DHE-RSA-AES128-GCM-SHA256": {tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, "DHE-RSA-AES128-GCM-SHA256"},
		"EECDH+AESGCM:!aNULL:@STRENGTH": {tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, ""},
		"HIGH:!SHA:!CHACHA20,-AES128": {
			tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, "",
		},
		"ECDH+AESGCM":                       {tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, ""},
		"HIGH:!RSA:!CBC":                    {tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, ""},
		"AES:!SHA1:!SHA256:!SHA384":         {tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, ""},
		"FIPS":                              {tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, ""},
		"!AES256:HIGH":                      {tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, ""},
		"ALL":                               {tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_128_CBC_SHA, ""},
		"AES128-SHA:TLS_AES_128_GCM_SHA256": {tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, ""},
	} {
		ids, missing, err := tlsconf.Ciphers(list)
		if err != nil || !slices.Contains(ids, want.has) ||
			slices.Contains(ids, want.hasNot) || strings.Join(missing, ",") != want.missing {
			t.Errorf("%s: %v, missing %q, %v", list, ids, missing, err)
		}
	}
	for _, list := range []string{"DHE-RSA-AES256-SHA", "HIGH:!ALL", "nonsense"} {
		if ids, _, err := tlsconf.Ciphers(list); !errors.Is(err, tlsconf.ErrNoCipher) {
			t.Errorf("%s: %v, %v", list, ids, err)
		}
	}
}
