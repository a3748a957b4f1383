package logging_test

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/logging"
)

// A log collector that is configured for Patroni's format can still parse the lines.
func TestFormatIsPythons(t *testing.T) {
	for _, c := range []struct{ format, date, want string }{
		{"", "%Y-%m-%d %H:%M:%S %z", `^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d [+-]\d{4} WARNING: hello seq=1\n$`},
		{"%(levelname)-8s|%(levelno)5d|%(message)s 100%%", "", `^WARNING \|   30\|hello seq=1 100%\n$`},
		{
			"%(process)d %(name)s %(module)s.%(funcName)s:%(lineno)03d %(msecs)03d %(created).3f",
			"", `^\d+ patroni form_test.\w+:\d{3} \d{3} \d+\.\d{3}\n$`,
		},
	} {
		var b bytes.Buffer
		logging.Open(&b, logging.Options{Format: c.format, DateFormat: c.date}).Warn("hello", "seq", 1)
		if !regexp.MustCompile(c.want).Match(b.Bytes()) {
			t.Errorf("%q, %q: %q does not match %s", c.format, c.date, b.String(), c.want)
		}
	}
	for _, bad := range []string{"%(colour)s", "100%", "%message", "% (message)s"} {
		if logging.CheckFormat(bad) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestJSONFieldsHaveTheNamesThatWereAskedFor(t *testing.T) {
	var b bytes.Buffer
	log := logging.Open(&b, logging.Options{
		JSON: true, Static: []slog.Attr{slog.String("app", "pg")},
		Fields: []logging.Field{{Name: "message", As: "message"}, {Name: "levelname", As: "severity"}},
	})
	log.With("node", "pg01").Warn(`a "quoted" <word>`, "seq", 1)
	log.Error("alone")
	for _, want := range []map[string]any{
		{"message": `a "quoted" <word>`, "severity": "WARNING", "app": "pg", "node": "pg01", "seq": 1.0},
		{"message": "alone", "severity": "ERROR", "app": "pg"},
	} {
		line, err := b.ReadBytes('\n')
		got := map[string]any{}
		if err != nil || json.Unmarshal(line, &got) != nil || len(got) != len(want) {
			t.Fatalf("%s: %v", line, err)
		}
		for key, value := range want {
			if got[key] != value {
				t.Errorf("%s is %v, want %v", key, got[key], value)
			}
		}
	}
}

// Components keep their loggers for the life of the process.
func TestAReloadReachesLoggersThatWereMadeBefore(t *testing.T) {
	var b bytes.Buffer
	log := logging.Open(&b, logging.Options{})
	old := log.With("node", "pg01").WithGroup("raft")
	log.Reload(logging.Options{Level: "DEBUG", JSON: true, Static: []slog.Attr{slog.Int("shard", 3)}})
	old.Debug("seen", "seq", 1)
	if want := `"msg":"seen","shard":3,"node":"pg01","raft":{"seq":1}}`; !strings.Contains(b.String(), want) {
		t.Errorf("%q lacks %s", b.String(), want)
	}
}

func TestAComponentHasItsOwnLevel(t *testing.T) {
	for _, c := range []struct {
		levels map[string]string
		want   int
	}{
		{nil, 2},
		{map[string]string{"patroni": "DEBUG"}, 3},
		{map[string]string{"patroni": "ERROR"}, 0},
		{map[string]string{"patroni.api": "DEBUG"}, 2}, // another component
	} {
		var b bytes.Buffer
		log := logging.Open(&b, logging.Options{Levels: c.levels})
		log.Debug("d")
		log.Info("i")
		log.Warn("w")
		if n := strings.Count(b.String(), "\n"); n != c.want {
			t.Errorf("%v: %d lines, want %d", c.levels, n, c.want)
		}
	}
}

func TestARepeatedHeartbeatIsLeftOutOnRequest(t *testing.T) {
	again := logging.Repeated(context.Background())
	for once, want := range map[bool]int{false: 3, true: 2} {
		var b bytes.Buffer
		log := logging.Open(&b, logging.Options{Once: once})
		log.Info("no action")
		log.InfoContext(again, "no action")
		log.WarnContext(again, "a warning is never left out")
		if n := strings.Count(b.String(), "\n"); n != want {
			t.Errorf("once %v: %d lines, want %d", once, n, want)
		}
	}
}

func TestDurationsAreRoundedInPlainLines(t *testing.T) {
	for d, want := range map[time.Duration]string{
		25 * time.Second / 3: "8.33s", time.Second / 3: "333ms", -time.Millisecond / 3: "-333µs", time.Hour + time.Second/3: "1h0m0s", 0: "0s",
	} {
		var out bytes.Buffer
		l := logging.Open(&out, logging.Options{Level: "INFO"})
		l.Info("done", "took", d)
		l.Close()
		if !strings.HasSuffix(out.String(), " took="+want+"\n") {
			t.Errorf("%s is logged as %s", d, &out)
		}
	}
}
