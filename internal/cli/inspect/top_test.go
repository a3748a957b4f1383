package inspect

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/pgregent/regent/internal/health/activity"
)

const hostile = "SELECT '\x1b]0;x\a\x1b[2J\u009b\u202e\r\n日本語'"

func badNight() activity.Summary {
	holder := &activity.Session{PID: 1, Role: hostile, State: "idle in transaction", Open: 30, Statement: hostile}
	s := activity.Summary{Member: "pg1", Queues: []activity.Queue{{Tree: &activity.Tree{Session: holder}}}, Causes: []activity.Cause{
		{Sentence: "It is held by " + hostile, Command: `printf %s "` + strings.Repeat("one word ", 20) + `end"`}, {Sentence: "And more."},
	}}
	for i := range 100 {
		waiter := &activity.Session{PID: 2 + i, Statement: "UPDATE t" + string(rune('a'+i%20)), Awaits: &activity.Lock{Name: hostile}}
		s.Queues[0].Blocks = append(s.Queues[0].Blocks, &activity.Tree{Session: waiter})
		s.Oldest, s.Costly = append(s.Oldest, waiter), append(s.Costly, activity.Cost{Statement: hostile})
	}
	return s
}

func TestTheScreenFitsAndEndsWithACommandThatCanBePasted(t *testing.T) {
	for _, size := range [][2]int{{80, 24}, {40, 14}, {40, 9}, {200, 60}} {
		screen := topScreen(badNight(), size[0], size[1])
		lines := strings.Split(screen, "\n")
		for _, line := range lines {
			if ansi.StringWidth(line) > size[0] || len(lines) > size[1] || strings.ContainsAny(line, "\x1b\a\r\u009b\u202e") {
				t.Fatalf("%v: %q in\n%s", size, line, screen)
			}
		}
		out, err := exec.Command("sh", "-c", screen[strings.Index(screen, "  printf"):]).Output()
		if err != nil || string(out) != strings.Repeat("one word ", 20)+"end" {
			t.Errorf("%v: %v: %q", size, err, out)
		}
	}
}

func TestNothingOldLooksCurrentOnTheTerminal(t *testing.T) {
	var view tea.Model = topView{summary: badNight(), columns: 80, rows: 24}
	for _, step := range []struct {
		msg          tea.Msg
		has, without string
	}{
		{tea.KeyPressMsg{Code: tea.KeySpace}, "HELD at", "pg2"},
		{activity.Summary{Member: "pg2", Causes: make([]activity.Cause, 1)}, "pg1 at", "pg2"},
		{errors.New("it is down"), "Trying again: it is down", "pg1"},
		{activity.Summary{Member: "pg2", Causes: make([]activity.Cause, 1)}, "pg2 at", "down"},
	} {
		view, _ = view.Update(step.msg)
		if text := view.View().Content; !strings.Contains(text, step.has) || strings.Contains(text, step.without) {
			t.Errorf("after %T:\n%s", step.msg, text)
		}
	}
}
