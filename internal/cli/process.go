package cli

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
)

// ProcessEnv returns the Env of the running process, with the given streams.
func ProcessEnv(version string, in, out, errs *os.File) session.Env {
	home, _ := os.UserHomeDir() // without one there is no file in it either
	return session.Env{
		Program:    "regent",
		Version:    version,
		In:         in,
		Out:        out,
		Err:        errs,
		Environ:    os.Environ(),
		Home:       home,
		MemberFile: "/etc/regent/patroni.yml",
		Terminal:   term.IsTerminal(int(out.Fd())),
		Columns:    columnsOf,
		Now:        time.Now,
		Open:       stores.Connect,
		Dial:       session.NewCaller,
		Client:     restclient.New,
		Connect:    session.Connect,
		Edit:       RunEditor(in, out, errs),
		Page:       RunPager(os.Environ(), out, errs),
		Exec:       syscall.Exec,
		Interrupts: func(ctx context.Context) (context.Context, context.CancelFunc) {
			return signal.NotifyContext(ctx, os.Interrupt)
		},
		Log: NewLogger(errs, time.Now),
	}
}

// columnsOf returns a terminal's width, or 0 for anything else.
func columnsOf(w io.Writer) int {
	f, isFile := w.(*os.File)
	if !isFile {
		return 0
	}
	columns, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return cmp.Or(columns, 80) // a serial console may not know
}
