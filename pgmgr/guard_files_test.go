package pgmgr

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	receivedSegment, nextSegment               = "000000010000000000000002", "000000010000000000000003"
	localHistory, reservedHistory, freeHistory = "00000002.history", "00000003.history", "00000004.history"
)

// standby has a restore_command that notes its calls, and then runs command.
func standby(t *testing.T, command string) Config {
	c := Config{DataDir: t.TempDir(), RunDir: t.TempDir() + "/it's 100%f"}
	c.RecoveryConf = map[string]string{"restore_command": "echo >>calls; " + command}
	err := errors.Join(os.Mkdir(c.RunDir, 0o700), os.MkdirAll(c.WALPath("archive_status"), 0o700))
	for name, text := range map[string]string{
		receivedSegment: "WAL", "archive_status/" + receivedSegment + ".done": "", nextSegment: "WAL",
		localHistory: "1\t0/1\treason\n", reservedHistory: "# reserved\n",
	} {
		err = errors.Join(err, os.WriteFile(c.WALPath(name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The file is asked for twice, as PostgreSQL would, in each shell that can be /bin/sh.
func TestWhichCallsReachTheArchive(t *testing.T) {
	type rule = events.ArchiveRule
	once, noWAL, forks := rule{Once: true}, rule{SkipWAL: true}, rule{Forks: []events.HistoryLine{{Timeline: 1, LSN: 0x3000100}}}
	slow := func(g *ArchiveGuard) { g.slow = true }
	for name, c := range map[string]struct {
		rule          rule
		state         func(*ArchiveGuard)
		file, command string
		calls, status int
	}{
		"a miss before the promotion":  {rule{}, nil, nextSegment, "exit 1", 2, 1},
		"a miss":                       {once, nil, nextSegment, "exit 1", 1, 1},
		"a failure":                    {once, nil, freeHistory, "exec false # a comment", 1, 1},
		"success without a file":       {once, nil, nextSegment, "true;", 1, 1},
		"a delivery":                   {once, nil, nextSegment, "echo >%p", 2, 0},
		"a fatal failure":              {once, nil, nextSegment, "exit 255", 2, 255},
		"the same, with all commits":   {rule{Optional: true}, nil, nextSegment, "exit 255", 2, 1},
		"a delivery, with all commits": {rule{Optional: true}, nil, nextSegment, "echo >%p", 2, 0},
		"WAL in a planned change":      {noWAL, nil, nextSegment, "", 0, 1},
		"history in a planned change":  {noWAL, nil, freeHistory, "exit 1", 2, 1},
		"an expired rule":              {noWAL, func(g *ArchiveGuard) { g.limit = 0 }, nextSegment, "exit 7", 2, 7},
		"a history in pg_wal":          {rule{}, nil, localHistory, "", 0, 1},
		"the first timeline":           {rule{}, nil, "00000001.history", "", 0, 1},
		"a reserved number":            {rule{}, nil, reservedHistory, "exit 1", 2, 1},
		"the pinned timeline":          {rule{SkipHistory: true}, func(g *ArchiveGuard) { g.pin = 4 }, freeHistory, "exit 1", 2, 1},
		"an unchecked timeline":        {rule{}, func(g *ArchiveGuard) { g.shunsTimelines = true }, freeHistory, "", 0, 1},
		"after a hang":                 {rule{}, func(g *ArchiveGuard) { g.gaveUp = true }, nextSegment, "", 0, 1},
		"a whole segment":              {rule{}, nil, receivedSegment, "exit 1", 2, 1},
		"the same, from a slow one":    {rule{}, slow, receivedSegment, "", 0, 1},
		"the last one, from a slow":    {rule{}, slow, nextSegment, "exit 1", 2, 1},
		"the segment at a fork":        {forks, nil, nextSegment, "", 0, 1},
		"the one before it":            {forks, nil, receivedSegment, "exit 1", 2, 1},
	} {
		for _, shell := range []string{"/bin/sh", "/bin/bash"} {
			cfg, g := standby(t, c.command), ArchiveGuard{limit: time.Hour}
			c.rule.On = true
			g.adopt(cfg, c.rule, pgdata.Control{WALSegmentSize: 16 << 20})
			if c.state != nil {
				c.state(&g)
			}
			if err := g.write(cfg); err != nil {
				t.Fatal(err)
			}
			ask(cfg, shell, c.file, "pg_wal/RECOVERYXLOG")
			if calls, status := ask(cfg, shell, c.file, "pg_wal/RECOVERYXLOG"); calls != c.calls || status != c.status {
				t.Errorf("%s, in %s: %d calls and status %d, want %d and %d", name, shell, calls, status, c.calls, c.status)
			}
		}
	}
}

func ask(c Config, shell, file, to string) (calls, status int) {
	line := strings.NewReplacer("%%", "%", "%f", file, "%p", to).Replace(guardedCommand(c))
	cmd := exec.Cmd{Path: shell, Args: []string{"sh", "-c", line}, Dir: c.DataDir}
	_ = cmd.Run() // the status says it
	return int(max(disk.Size(c.DataPath("calls")), 0)), cmd.ProcessState.ExitCode()
}

func TestTheGuardLeavesOtherCallsAlone(t *testing.T) {
	for name, change := range map[string]func(c *Config, to *string) error{
		"pg_rewind":         func(_ *Config, to *string) error { *to = "pg_wal/" + nextSegment; return nil },
		"a copy":            func(c *Config, _ *string) error { c.DataDir = t.TempDir(); return nil },
		"a restored backup": func(c *Config, _ *string) error { return os.WriteFile(c.DataPath(BackupLabel), nil, 0o600) },
		"a missing script":  func(c *Config, _ *string) error { return os.Remove(guardScriptFile(*c)) },
		"a damaged script":  func(c *Config, _ *string) error { return os.WriteFile(guardScriptFile(*c), []byte("{'damaged"), 0o600) },
	} {
		for _, shell := range []string{"/bin/sh", "/bin/bash"} {
			c, to := standby(t, "exit 7"), "pg_wal/RECOVERYXLOG"
			g := ArchiveGuard{limit: time.Hour, rule: events.ArchiveRule{On: true, SkipWAL: true}}
			if err := errors.Join(g.write(c), change(&c, &to)); err != nil {
				t.Fatal(err)
			}
			if calls, status := ask(c, shell, nextSegment, to); calls != 1 || status != 7 {
				t.Errorf("%s, in %s: %d calls and status %d", name, shell, calls, status)
			}
		}
	}
}

func TestAPromotionThatMayLackCommitsAsksAfresh(t *testing.T) {
	c, g := standby(t, "exit 1"), ArchiveGuard{limit: time.Hour}
	for i, r := range []events.ArchiveRule{{On: true, Optional: true, Patience: time.Second}, {On: true, Once: true, Patience: time.Minute}} {
		g.adopt(c, r, pgdata.Control{})
		err := g.write(c)
		if calls, _ := ask(c, "/bin/sh", nextSegment, "pg_wal/RECOVERYXLOG"); err != nil || calls != i+1 {
			t.Fatalf("%d calls under %+v: %v", calls, r, err)
		}
		g.gaveUp = true
	}
}

// pg_rewind reads only the first line of the setting.
func TestTheGuardKeepsACommandOnOneLineAndItsMeaning(t *testing.T) {
	for _, command := range []string{
		"exit 7 # it's a comment", `f=%f; [ "${f#0}" != '%f' ] && exit 7`, "case %f in 0*) exit 7 ;; esac", "exit $((15 %% 8));",
	} {
		c := standby(t, command)
		if _, status := ask(c, "/bin/sh", nextSegment, "pg_wal/"+nextSegment); status != 7 || strings.Contains(guardedCommand(c), "\n") {
			t.Errorf("status %d of %q", status, guardedCommand(c))
		}
	}
}
