package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// Witness is a voter of the embedded store without PostgreSQL. It isn't started again when it ends.
type Witness struct {
	c         *Cluster
	name, dir string
	machine   Machine
	port      int
	process   *os.Process // nil until PowerOn
}

// Name is the voter's name.
func (w *Witness) Name() string { return w.name }

func (w *Witness) addr() string { return at(w.machine, w.port) }

// configuration returns the witness's file. The ports of all voters must be known by then.
func (w *Witness) configuration() string {
	return fmt.Sprintf("scope: %s\nname: %s\n%sraft:\n  self_addr: %s\n  partner_addrs: [%s]\n  data_dir: %s\n  password: \"%s\"\n",
		w.c.opt.Scope, w.name, w.c.opt.siteSetting(w.name), w.addr(), w.c.partnersOf(w.addr()), filepath.Join(w.dir, "raft"), w.c.secret)
}

func (w *Witness) file() string { return filepath.Join(w.dir, "witness.yml") }

func (w *Witness) lay() error {
	if err := os.Mkdir(w.dir, 0o700); err != nil {
		return fmt.Errorf("make witness %s: %w", w.name, err)
	}
	if err := os.WriteFile(w.file(), []byte(w.configuration()), 0o600); err != nil {
		return fmt.Errorf("make witness %s: %w", w.name, err)
	}
	return nil
}

// PowerOn starts the witness, unless it has been started before.
func (w *Witness) PowerOn() error {
	if w.process != nil {
		return nil
	}
	log, err := os.Create(filepath.Join(w.dir, "witness.log"))
	if err != nil {
		return fmt.Errorf("start witness %s: %w", w.name, err)
	}
	defer func() { _ = log.Close() }() // the witness has its own descriptor
	cmd := exec.Command(filepath.Join(w.c.opt.Bin, "regent"), "witness", w.file())
	cmd.Dir, cmd.Env = w.dir, agentEnvironment()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := w.machine.Start(cmd); err != nil {
		return fmt.Errorf("start witness %s: %w", w.name, err)
	}
	w.process = cmd.Process
	w.c.work.Go(func() { _ = cmd.Wait() }) // Close kills it
	return nil
}

// PID returns the PID of the running witness.
func (w *Witness) PID() int { return w.process.Pid }

// Signal sends it a signal.
func (w *Witness) Signal(sig syscall.Signal) error {
	if err := w.process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal witness %s: %w", w.name, err)
	}
	return nil
}
