package remote

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	sudoPrompt = "[regent asks for sudo]"
	// script is one line in single quotes, so that every login shell passes it on. The version names a release without Command.
	script = `sh -c 'regent --version || exit; if [ "$(id -u)" = 0 ]; then exec regent ` + Command + `; fi; ` +
		`exec sudo -S -p "` + sudoPrompt + `" regent ` + Command + `'`
	// loginWait is for a login in which nobody is asked anything.
	loginWait = 45 * time.Second
)

// Dialer makes connections. It is safe for concurrent use.
type Dialer struct {
	// Environ is ssh's environment.
	Environ []string
	// AskSecret prompts on the terminal. Without one it is nil, and then ssh asks nothing either.
	AskSecret func(ctx context.Context, prompt string) (string, error)

	mu sync.Mutex
	// passwords has those that sudo has asked for, by destination. The latest is tried first on other hosts.
	passwords map[string]string
	latest    string
}

// arguments leaves everything about the login and the host's key to the user's own configuration.
func (d *Dialer) arguments(destination, user string) []string {
	args := []string{"-T", "-o", "ConnectTimeout=15", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes"}
	if d.AskSecret == nil {
		args = append(args, "-o", "BatchMode=yes")
	}
	if user != "" && !strings.Contains(destination, "@") {
		args = append(args, "-l", user)
	}
	return append(args, "--", destination, script)
}

// Dial starts Regent on a host. user may be empty. An error is a sentence without its subject, the host.
func (d *Dialer) Dial(ctx context.Context, destination, user string) (*Conn, error) {
	c, err := start(exec.Command("ssh", d.arguments(destination, user)...), d.Environ)
	if err != nil {
		return nil, fmt.Errorf("cannot be reached, because ssh does not start: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if d.AskSecret == nil {
		late := time.AfterFunc(loginWait, func() { cancel(fmt.Errorf("has not answered within %s", loginWait)) })
		defer late.Stop()
	}
	var said []byte
	c.running.Go(func() { said = d.answerSudo(ctx, cancel, c, destination) })
	interrupt := context.AfterFunc(ctx, func() { _ = c.out.SetReadDeadline(time.Now()) }) // the pipe may be closed by then
	release, speaks := c.awaitGreeting()
	if interrupt() && speaks == protocol {
		c.listen()
		return c, nil
	}
	cause := context.Cause(ctx)
	cancel(nil)
	c.Close()
	return nil, cmp.Or(cause, refusal(c.cmd.ProcessState.ExitCode(), release, speaks, string(said)))
}

func start(cmd *exec.Cmd, environ []string) (*Conn, error) {
	c := &Conn{cmd: cmd, closing: make(chan struct{})}
	var in, out, errs *os.File
	var errIn, errOut, errErrs error
	in, c.in, errIn = os.Pipe()
	c.out, out, errOut = os.Pipe()
	c.errs, errs, errErrs = os.Pipe()
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = environ, in, out, errs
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
func (c *Conn) awaitGreeting() (release string, speaks int) {
	for {
		line, err := c.lines.ReadString('\n')
		if err != nil {
			return release, 0
		}
		if _, version, found := strings.Cut(line, "regent version "); found {
			release = strings.TrimSpace(version)
		}
		if version, found := strings.CutPrefix(line, greeting); found {
			speaks, _ = strconv.Atoi(strings.TrimSpace(version)) // anything else is no protocol
			return release, speaks
		}
	}
}

// answerSudo reads ssh's errors until they end, and returns the last of them.
func (d *Dialer) answerSudo(ctx context.Context, fail context.CancelCauseFunc, c *Conn, destination string) (said []byte) {
	piece := make([]byte, 1024)
	for tries := 0; ; {
		n, err := c.errs.Read(piece)
		said = append(said[max(len(said)-len(piece), 0):], piece[:n]...)
		if err != nil {
			return said
		}
		if _, rest, asks := bytes.Cut(said, []byte(sudoPrompt)); asks && ctx.Err() == nil {
			said, tries = rest, tries+1
			password, err := d.password(ctx, destination, tries)
			if err == nil {
				_, err = c.in.WriteString(password + "\n")
			}
			if err != nil {
				fail(err)
			}
		}
	}
}

func (d *Dialer) password(ctx context.Context, destination string, try int) (password string, err error) {
	if d.AskSecret == nil {
		return "", errors.New("asks for sudo's password: run the command in a terminal, or give the login NOPASSWD in sudoers")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if password = cmp.Or(d.passwords[destination], d.latest); try == 1 && password != "" {
		return password, nil
	}
	if password, err = d.AskSecret(ctx, "Password for sudo on "+destination+":"); err != nil {
		return "", err
	}
	if d.passwords == nil {
		d.passwords = map[string]string{}
	}
	d.passwords[destination], d.latest = password, password
	return password, nil
}

// refusal explains why a host has not greeted as it should.
func refusal(code int, release string, speaks int, said string) error {
	const sshFailed, notFound, wrongUsage = 255, 127, 2
	said = strings.TrimSpace(strings.ReplaceAll(said, "\r", ""))
	switch {
	case speaks > protocol:
		return fmt.Errorf("has Regent %s, which is too new for this one: upgrade the package here", release)
	case speaks != 0 || release != "" && code == wrongUsage:
		return fmt.Errorf("has Regent %s, which is too old for `regent apply`: upgrade its package", release)
	case release == "" && code == notFound:
		return errors.New("has no Regent: install its package")
	case code == sshFailed:
		return fmt.Errorf("cannot be reached: %s", said)
	}
	return fmt.Errorf("does not run Regent as root: %s", cmp.Or(said, "exit code "+strconv.Itoa(code)))
}
