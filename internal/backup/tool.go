package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/internal/base/scrub"
)

const (
	// endWithin is how long the tool may take to end after a signal, and how long its children may keep its output open.
	endWithin = 10 * time.Second
	// keptOutput is how many of the output's last bytes are searched for the cause. longestCause is in characters.
	keptOutput   = 16 << 10
	longestCause = 400
)

// runTool runs the command. Its error has the cause from the command's output. damage has its lines on damaged pages.
func (j *job) runTool(ctx context.Context, kind string) (damage []string, err error) {
	var last tail
	var inOut, inErr damageWatch
	cmd := strictShell(ctx, j.config.Regent.Backup.Command)
	cmd.Env = append(os.Environ(), "REGENT_FIRST_BACKUP="+map[bool]string{true: "yes"}[j.neverBefore], "REGENT_BACKUP_TYPE="+kind)
	cmd.Dir = "/"                                         // the user may have no access to the caller's directory
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the shell doesn't pass a signal on
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = endWithin
	err = runDrained(cmd, io.MultiWriter(&inOut, last.copying(j.app.Env.Out)), io.MultiWriter(&inErr, last.copying(j.app.Env.Err)))
	damage = append(inOut.found(), inErr.found()...)
	switch cause := last.cause(); {
	case err == nil:
		return damage, nil
	case ctx.Err() != nil:
		return damage, errors.New("it was interrupted")
	case cause == "":
		return damage, fmt.Errorf("regent.backup.command: %w", err)
	default:
		return damage, fmt.Errorf("regent.backup.command: %w: %s", err, cause)
	}
}

// runDrained runs a command whose background jobs may go on printing.
func runDrained(cmd *exec.Cmd, stdout, stderr io.Writer) error {
	out, err := child.DrainTo(stdout)
	if err != nil {
		return err
	}
	defer out.Close(endWithin / 2)
	errs, err := child.DrainTo(stderr)
	if err != nil {
		return err
	}
	defer errs.Close(endWithin / 2)
	cmd.Stdout, cmd.Stderr = out.In, errs.In
	return cmd.Run()
}

// strictShell makes a command fail with any of its lines, or any part of a pipeline. Otherwise a last `echo` or `| tee`
// would turn a failed backup into a good one. Debian 12's /bin/sh has no pipefail; that of Alpine, which lacks bash, has.
func strictShell(ctx context.Context, command string) *exec.Cmd {
	args := []string{"-e", "-o", "pipefail", "-c", command}
	if _, err := os.Stat("/bin/bash"); err != nil {
		return exec.CommandContext(ctx, "/bin/sh", args...)
	}
	return exec.CommandContext(ctx, "/bin/bash", append([]string{"--posix"}, args...)...) // which reads no startup file
}

// tail keeps the end of a command's output.
type tail struct {
	mu   sync.Mutex
	text []byte
	cut  bool // text may begin in the middle of a line
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// copying returns a writer that also writes to w.
func (t *tail) copying(w io.Writer) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		_, _ = w.Write(p) // a full log must not end the backup
		if t.text = append(t.text, p...); len(t.text) > keptOutput {
			t.text, t.cut = t.text[len(t.text)-keptOutput:], true
		}
		return len(p), nil
	})
}

// cause returns the output from its last line that has the word ERROR or FATAL on, or else its last line.
func (t *tail) cause() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := strings.Split(strings.TrimSpace(string(t.text)), "\n")
	if t.cut {
		lines = lines[1:] // the rest of a secret can't be recognized
	}
	for i, line := range slices.Backward(lines) {
		if strings.Contains(line, "ERROR") || strings.Contains(line, "FATAL") {
			return strings.Join(lines[i:], "\n")
		}
	}
	return strings.Join(lines[max(len(lines)-1, 0):], "")
}

// scrubbed hides the secrets of the file, the dynamic configuration and the environment in a message.
func (j *job) scrubbed(text string) string {
	var s scrub.Scrubber
	j.config.Teach(&s)
	s.Study(j.dynamic())
	s.StudyEnvironment(j.app.Env.Environ)
	return s.Text(text)
}

// shorten makes a message one printable line that fits into the store and a table.
func shorten(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || r >= 0x7f && r <= 0x9f })
	line := []rune(strings.Join(words, " "))
	if len(line) > longestCause {
		return string(line[:longestCause]) + "…"
	}
	return string(line)
}
