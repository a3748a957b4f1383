package child

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// Drain copies a command's output to a writer, until Close.
//
// The jobs that the command leaves in the background would die of SIGPIPE if the pipe had no reader. So a `cat` takes over as
// the reader, discards the rest, and ends with the last writer. It does not depend on this process.
type Drain struct {
	// In is for the command's Stdout and Stderr.
	In *os.File

	out     *os.File
	copying sync.WaitGroup
	ended   bool // all writers are gone

	standby *exec.Cmd // starts the cat when trigger is closed
	trigger io.Closer
}

// DrainTo returns a pipe that is copied to w.
func DrainTo(w io.Writer) (*Drain, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("create a pipe for the output: %w", err)
	}
	p := &Drain{In: in, out: out}
	p.copying.Go(func() {
		_, err := io.Copy(w, out)
		p.ended = err == nil
	})
	return p, nil
}

// Guard makes the cat take over also if this process dies before Close. That costs a waiting shell. If the shell can't
// start, the command still runs.
func (p *Drain) Guard() {
	raw, err := p.out.SyscallConn()
	if err != nil || p.standby != nil {
		return
	}
	var path string
	_ = raw.Control(func(fd uintptr) { path = fmt.Sprint("/proc/self/fd/", fd) }) // else Open fails
	blocking, err := os.Open(path)                                                // a duplicate would share O_NONBLOCK
	if err != nil {
		return
	}
	defer func() { _ = blocking.Close() }()
	cmd := exec.Command("/bin/sh", "-c", "read -r line; PATH=$PATH:/usr/bin:/bin; cat <&3 &")
	cmd.Dir, cmd.ExtraFiles, cmd.SysProcAttr = "/", []*os.File{blocking}, &syscall.SysProcAttr{Setsid: true}
	if p.trigger, err = cmd.StdinPipe(); err == nil && cmd.Start() == nil {
		p.standby = cmd
	}
}

// Close waits for the end of the output, for at most linger. Nothing is copied after it has returned.
func (p *Drain) Close(linger time.Duration) {
	_ = p.In.Close()
	_ = p.out.SetReadDeadline(time.Now().Add(linger)) // pipes have deadlines
	p.copying.Wait()
	if !p.ended {
		p.Guard()
	}
	_ = p.out.Close()
	if p.standby == nil {
		return
	}
	if p.ended {
		_ = p.standby.Process.Kill() // fine if it is gone
	}
	_ = p.trigger.Close()
	_ = p.standby.Wait() // it does not wait for its cat
}
