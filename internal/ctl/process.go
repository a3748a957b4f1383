package ctl

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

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

// isTerminal reports whether f is a character device. That is accurate enough, because it only decides on things like
// clearing the screen.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
