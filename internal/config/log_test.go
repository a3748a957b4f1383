package config

import (
	"log/slog"
	"reflect"
	"testing"

	"github.com/pgregent/regent/internal/base/logging"
)

// Every key of the log section is decoded, in all spellings that Patroni accepts.
func TestEveryKeyOfTheLogArrives(t *testing.T) {
	const file = `
log:
  level: warn
  type: json
  format: [message, {levelname: severity}]
  dateformat: "%Y"
  static_fields: {app: pg, shard: 3, test: yes}
  loggers: {patroni.api: debug}
  max_queue_size: 50
  dir: /var/log/patroni
  mode: 0640
  file_size: 1MB
  file_num: 2
  deduplicate_heartbeat_logs: on
`
	want := logging.Options{
		Level: "WARNING", JSON: true, Fields: []logging.Field{{Name: "message", As: "message"}, {Name: "levelname", As: "severity"}},
		DateFormat: "%Y", Static: []slog.Attr{slog.Any("app", "pg"), slog.Any("shard", int64(3)), slog.Any("test", true)},
		Levels: map[string]string{"patroni.api": "DEBUG"}, Queue: 50, Dir: "/var/log/patroni",
		Mode: 0o640, Size: 1 << 20, Keep: 2, Once: true,
	}
	c, err := Parse("patroni.yml", []byte(file))
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(c.Log, want) {
		t.Errorf("%+v\nwant %+v", c.Log, want)
	}
	for mode, want := range map[string]int{`"0600"`: 0o600, `0o600`: 0o600, `"0o640"`: 0o640, "420": 0o644, "644": 0, "rw": 0} {
		c, err := Parse("patroni.yml", []byte("log: {mode: "+mode+"}"))
		if err != nil || int(c.Log.Mode) != want {
			t.Errorf("mode %s is %o, want %o, %v", mode, c.Log.Mode, want, err)
		}
	}
}
