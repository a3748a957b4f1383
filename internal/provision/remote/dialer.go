package remote

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/client/session"
)

const (
	// atOnce is for one sshd, which by default refuses some logins beyond ten.
	atOnce = 8
	// slowLogin is how long a login keeps others waiting. After that it is probably past the jump host, and waits for a dead host.
	slowLogin = 3 * time.Second
)

// Dialer makes connections. Any number can be asked for at once: it logs in to all hosts in parallel, as far as a jump host allows.
// A login that has a question starts again, when it can have the terminal for itself.
type Dialer struct {
	// Environ is ssh's environment.
	Environ []string
	// AskSecret prompts on the terminal. Without one it is nil.
	AskSecret func(ctx context.Context, prompt string) (string, error)
	// Askpass is a binary that calls EndAtQuestion. If it is empty, ssh asks nothing.
	Askpass string

	prepare  sync.Once
	terminal turns
	// answered counts the logins that have had the terminal. unlocked is set if the first has made questions needless.
	answered atomic.Int32
	unlocked atomic.Bool

	mu    sync.Mutex
	gates map[string]*gate
	// passwords has those that sudo has accepted, by destination. latest is the last that was typed, and typed says how often.
	passwords map[string]string
	typed     map[string]int
	latest    string
}

// NewDialer asks where ssh does: on the terminal, even if the input is a pipe.
func NewDialer(a *session.App) *Dialer {
	d := &Dialer{Environ: a.Env.Environ}
	if tty, err := os.Open("/dev/tty"); err == nil && tty.Close() == nil {
		d.AskSecret = func(ctx context.Context, prompt string) (string, error) {
			tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
			if err != nil {
				return "", err
			}
			answer, _, err := session.New(session.Env{In: tty, Err: tty}).AskSecret(ctx, prompt)
			return answer, errors.Join(err, tty.Close())
		}
	}
	if d.AskSecret != nil || a.Variable("SSH_ASKPASS") != "" {
		d.Askpass, _ = os.Executable() // without it, only logins without a question work
	}
	return d
}

// Dial starts Regent on a host. user may be empty. An error is a sentence without its subject, the host.
func (d *Dialer) Dial(ctx context.Context, destination, user string) (*Conn, error) {
	c, err := d.newLogin(ctx, destination, user, Command).connect(ctx)
	if err == nil {
		c.listen()
	}
	return c, err
}

// Open is like Dial, for another hidden command. That has to call Greet first.
func (d *Dialer) Open(ctx context.Context, destination, user, command string) (Stream, error) {
	c, err := d.newLogin(ctx, destination, user, command).connect(ctx)
	return Stream{c}, err
}

// Asking reports whether a login has the terminal.
func (d *Dialer) Asking() bool {
	d.prepare.Do(d.setUp)
	return len(d.terminal) == 0
}

func (d *Dialer) setUp() {
	d.terminal, d.gates, d.passwords, d.typed = oneTurn(), map[string]*gate{}, map[string]string{}, map[string]int{}
}

// turns has a value for each login that may begin.
type turns chan struct{}

func oneTurn() turns {
	t := make(turns, atOnce)
	t.give()
	return t
}

func (t turns) give() { t <- struct{}{} }

func (t turns) take(ctx context.Context) error {
	select {
	case <-t:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// gate is before the first sshd on the way to some hosts. It lets in one login at a time until one has needed no question,
// because sshd shuts out an address that gives up many.
type gate struct {
	turns
	widen sync.Once
	// asked counts the logins that have had a question, since the last that had none.
	asked atomic.Int32
}

// login is one call of Dial.
type login struct {
	*Dialer
	destination, serve string
	// target has ssh's arguments that name the host.
	target []string
	gate   *gate
	// The rest is from the user's configuration. ownProxy is set for a ProxyCommand, which may want the terminal in any way.
	timeout  time.Duration
	proxy    string
	ownProxy bool
}

func (d *Dialer) newLogin(ctx context.Context, destination, user, serve string) *login {
	d.prepare.Do(d.setUp)
	l := &login{Dialer: d, destination: destination, serve: serve, target: []string{"--", destination}}
	if user != "" && !strings.Contains(destination, "@") {
		l.target = append([]string{"-l", user}, l.target...)
	}
	show := exec.CommandContext(ctx, "ssh", append([]string{"-G"}, l.target...)...)
	show.Env, show.WaitDelay = d.Environ, time.Second
	text, _ := show.Output() // the login reports a bad configuration
	options := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		options[name] = value
	}
	seconds, _ := strconv.Atoi(options["connecttimeout"]) // it may be none
	jump, _, _ := strings.Cut(options["proxyjump"], ",")
	l.timeout, l.ownProxy = time.Duration(seconds)*time.Second, options["proxycommand"] != ""
	l.proxy = cmp.Or(jump[strings.LastIndexByte(jump, '@')+1:], options["proxycommand"])
	first := cmp.Or(l.proxy, cmp.Or(options["hostname"], destination)+" "+options["port"])
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gates[first] == nil {
		d.gates[first] = &gate{turns: oneTurn()}
	}
	l.gate = d.gates[first]
	return l
}

func (l *login) connect(ctx context.Context) (*Conn, error) {
	if err := l.gate.take(ctx); err != nil {
		return nil, err
	}
	leave := sync.OnceFunc(l.gate.give)
	defer leave()
	if l.Askpass == "" {
		return l.unasked(ctx, refuse, leave)
	}
	for {
		unlocked := l.unlocked.Load()
		if n := l.gate.asked.Load(); n&(n-1) == 0 { // while all logins have questions, ever fewer are tried without
			if c, err := l.unasked(ctx, giveUp, leave); !errors.Is(err, errAsks) {
				return c, err
			}
		}
		if err := l.terminal.take(ctx); err != nil {
			return nil, err
		}
		if unlocked == l.unlocked.Load() {
			return l.onTerminal(ctx, leave)
		}
		l.terminal.give()
	}
}

// unasked is an attempt without the terminal. leave lets the next login through the gate.
func (l *login) unasked(ctx context.Context, how manner, leave func()) (*Conn, error) {
	passed := func() {
		l.gate.widen.Do(func() {
			for range atOnce - 1 {
				l.gate.give()
			}
		})
		leave()
	}
	slow := time.AfterFunc(slowLogin, passed)
	defer slow.Stop()
	return l.attempt(ctx, how, func() { l.gate.asked.Store(0); passed() })
}

// onTerminal is called with the terminal, and gives it back.
func (l *login) onTerminal(ctx context.Context, leave func()) (*Conn, error) {
	done := sync.OnceFunc(func() { l.terminal.give(); leave() })
	defer done()
	if l.answered.Add(1) == 2 { // the first answer may have put a key into ssh-agent
		if c, err := l.attempt(ctx, giveUp, func() { l.unlocked.Store(true); done() }); !errors.Is(err, errAsks) {
			return c, err
		}
	}
	l.gate.asked.Add(1)
	return l.attempt(ctx, ask, done)
}
