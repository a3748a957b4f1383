package ctl

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/config/restclient"
	"github.com/pgregent/regent/internal/config/stores"
	"github.com/pgregent/regent/internal/ctl/session"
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
		Terminal:   isTerminal(out),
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
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return cmp.Or(int(size.Col), 80) // a serial console may not know
}

// isTerminal reports whether f is a character device. That is accurate enough, because it only decides on things like
// clearing the screen.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
