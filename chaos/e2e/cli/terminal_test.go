package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/pgmgr/pgtest"
)

// terminal is a shell in a tmux server of the test's own.
type terminal struct {
	*live
	dir string
}

// inTerminal runs a shell while session runs. In that shell, regent finds the primary's configuration file.
func (l *live) inTerminal(shell string, session func(terminal)) {
	l.T.Helper()
	for _, program := range []string{"tmux", strings.Fields(shell)[0]} {
		if _, err := exec.LookPath(program); err != nil {
			pgtest.Need(l.T, err.Error()+" (scripts/setup.sh servers)")
		}
	}
	t := terminal{l, pgtest.SocketDir(l.T)}
	// Without this directory fish would read all manual pages in the background.
	l.Must(os.MkdirAll(filepath.Join(t.dir, ".local/share/fish/generated_completions"), 0o700))
	l.Must(os.MkdirAll(filepath.Join(t.dir, ".cache/fish/generated_completions"), 0o700))
	t.tmux("new-session", "-d", "-x", "200", "-y", "100", shell)
	defer t.tmux("kill-server")
	session(t)
}

func (t terminal) tmux(args ...string) string {
	t.T.Helper()
	cmd := exec.Command("tmux", append([]string{"-S", filepath.Join(t.dir, "tmux"), "-f", os.DevNull}, args...)...)
	cmd.Dir, cmd.Env = t.dir, []string{
		"HOME=" + t.dir, "TMPDIR=" + t.dir, "XDG_RUNTIME_DIR=" + t.dir, "SHELL=/bin/sh", "LC_ALL=C.UTF-8", "HISTFILE=",
		"PATH=" + filepath.Dir(pgtest.Binary(t.T, "regent")) + ":" + os.Getenv("PATH"), "PATRONICTL_CONFIG_FILE=" + t.Leader.ConfigFile(),
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.T.Fatalf("tmux %v: %v: %s", args, err, out)
	}
	return string(out)
}

// types sends keys, and returns the screen once want appears on it one more time than before.
func (t terminal) types(keys, want string) string {
	t.T.Helper()
	before := strings.Count(t.tmux("capture-pane", "-p", "-J", "-S", "-"), want)
	t.tmux("send-keys", "-l", "--", keys)
	for limit := time.After(30 * time.Second); ; {
		screen := t.tmux("capture-pane", "-p", "-J", "-S", "-")
		if strings.Count(screen, want) > before {
			return strings.TrimSpace(screen)
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-limit:
			t.T.Fatalf("after %q no %q:\n%s", keys, want, strings.TrimSpace(screen))
		}
	}
}

func (l *live) completes() {
	for shell, setup := range map[string]string{
		"bash --norc":    "source /usr/share/bash-completion/bash_completion; source <(regent completion bash)",
		"zsh -f":         "autoload compinit; compinit -u -D; source <(regent completion zsh)",
		"fish --private": "set fish_autosuggestion_enabled 0; regent completion fish | source",
	} {
		l.inTerminal(shell, func(t terminal) {
			t.types(setup+"; echo is'' ready\r", "is ready")
			t.types("regent switcho\t", "regent switchover")
			t.types("d\t", "switchover demo")
			t.types("--lea\t", "demo --leader")
			t.types("\t", "demo --leader "+l.Leader.Name())
		})
	}
}

func (l *live) prompts() {
	l.inTerminal("bash --norc", func(t terminal) {
		t.types("PS1='[exit $?] '\r", "[exit 0]")
		t.types("regent remove demo\r", "Please confirm the cluster name to remove:")
		t.types("demo\r", `please type: "Yes I am aware":`)
		t.types("\x03", "Aborted!\n[exit 1]")
		t.types("regent reload demo\r", "[y/N]:")
		t.types("perhaps\r", "Error: invalid input\nAre you sure")
		t.types("\x04", "Aborted!\n[exit 1]")

		t.types("PAGER='sed s/^/paged:/' regent edit-config -p work_mem=9MB\r", "[y/N]:")
		if screen := t.tmux("capture-pane", "-p", "-e"); !strings.Contains(screen, "paged:\x1b[32m+    work_mem: 9MB") {
			l.T.Errorf("no pager, or no colours: %q", screen)
		}
		t.types("n\r", "[exit ")

		l.says(0, "CREATE ROLE", "query", "-c", "CREATE ROLE app LOGIN PASSWORD 'open-sesame'")
		t.types("regent query -U app -d postgres --password -c 'SELECT user'\r", "Password:")
		if screen := t.types("open-sesame\r", "user\napp\n[exit 0]"); strings.Contains(screen, "sesame") {
			l.T.Errorf("the password is shown:\n%s", screen)
		}
		const sleepers = "SELECT count(*) AS n FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
		t.types("regent query -c 'SELECT pg_sleep(600)'\r", "pg_sleep")
		l.comesToSay("n\n1\n", "query", "-c", sleepers)
		t.types("\x03", "Aborted!\n[exit 1]")
		l.comesToSay("n\n0\n", "query", "-c", sleepers)

		next := l.replica()
		t.types("regent switchover\r", "Primary ["+l.Leader.Name()+"]:")
		t.types("\r", "Candidate [")
		t.types(next.Name()+"\r", "[now]:")
		t.types("\r", "demoting current leader "+l.Leader.Name()+"? [y/N]:")
		l.T.Log(t.types("y\r", "[exit 0]"))
		l.Await("the candidate leads", func() bool { return own(l.member(next), "phase") == "leading" })
	})
	l.Whole()
}
