package daemon

import (
	"testing"

	"github.com/pgregent/regent/internal/config"
)

func TestAMissingAuthorityFailsTheCheckOfAStoppedMember(t *testing.T) {
	for file, fails := range map[string]bool{"/nowhere/root.crt": true, "/data/root.crt": false} {
		pg := config.Postgres{DataDir: "/data", Superuser: config.Credentials{SSLMode: "verify-full", SSLRootCert: file}}
		if err := checkLoginFiles(pg); (err != nil) != fails {
			t.Errorf("%s: %v", file, err)
		}
	}
}
