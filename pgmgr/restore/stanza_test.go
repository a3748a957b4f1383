package restore

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestTheOptionsOfAnArchiveCommand(t *testing.T) {
	for command, want := range map[string]string{
		`pgbackrest --stanza=shop archive-push %p`:                           "--stanza=shop",
		`/usr/bin/pgbackrest archive-push "%p" --stanza shop --config=/a.c`:  "--stanza=shop --config=/a.c",
		`pgbackrest --stanza=shop archive-push /data/%p 2>>/log && cp %p /b`: "--stanza=shop",
		`pgbackrest --stanza=$NAME archive-push %p`:                          "none",
		`ssh host pgbackrest --stanza=shop archive-push %p`:                  "none",
		`cp %p /pgbackrest`: "none",
		`%p`:                "none",
		``:                  "none",
	} {
		got := "none"
		if b, ok := asArchivePush(command); ok {
			got = strings.Join(b.options, " ")
		}
		if got != want {
			t.Errorf("%s: %s, want %s", command, got, want)
		}
	}
}

func TestOnlyTheClustersOwnStanzaIsUpgraded(t *testing.T) {
	for info, want := range map[string]string{
		`{"db":[{"system-id":1}]}`:                                            "due",
		`{"db":[{"system-id":1},{"system-id":2}]}`:                            "done",
		`{"db":[{"system-id":2},{"system-id":1}]}`:                            "due",
		`{"db":[{"system-id":1,"repo-key":1},{"system-id":2,"repo-key":2}]}`:  "due",
		`{"db":[{"system-id":1},{"system-id":3}]}`:                            "for other data",
		`{"db":[],"status":{"message":"missing stanza path"}}`:                "missing stanza path",
		`{"db":[{"system-id":2}],"repo":[{},{"status":{"message":"no S3"}}]}`: "no S3",
	} {
		var s stanza
		if err := json.Unmarshal([]byte(info), &s); err != nil {
			t.Fatal(err)
		}
		due, err := s.needsUpgrade("1", "2", "")
		got := map[bool]string{true: "due", false: "done"}[due]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", info, got, want)
		}
	}
}

func TestEveryArchiveBesideTheStanzaIsSeen(t *testing.T) {
	const push = "pgbackrest --stanza=shop archive-push %p"
	for command, want := range map[string]bool{
		push:                                     false,
		push + " 2>>/log":                        false,
		push + " >>/log 2>&1;":                   false,
		push + " 2>&1 | /usr/local/bin/keep %f":  true,
		push + " && /usr/local/bin/copy %f":      true,
		push + " & /usr/local/bin/copy %f":       true,
		push + "\n/usr/local/bin/copy %f":        true,
		push + " >/log `cp %p /second/%f`":       true,
		"/bin/true":                              false,
		push + " && cp %p /second/%f":            true,
		push + "; gzip < pg_wal/%f > /second/%f": true,
		push + " || wal-g wal-push %p":           true,
		"cp %p /second/%f && " + push:            true,
		"pgbackrest --stanza=$S archive-push %p": true,
		"/usr/local/bin/archive %f":              true,
	} {
		if got := mayFillAnotherArchive(command); got != want {
			t.Errorf("%s: %t", command, got)
		}
	}
}

func TestAStanzaIsUnusedOnlyIfItsListingShowsThat(t *testing.T) {
	const stop, later = "000000010000000000000002", "000000010000000000000003"
	const backup = `[{"database":{"id":1},"timestamp":{"stop":1000},"archive":{"stop":"` + stop + `"}}]`
	const filled = `"backup":` + backup + `,"archive":[{"database":{"id":1},"max":"` + later + `"}]`
	const files = `{"` + stop + `-a":{"time":%d},"` + later + `-b":{"time":%d}}`
	for _, c := range []struct{ info, listing, want string }{
		{filled, fmt.Sprintf(files, 1000, 5000), "<nil>"},
		{filled, fmt.Sprintf(files, 1000, 9000), "from another server"},
		{filled, fmt.Sprintf(files, 3000, 9000), "from another server"}, // the copy is older than the upgrade
		{filled, fmt.Sprintf(files, 9000, 9000), "the repository has been copied"},
		{filled, `{}`, "its WAL has vanished"},
		{filled, `{"cut`, "cannot tell"},
		{`"archive":[{"database":{"id":1},"max":null}]`, `{}`, "<nil>"},
	} {
		var s stanza
		b := backRestLine{executable: t.TempDir() + "/pgbackrest"}
		if err := json.Unmarshal([]byte(`{"db":[{"id":1,"system-id":7}],`+c.info+`}`), &s); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(b.executable, []byte("#!/bin/sh\necho '"+c.listing+"'"), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(b.mustBeUnused(t.Context(), s, "7", time.Unix(5000, 0))); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.listing, got, c.want)
		}
	}
}
