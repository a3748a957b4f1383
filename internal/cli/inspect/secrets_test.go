package inspect_test

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/explain/story/storytest"
)

func TestAnOldJournalIsShownWithoutItsSecrets(t *testing.T) {
	w := clitest.New(t)
	dir, bundle := filepath.Join(w.Dir, "journal"), filepath.Join(w.Dir, "bundle.tar.gz")
	storytest.WriteLeaky(t, dir, clitest.Noon().Add(-10*time.Minute))
	w.Write("scope: demo\nname: pg00\nraft: {self_addr: 'h:1'}\nregent: {journal: {dir: " + dir + "}}\n" +
		"postgresql: {authentication: {replication: {password: " + storytest.FileSecret + "}}}\n")
	check := func(what, text string) {
		t.Helper()
		if strings.Contains(text, "Planted4") || !strings.Contains(text, "rejected") {
			t.Errorf("%s:\n%s", what, text)
		}
	}
	for _, command := range []string{"why", "why --at 1m", "why --dir " + dir, "incident", "journal show --all", "journal show -f json"} {
		out, errs, _ := asks(w, answering{}, strings.Fields(command)...) // no member answers, so some commands fail
		check(command, out+errs)
	}
	if out, errs, code := asks(w, answering{}, "support-bundle", "-o", bundle); code != 0 {
		t.Fatalf("exit %d: %s%s", code, out, errs)
	}
	f, err := os.Open(bundle)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(unzipped)
	if err != nil {
		t.Fatal(err)
	}
	check("the bundle", string(all))
}
