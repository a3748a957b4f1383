package pgclient

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestAFileThatMITAcceptsIsRead(t *testing.T) {
	const realm = "[realms]\nTEST = {\n kdc = 127.0.0.1:88\n}\n"
	for name, text := range map[string]string{
		"an include at the end":   realm + "[domain_realm]\n.test = TEST\nincludedir /etc/krb5.conf.d/\n",
		"an include in a section": "[libdefaults]\ninclude /etc/more.conf\n" + realm,
		"on and off":              "[libdefaults]\nrdns = off\nforwardable = On\ndns_canonicalize_hostname = fallback\n" + realm,
		"defaults of one realm":   "[libdefaults]\nTEST = {\n pkinit_anchors = FILE:/ca\n}\n" + realm,
		"local names":             "[realms]\nTEST = {\n auth_to_local_names = {\n  a = b\n }\n kdc = 127.0.0.1:88\n}\n",
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "krb5.conf")
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("KRB5_CONFIG", path)
			conf, err := readConfig()
			if err != nil || len(conf.Realms) != 1 || !slices.Equal(conf.Realms[0].KDC, []string{"127.0.0.1:88"}) {
				t.Fatalf("got %+v, %v", conf, err)
			}
		})
	}
}
