package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	sudoPrompt = "[regent asks for sudo]"
	// script is one line in single quotes, so that every login shell passes it on. The version names a release without the command.
	script = `sh -c 'regent --version || exit; if [ "$(id -u)" = 0 ]; then exec regent %[1]s; fi; ` +
		`exec sudo -S -p "` + sudoPrompt + `" regent %[1]s'`
	// loginWait is for a login in which nobody is asked anything. It has room for a second factor on a phone.
	loginWait = time.Minute
	// noQuestions is set for a login that has to end at its first question.
	noQuestions = "REGENT_NO_QUESTIONS"

	sshFailed, notFound, wrongUsage = 255, 127, 2
)

// errAsks means that a login needs the terminal.
var errAsks = errors.New("asks a question")

// manner is what ssh does about a question.
type manner int

const (
	// refuse goes on without an answer.
	refuse manner = iota
	// giveUp ends the login with errAsks. BatchMode can't do that: it does not reach a jump host's ssh, and it counts as a
	// failed login.
	giveUp
	ask
)

// EndAtQuestion does not return if ssh has started this binary as its SSH_ASKPASS. It kills that ssh, which would otherwise
// go on with an empty password.
func EndAtQuestion(environ, args []string) {
	if slices.Contains(environ, noQuestions+"=yes") && len(args) == 1 && strings.ContainsAny(args[0], " :") {
		_ = syscall.Kill(0, syscall.SIGKILL) // a process can always kill itself
	}
}

// command leaves everything about the login and the host's key to the user's own configuration.
func (l *login) command(how manner) *exec.Cmd {
	args := []string{"-T", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes"}
	if l.timeout == 0 && l.proxy == "" { // behind a proxy, it would also limit the questions of that
		args = append(args, "-o", "ConnectTimeout=15")
	}
	if how == refuse {
		args = append(args, "-o", "BatchMode=yes")
	}
	cmd := exec.Command("ssh", slices.Concat(args, l.target, []string{fmt.Sprintf(script, l.serve)})...)
	cmd.Env = l.Environ
	if how == giveUp {
		// Before OpenSSH 8.4, SSH_ASKPASS needs a DISPLAY.
		cmd.Env = slices.Concat([]string{"DISPLAY=none"}, l.Environ,
			[]string{"SSH_ASKPASS=" + l.Askpass, "SSH_ASKPASS_REQUIRE=force", noQuestions + "=yes"})
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: how != ask}
	return cmd
}

// attempt runs ssh once. It calls loggedIn when ssh has no more questions, unless it fails before that.
func (l *login) attempt(ctx context.Context, how manner, loggedIn func()) (*Conn, error) {
	c, err := start(l.command(how))
	if err != nil {
		return nil, fmt.Errorf("cannot be reached, because ssh does not start: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(loginWait+l.timeout, func() { cancel(fmt.Errorf("has not answered within %s", loginWait+l.timeout)) })
	defer late.Stop()
	if how == ask {
		late.Stop()
	}
	var said []byte
	s := &sudo{login: l}
	c.running.Go(func() { said = s.answer(ctx, cancel, c) })
	interrupt := context.AfterFunc(ctx, func() { _ = c.out.SetReadDeadline(time.Now()) }) // the pipe may be closed by then
	release, speaks := c.awaitGreeting(sync.OnceFunc(func() {
		loggedIn()
		if l.AskSecret != nil {
			late.Stop()
		}
	}))
	served, cause := interrupt() && speaks == protocol, context.Cause(ctx)
	cancel(nil)
	s.end(served)
	if served {
		return c, nil
	}
	pid := c.cmd.Process.Pid
	if cause != nil && how == ask {
		_ = syscall.Kill(pid, syscall.SIGTERM) // this lets it restore the terminal
	} else if cause != nil {
		_ = syscall.Kill(-pid, syscall.SIGTERM) // with its proxy
	}
	c.Close()
	code := c.cmd.ProcessState.ExitCode()
	if cause == nil && how == giveUp && release == "" && (code < 0 || code == sshFailed && l.ownProxy) {
		return nil, errAsks
	}
	return nil, cmp.Or(cause, refusal(code, release, speaks, string(said)))
}

func start(cmd *exec.Cmd) (*Conn, error) {
	c := &Conn{cmd: cmd, closing: make(chan struct{})}
	var in, out, errs *os.File
	var errIn, errOut, errErrs error
	in, c.in, errIn = os.Pipe()
	c.out, out, errOut = os.Pipe()
	c.errs, errs, errErrs = os.Pipe()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, errs
	err, unused := errors.Join(errIn, errOut, errErrs), []*os.File{in, out, errs}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		unused = append(unused, c.in, c.out, c.errs)
	}
	for _, f := range unused {
		_ = f.Close() // nothing was written
	}
	c.lines = bufio.NewReader(c.out)
	return c, err
}

// awaitGreeting returns the host's release, and its protocol or 0.
func (c *Conn) awaitGreeting(loggedIn func()) (release string, speaks int) {
	for {
		line, err := c.lines.ReadString('\n')
		if err != nil {
			return release, 0
		}
		if _, version, found := strings.Cut(line, "regent version "); found {
			release = strings.TrimSpace(version)
			loggedIn()
		}
		if version, found := strings.CutPrefix(line, greeting); found {
			speaks, _ = strconv.Atoi(strings.TrimSpace(version)) // anything else is no protocol
			return release, speaks
		}
	}
}

// refusal explains why a host has not greeted as it should.
func refusal(code int, release string, speaks int, said string) error {
	said = strings.TrimSpace(strings.ReplaceAll(said, "\r", ""))
	switch {
	case speaks > protocol:
		return fmt.Errorf("has Regent %s, which is too new for this one: upgrade the package here", release)
	case speaks != 0 || release != "" && code == wrongUsage:
		return fmt.Errorf("has Regent %s, which is too old for this command: upgrade its package", release)
	case release == "" && code == notFound:
		return errors.New("has no Regent: install its package")
	case code == sshFailed:
		return fmt.Errorf("cannot be reached: %s", said)
	}
	return fmt.Errorf("does not run Regent as root: %s", cmp.Or(said, "exit code "+strconv.Itoa(code)))
}
