package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/script"
)

// Method is a custom way to fill the data directory. Without a command it is the built-in method of that name.
type Method struct {
	Name, Command string
	// Args are given to the command, in this order.
	Args []string
	// NoParams omits the standard arguments that every method gets.
	NoParams bool
	// KeepData means that the data directory is not emptied first.
	KeepData bool
	// NoLeader means that the method can create a replica without a member to copy from.
	NoLeader bool
	// RecoveryConf are the settings with which a restored cluster recovers. With KeepRecoveryConf, the settings that the
	// command wrote are used.
	RecoveryConf     map[string]string
	KeepRecoveryConf bool
}

// User is a role that a new cluster begins with. Options are attributes of CREATE ROLE.
type User struct {
	Login   Credentials
	Options []string
}

// stillEvery is how often the log reports that a method is still running, with its latest output.
const stillEvery = 5 * time.Minute

// runMethod runs the command to completion, however long that takes, and then kills what it has left running.
func (m *Manager) runMethod(ctx context.Context, method Method, args, env []string) error {
	lock, err := m.lockMethod(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	m.log.Info("running a custom method to fill the data directory", "method", method.Name)
	said, err := script.Command{
		Line: method.Command, Args: args, Env: env, Held: lock, Every: stillEvery,
		Still: func(said string) {
			m.log.Info("the method is still running", "method", method.Name, "since",
				time.Since(began).Round(time.Second), "said", lastLines(said, 1))
		},
	}.Run(ctx)
	_ = lock.Close()
	if left := m.endLeftovers(context.WithoutCancel(ctx)); err == nil {
		err = left
	}
	if err != nil {
		m.log.Warn("the method failed", "method", method.Name, "err", err, "said", said)
		return fmt.Errorf("method %s: %w", method.Name, withComplaint(err, said))
	}
	m.log.Info("the method has finished", "method", method.Name, "took", time.Since(began).Round(time.Millisecond), "said", lastLines(said, 1))
	return nil
}

// withComplaint adds a script's error output to err, unless err already contains it.
func withComplaint(err error, said string) error {
	if words := complaint(said); !strings.Contains(err.Error(), words) {
		return fmt.Errorf("%w (%s)", err, words)
	}
	return err
}

// markMethodRunning makes observers ignore any server that a method runs in the data directory, until done is called.
func (m *Manager) markMethodRunning() (done func()) {
	set := func(on bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.methodRunning = on
	}
	set(true)
	return func() { set(false) }
}

func (m *Manager) isMethodRunning() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.methodRunning
}

// failedEnd is the suffix of a data directory whose bootstrap failed.
const failedEnd = ".failed"

// renameFailed renames what a failed bootstrap left, so that an operator can find the cause. It replaces an older such
// directory. Tablespaces and WAL outside the data directory stay, because links that a method copied may point to the
// original's files.
func (m *Manager) renameFailed(op string) error {
	dir := m.config().DataDir
	if empty, err := isEmpty(dir); err == nil && empty {
		return m.unmark()
	}
	to := dir + failedEnd
	err := os.RemoveAll(to)
	if err == nil {
		err = os.Rename(dir, to)
	}
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return asRefused(op, fmt.Errorf("cannot rename the directory that a failed bootstrap left; empty %s by hand: %w", dir, err))
	}
	m.forgetControl()
	m.log.Warn("renamed the directory that a failed bootstrap left", "folder", to, "outside", strings.Join(tablespacesOf(to), ", "))
	return errors.Join(asUnavailable(op, atomicfile.SyncDir(filepath.Dir(dir))), m.unmark())
}
