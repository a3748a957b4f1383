package guard

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	received, next        = "000000010000000000000002", "000000010000000000000003"
	local, reserved, free = "00000002.history", "00000003.history", "00000004.history"
)

// standby has a restore_command that notes its calls, and then runs command.
func standby(t *testing.T, command string) spec.Config {
	c := spec.Config{DataDir: t.TempDir(), RunDir: t.TempDir() + "/it's 100%f"}
	c.RecoveryConf = map[string]string{"restore_command": "echo >>calls; " + command}
	err := errors.Join(os.Mkdir(c.RunDir, 0o700), os.MkdirAll(c.WALPath("archive_status"), 0o700))
	for name, text := range map[string]string{
		received: "WAL", "archive_status/" + received + ".done": "", next: "WAL", local: "1\t0/1\treason\n", reserved: "# reserved\n",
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
	slow := func(g *Guard) { g.slow = true }
	for name, c := range map[string]struct {
		rule          rule
		state         func(*Guard)
		file, command string
		calls, status int
	}{
		"a miss before the promotion":  {rule{}, nil, next, "exit 1", 2, 1},
		"a miss":                       {once, nil, next, "exit 1", 1, 1},
		"a failure":                    {once, nil, free, "exec false # a comment", 1, 1},
		"success without a file":       {once, nil, next, "true;", 1, 1},
		"a delivery":                   {once, nil, next, "echo >%p", 2, 0},
		"a fatal failure":              {once, nil, next, "exit 255", 2, 255},
		"the same, with all commits":   {rule{Optional: true}, nil, next, "exit 255", 2, 1},
		"a delivery, with all commits": {rule{Optional: true}, nil, next, "echo >%p", 2, 0},
		"WAL in a planned change":      {noWAL, nil, next, "", 0, 1},
		"history in a planned change":  {noWAL, nil, free, "exit 1", 2, 1},
		"an expired rule":              {noWAL, func(g *Guard) { g.limit = 0 }, next, "exit 7", 2, 7},
		"a history in pg_wal":          {rule{}, nil, local, "", 0, 1},
		"the first timeline":           {rule{}, nil, "00000001.history", "", 0, 1},
		"a reserved number":            {rule{}, nil, reserved, "exit 1", 2, 1},
		"the pinned timeline":          {rule{SkipHistory: true}, func(g *Guard) { g.pin = 4 }, free, "exit 1", 2, 1},
		"an unchecked timeline":        {rule{}, func(g *Guard) { g.shunsTimelines = true }, free, "", 0, 1},
		"after a hang":                 {rule{}, func(g *Guard) { g.gaveUp = true }, next, "", 0, 1},
		"a whole segment":              {rule{}, nil, received, "exit 1", 2, 1},
		"the same, from a slow one":    {rule{}, slow, received, "", 0, 1},
		"the last one, from a slow":    {rule{}, slow, next, "exit 1", 2, 1},
		"the segment at a fork":        {forks, nil, next, "", 0, 1},
		"the one before it":            {forks, nil, received, "exit 1", 2, 1},
	} {
		for _, shell := range []string{"/bin/sh", "/bin/bash"} {
			cfg, g := standby(t, c.command), Guard{limit: time.Hour}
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

func ask(c spec.Config, shell, file, to string) (calls, status int) {
	line := strings.NewReplacer("%%", "%", "%f", file, "%p", to).Replace(guarded(c))
	cmd := exec.Cmd{Path: shell, Args: []string{"sh", "-c", line}, Dir: c.DataDir}
	_ = cmd.Run() // the status says it
	return int(max(disk.Size(c.DataPath("calls")), 0)), cmd.ProcessState.ExitCode()
}

func TestTheGuardLeavesOtherCallsAlone(t *testing.T) {
	for name, change := range map[string]func(c *spec.Config, to *string) error{
		"pg_rewind":         func(_ *spec.Config, to *string) error { *to = "pg_wal/" + next; return nil },
		"a copy":            func(c *spec.Config, _ *string) error { c.DataDir = t.TempDir(); return nil },
		"a restored backup": func(c *spec.Config, _ *string) error { return os.WriteFile(c.DataPath(spec.BackupLabel), nil, 0o600) },
		"a missing script":  func(c *spec.Config, _ *string) error { return os.Remove(scriptFile(*c)) },
		"a damaged script":  func(c *spec.Config, _ *string) error { return os.WriteFile(scriptFile(*c), []byte("{'damaged"), 0o600) },
	} {
		for _, shell := range []string{"/bin/sh", "/bin/bash"} {
			c, to, g := standby(t, "exit 7"), "pg_wal/RECOVERYXLOG", Guard{limit: time.Hour, rule: events.ArchiveRule{On: true, SkipWAL: true}}
			if err := errors.Join(g.write(c), change(&c, &to)); err != nil {
				t.Fatal(err)
			}
			if calls, status := ask(c, shell, next, to); calls != 1 || status != 7 {
				t.Errorf("%s, in %s: %d calls and status %d", name, shell, calls, status)
			}
		}
	}
}

func TestAPromotionThatMayLackCommitsAsksAfresh(t *testing.T) {
	c, g := standby(t, "exit 1"), Guard{limit: time.Hour}
	for i, r := range []events.ArchiveRule{{On: true, Optional: true, Patience: time.Second}, {On: true, Once: true, Patience: time.Minute}} {
		g.adopt(c, r, pgdata.Control{})
		err := g.write(c)
		if calls, _ := ask(c, "/bin/sh", next, "pg_wal/RECOVERYXLOG"); err != nil || calls != i+1 {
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
		if _, status := ask(c, "/bin/sh", next, "pg_wal/"+next); status != 7 || strings.Contains(guarded(c), "\n") {
			t.Errorf("status %d of %q", status, guarded(c))
		}
	}
}
