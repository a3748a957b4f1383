package interop

import (
	"os/exec"
	"strings"
	"sync"
	"testing"
)

var askPatroniVersion = sync.OnceValues(func() ([]byte, error) { return exec.Command("patroni", "--version").Output() })

// patroniVersion is the version of the Patroni in PATH.
func patroniVersion(t *testing.T) string {
	t.Helper()
	patroni(t, "patroni")
	out, err := askPatroniVersion()
	_, version, found := strings.Cut(strings.TrimSpace(string(out)), " ")
	if err != nil || !found {
		t.Fatalf("patroni --version says %q: %v", out, err)
	}
	return version
}

func patroniHasQuorumMode(t *testing.T) bool {
	t.Helper()
	return !strings.HasPrefix(patroniVersion(t), "3.")
}

// onlyPatroni302 skips a test that is about that version, if another one is in PATH.
func onlyPatroni302(t *testing.T, why string) {
	t.Helper()
	if testing.Short() {
		t.Skip("a real Patroni is left out of -short")
	}
	if version := patroniVersion(t); version != "3.0.2" {
		t.Skipf("%s, and PATH has %s", why, version)
	}
}
