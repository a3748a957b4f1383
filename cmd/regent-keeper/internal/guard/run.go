package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/keeper"
)

// keeperProcess holds the resources that run must release at the end, in reverse order of creation.
type keeperProcess struct {
	lock     *os.File
	guard    *guard
	listener *net.UnixListener
	logFile  *os.File
	lines    *asyncWriter
	log      *slog.Logger
}

// run runs the keeper until it exits. It must be called on a locked thread, on which it forks. It returns nil only when
// PostgreSQL is proven down.
func run(o options) error {
	k, err := prepare(o)
	if readyErr := reportReady(o.readyFD, err); readyErr != nil && err == nil {
		k.log.Warn("the process that launched this keeper is gone", "err", readyErr)
	}
	if err != nil {
		return err
	}
	k.log.Info("keeper started", "version", o.version, "run_dir", o.runDir, "data_dir", o.dataDir)
	k.serve(o)
	k.log.Info("keeper exiting")
	k.lines.close()
	// Closing the listener removed the socket file. The lock file stays, because removing it would let two keepers lock
	// two different files of the same name.
	return errors.Join(k.guard.unlock(), k.lock.Close())
}

// prepare takes the locks and opens the socket. After an error nothing is held.
func prepare(o options) (k *keeperProcess, err error) {
	var undo []func() error
	defer func() {
		if err != nil {
			for _, u := range slices.Backward(undo) {
				_ = u() // the first error is the one to report
			}
		}
	}()
	k = &keeperProcess{}
	if k.lock, err = lockRunDir(o.runDir, o.dataDir); err != nil {
		return nil, err
	}
	undo = append(undo, k.lock.Close)
	if k.logFile, err = openLog(o.logFile); err != nil {
		return nil, err
	}
	k.lines = newAsyncWriter(k.logFile)
	k.log = newLogger(k.lines)
	if k.guard, err = newGuard(o.version, o.dataDir, o.runDir, k.log); err != nil {
		return nil, err
	}
	undo = append(undo, k.guard.timer.close, k.guard.unlock)
	if err = lockExisting(k.guard); err != nil {
		return nil, err
	}
	// Orphaned backends become this process's children, so that it sees them end (S1).
	if err = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become subreaper: %w", err)
	}
	// Work in the run directory, because the data directory must stay replaceable.
	if err = os.Chdir(o.runDir); err != nil {
		return nil, fmt.Errorf("enter run directory: %w", err)
	}
	if k.listener, err = listen(o.runDir); err != nil {
		return nil, err
	}
	return k, nil
}

// reopenRunDir re-creates the socket after it was deleted. If the whole run directory was deleted, it also re-creates
// and locks the directory.
func (k *keeperProcess) reopenRunDir(o options) (*net.UnixListener, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(k.lock.Fd()), &st); err != nil || st.Nlink == 0 {
		lock, err := lockRunDir(o.runDir, o.dataDir)
		if err != nil {
			return nil, err
		}
		_ = k.lock.Close() // the lock on a file that is gone
		k.lock = lock
	}
	if err := os.Chdir(o.runDir); err != nil {
		return nil, fmt.Errorf("enter run directory: %w", err)
	}
	return listen(o.runDir)
}

// serve starts the keeper's goroutines, forks PostgreSQL on the calling thread
// whenever asked, and returns when all of them have ended.
func (k *keeperProcess) serve(o options) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	frontend := newFrontend(k.guard, k.listener, filepath.Join(o.runDir, keeper.SocketName), k.log, cancel)
	k.guard.emit, k.guard.attended, k.guard.leave = frontend.emit, frontend.attended, cancel
	// Install the handlers first: SIGCHLD before the first child exists, and the others before a signal could end the
	// keeper while PostgreSQL runs.
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)

	go k.lines.run() // ended and waited for by lines.close
	var wg sync.WaitGroup
	wg.Go(func() { frontend.run(ctx, func() (*net.UnixListener, error) { return k.reopenRunDir(o) }) })
	wg.Go(func() { k.guard.runKiller(ctx) })
	k.guard.wakeKiller() // a killed keeper may have left backends behind (S1)
	wg.Go(k.guard.runFence)
	wg.Go(func() { k.guard.runCallbacks(ctx) })
	wg.Go(func() { k.guard.watchdog.Run(ctx) })
	wg.Go(k.guard.runWatch)
	wg.Go(func() {
		for range children {
			k.guard.reap()
		}
	})
	wg.Go(func() { k.handleSignals(ctx, cancel, signals) })
	wg.Go(func() {
		<-ctx.Done()
		// PostgreSQL is down, and guard.closed prevents another start.
		signal.Stop(children)
		close(children)
		close(k.guard.watch)
		if err := k.guard.timer.close(); err != nil {
			k.log.Error("close the fence timer", "err", err)
		}
		close(k.guard.spawns)
	})
	k.guard.runSpawner()
	wg.Wait()
}

// handleSignals makes the keeper exit on a signal, unless PostgreSQL is running (S4).
func (k *keeperProcess) handleSignals(ctx context.Context, cancel context.CancelFunc, signals chan os.Signal) {
	defer signal.Stop(signals)
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-signals:
			if s == syscall.SIGPIPE {
				continue // a broken stderr is no reason to exit
			}
			if err := k.guard.end(); err != nil {
				k.log.Warn("signal ignored", "signal", s.String(), "why", err)
				continue
			}
			k.log.Info("exiting on a signal", "signal", s.String())
			cancel()
		}
	}
}
