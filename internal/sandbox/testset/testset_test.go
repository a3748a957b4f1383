package testset

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestARunHasTwoRepeats(t *testing.T) {
	t.Setenv(repeatsEnv, "")
	if Repeat(t, "unseen") {
		t.Error("a repeat that no summary would show")
	}
	dir := t.TempDir()
	t.Setenv(repeatsEnv, dir)
	Note(t, "costs no repeat")
	for i, want := range []bool{true, true, false} {
		if got := Repeat(t, "slow"); got != want {
			t.Errorf("repeat %d: %t", i+1, got)
		}
	}
	if text, err := os.ReadFile(dir + "/late-1"); err != nil || !strings.HasPrefix(string(text), t.Name()+": REPEATED") {
		t.Errorf("the summary has %q, %v", text, err)
	}
}

func TestLogsAndJournalsAreKeptButNoData(t *testing.T) {
	from, to := filepath.Join(t.TempDir(), "7", "c"), t.TempDir()
	t.Setenv(keepEnv, to)
	files := map[string]bool{"n1/agent.log": true, "n1/journal/0001": true, "n1/regent.yml": true, "n1/data/base/1/1259": false}
	for name := range files {
		path := filepath.Join(from, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(name), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := Keep("TestA/it's b", from); err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if text, _ := os.ReadFile(filepath.Join(to, "TestA.it.s.b/7-c", name)); (string(text) == name) != want {
			t.Errorf("%s was kept as %q", name, text)
		}
	}
}
