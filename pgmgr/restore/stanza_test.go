package restore

import (
	"encoding/json"
	"strings"
	"testing"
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
