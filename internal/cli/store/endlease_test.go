package store_test

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/cli/clitest"
)

// The lease of a dead leader can be ended, but not that of a leader that can be reached.
func TestTheLeaseOfADeadLeaderCanBeEnded(t *testing.T) {
	w := clitest.Empty(t)
	w.Write("scope: demo\nname: pg00\nraft:\n  self_addr: 127.0.0.1:2222\n")
	ctx := context.Background()
	if _, err := w.Client.Grant(ctx, "L1", time.Hour); err != nil {
		t.Fatal(err)
	}
	w.Set(`initialize 7711118317991320207`)
	w.Set(`config {"ttl":3600}`)
	for key, value := range map[string]string{
		"leader":       "pg00",
		"members/pg00": `{"conn_url":"postgres://h0:5432/postgres","api_url":"http://h0:8008/patroni","state":"running"}`,
	} {
		if _, err := w.Client.Commit(ctx, dcs.Txn{Writes: []dcs.Write{{Key: key, Value: []byte(value), Lease: "L1"}}}); err != nil {
			t.Fatal(err)
		}
	}
	run := func(answers string, rest ...string) (string, int) {
		w.Rest = nil
		if len(rest) > 0 {
			w.Expect(strings.Join(rest, "\n"))
		}
		var out bytes.Buffer
		code := clitest.Execute(ctx, w.Env(strings.NewReader(answers), &out, &out), []string{"end-lease", "--leader", "pg00"})
		if len(w.Rest) > 0 {
			t.Errorf("never asked for: %v", w.Rest)
		}
		return out.String(), code
	}
	held := func() bool {
		v, err := w.Client.View(ctx, dcs.Linearizable)
		if err != nil {
			t.Fatal(err)
		}
		return dcs.Decode(v).Leader.Locked()
	}
	const silentServer, silentAgent = "CONNECT h0:5432 unreachable", "CONNECT h0:8008 unreachable"
	for _, c := range []struct {
		answers string
		rest    []string
		want    string
	}{
		{"", []string{"CONNECT h0:5432 200 "}, "The PostgreSQL of pg00 can be reached"},
		{"", []string{silentServer, "CONNECT h0:8008 200 "}, "The agent of pg00 can be reached"},
		{"y\n", []string{silentServer, silentAgent, "CONNECT h0:5432 200 "}, "The PostgreSQL of pg00 can be reached"},
		{"n\n", []string{silentServer, silentAgent}, "two primaries"},
	} {
		if out, _ := run(c.answers, c.rest...); !strings.Contains(out, c.want) || !held() {
			t.Errorf("%s, held %v", out, held())
		}
	}
	out, code := run("y\n", silentServer, silentAgent, silentServer, silentAgent)
	if code != 0 || !strings.Contains(out, "The lease of pg00 has ended") || held() {
		t.Errorf("exit %d, held %v: %s", code, held(), out)
	}
	if out, code = run(""); code == 0 || !strings.Contains(out, "no leader") {
		t.Errorf("exit %d: %s", code, out)
	}
}
