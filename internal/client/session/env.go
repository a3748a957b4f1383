package session

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// Env is the commands' environment. Every field must be set unless its comment says otherwise.
type Env struct {
	// Program is the name in usage lines: regent, or patronictl when called so.
	Program string
	// Version is this build's.
	Version string
	In      io.Reader
	Out     io.Writer
	Err     io.Writer
	// Environ is the environment, in the form of os.Environ.
	Environ []string
	// Home is the user's home directory; empty when there is none.
	Home string
	// MemberFile is where packages have the configuration of this host's member; empty: nowhere.
	MemberFile string
	// Terminal is set if Out is a terminal, whose screen may be cleared.
	Terminal bool
	// Columns returns the width of Out or Err, or 0 if that is no terminal. It may be nil.
	Columns func(io.Writer) int
	// Now gives the time in the operator's zone.
	Now func() time.Time
	// Open connects to the store. The command closes it.
	Open stores.Connector
	// Dial prepares calls to the members' REST API.
	Dial func(c config.Ctl) (Caller, error)
	// Client returns the client for the members' health reports, which need no password. If it is nil, they are not
	// requested.
	Client func(c config.Ctl) (*http.Client, error)
	// Connect returns nil if host:port accepts a connection. Nothing is sent.
	Connect func(ctx context.Context, addr string) error
	// Edit opens a file in the first editor that can be started, and returns that editor's exit code.
	Edit func(ctx context.Context, programs []string, file string) (int, error)
	// Page shows a text through the first pager that exists. It is required only if Terminal is set.
	Page func(ctx context.Context, programs []string, text string) error
	// Exec replaces this process, and returns only if that fails. It is required only for `regent psql`.
	Exec func(path string, argv, environ []string) error
	// Interrupts returns a context that ends when the operator interrupts the command.
	Interrupts func(context.Context) (context.Context, context.CancelFunc)
	// Log gets what commands warn about.
	Log *slog.Logger
}

// Caller calls members' REST API.
type Caller interface {
	// Call sends a request and returns the reply. An error that wraps ErrUnreachable
	// says that the member has not seen the request; any other, that it may have.
	Call(ctx context.Context, method, url string, body []byte) (status int, reply []byte, err error)
}

// App is the commands, and the settings that they share.
type App struct {
	Env    Env
	Target Target
	in     *lines
	Failed bool // see noteFailure
}

// New makes the commands for an environment.
func New(env Env) *App {
	a := &App{Env: env}
	a.in = &lines{from: env.In, unended: a.AsPatronictl()}
	return a
}

// Printf writes to stdout. It ignores errors, because there is nowhere to report them.
func (a *App) Printf(format string, args ...any) {
	_, _ = fmt.Fprintf(a.Env.Out, format, args...)
}

// Println writes a line to stdout.
func (a *App) Println(text string) { a.Printf("%s\n", text) }

// Variable reads an environment variable. If a name is repeated, the last value counts.
func (a *App) Variable(name string) string {
	value := ""
	for _, pair := range a.Env.Environ {
		if len(pair) > len(name) && pair[:len(name)] == name && pair[len(name)] == '=' {
			value = pair[len(name)+1:]
		}
	}
	return value
}

// Timestamp is the time in front of results.
func (a *App) Timestamp() string { return a.Env.Now().Format("2006-01-02 15:04:05.00000") }

// Errorf writes to stderr.
func (a *App) Errorf(format string, args ...any) {
	_, _ = fmt.Fprintf(a.Env.Err, format, args...)
}

// AsPatronictl reports whether the binary was called by that name, probably by a script that relies on Patroni's exit
// codes.
func (a *App) AsPatronictl() bool { return a.Env.Program == "patronictl" }

// NoteFailure records a failure that has already been printed. The command continues. regent then exits with 1, and
// patronictl with 0.
func (a *App) NoteFailure() { a.Failed = true }

// ParseTime reads a time as operators write it; without a zone it is in theirs.
func (a *App) ParseTime(text string) (time.Time, error) {
	if t, _, ok := pyfmt.ParseTime(text, a.Env.Now().Location()); ok {
		return t, nil
	}
	return time.Time{}, Fail("Unable to parse scheduled timestamp (%s). It should be in an unambiguous format (e.g. ISO 8601)", text)
}
