package daemon

import (
	"bytes"
	"context"
	"io"
	"os"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

const (
	echoEvery = time.Second
	// echoChunk is the longest line that is written in one piece.
	echoChunk = 64 << 10
)

// logEcho copies the lines that are appended to a log from now on. The log may be missing, and may be rotated by copying it
// to path.1 and truncating it. Its writer never waits for out.
//
// stop copies the rest, which often says why the process ends. It waits at most a second for a disk or a reader that hangs.
func logEcho(path string, out io.Writer) (stop func()) {
	e := &echo{path: path, out: out, rotated: modified(path + ".1")}
	if info, err := os.Stat(path); err == nil {
		e.offset = info.Size()
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for more := true; more; e.catchUp() {
			more = routines.Tick(ctx, echoEvery)
		}
	}()
	return func() {
		cancel()
		select {
		case <-done:
		case <-time.After(time.Second):
		}
	}
}

type echo struct {
	path   string
	out    io.Writer
	offset int64
	// rotated identifies the copy that was made before the lines up to offset were written.
	rotated time.Time
}

func modified(path string) time.Time {
	if info, err := os.Stat(path); err == nil {
		return info.ModTime()
	}
	return time.Time{}
}

func (e *echo) catchUp() {
	info, err := os.Stat(e.path)
	if err != nil {
		return
	}
	if info.Size() < e.offset {
		if at := modified(e.path + ".1"); !at.Equal(e.rotated) {
			e.rotated = at
			e.copyLines(e.path + ".1")
		}
		e.offset = 0
	}
	if info.Size() > e.offset {
		e.copyLines(e.path)
	}
}

// copyLines leaves an unfinished line for later, so that the agent's own lines don't land within it.
func (e *echo) copyLines(path string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	for chunk := make([]byte, echoChunk); ; {
		read, _ := f.ReadAt(chunk, e.offset) // after an error, the next call tries again
		n := bytes.LastIndexByte(chunk[:read], '\n') + 1
		if n == 0 && read < len(chunk) {
			return
		} else if n == 0 {
			n = read
		}
		_, _ = e.out.Write(chunk[:n]) // the file keeps what is lost here
		e.offset += int64(n)
	}
}
