package pgmgr

import "testing"

func TestParseVersion(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]int{
		"postgres (PostgreSQL) 15.20 (Debian 15.20-0+deb12u1)\n": 150020,
		"postgres (PostgreSQL) 18beta1":                          180000, "postgres (EnterpriseDB) 12.3": 120003,
	} {
		if got, err := parseVersion(in); err != nil || got != want {
			t.Errorf("%q: %d, %v", in, got, err)
		}
	}
	if _, err := parseVersion("command not found"); err == nil {
		t.Error("nonsense was accepted")
	}
}
