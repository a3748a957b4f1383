package sandbox

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestServersOfStoresAreFoundWhereTheScriptsPutThem(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	t.Setenv("PATH", t.TempDir())
	if path, err := FindStore(ConsulStore, ""); err == nil {
		t.Fatalf("found %s where there is none", path)
	}
	want := ""
	for i, version := range []string{"1.9.0", "1.15.4"} {
		want = filepath.Join(cache, "regent", "consul-"+version, "consul")
		if err := os.MkdirAll(filepath.Dir(want), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(want, nil, 0o755); err != nil {
			t.Fatal(err)
		}
		built := time.Unix(int64(i+1), 0)
		if err := os.Chtimes(want, built, built); err != nil {
			t.Fatal(err)
		}
	}
	if path, err := FindStore(ConsulStore, ""); err != nil || path != want {
		t.Errorf("found %s, %v; want %s", path, err, want)
	}
	if _, err := FindStore(ConsulStore, "another"); err == nil {
		t.Error("a program that was named and isn't there was replaced by another one")
	}
}
