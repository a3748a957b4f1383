package logging

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// FileName is the log file's name, which log collectors expect. Rotated files end in .1, .2 and so on.
const FileName = "patroni.log"

// file is a log file. Lines that can't be written to it go to stderr.
type file struct {
	*lane
	path   string
	o      Options
	stderr *output

	// Only the lane's goroutine uses these fields.
	open    *os.File
	size    int64
	failing string // the error that was last reported
}

func openFile(o Options, stderr *output, former *file) *file {
	if o.Queue <= 0 {
		o.Queue = 1000
	}
	f := &file{path: filepath.Join(o.Dir, FileName), o: o, stderr: stderr}
	var before *lane
	if former != nil {
		before = former.lane
	}
	f.lane = newLane(o.Queue, before, f.take, f.close)
	return f
}

func (f *file) say(what string) {
	f.stderr.offer(fmt.Appendf(nil, "%s ERROR: the log %s: %s\n", time.Now().Format("2006-01-02 15:04:05,000"), f.path, what))
}

func (f *file) close() {
	if f.open != nil {
		f.settle(f.open.Close())
	}
}

func (f *file) take(line []byte) {
	err := f.put(line)
	f.settle(err)
	if err != nil {
		f.stderr.offer(line) // there is no other place
	}
}

// settle reports a write error once, and again when writing works again.
func (f *file) settle(err error) {
	switch {
	case err == nil && f.failing != "":
		f.failing = ""
		f.say("is written again")
	case err != nil && err.Error() != f.failing:
		f.failing = err.Error()
		f.say("can't be written, so its lines come here until it can: " + f.failing)
	}
}

// ready opens the file if it isn't open.
func (f *file) ready() error {
	if f.open != nil {
		return nil
	}
	open, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666) //nolint:gosec // the umask decides, as the manual says
	if err != nil {
		return err
	}
	info, err := open.Stat()
	if err == nil && f.o.Mode != 0 && info.Mode().Perm() != f.o.Mode {
		err = open.Chmod(f.o.Mode)
	}
	if err != nil {
		_ = open.Close() // nothing was written
		return err
	}
	f.open, f.size = open, info.Size()
	return nil
}

// put writes one line, whole or not at all.
func (f *file) put(line []byte) error {
	if err := f.ready(); err != nil {
		return err
	}
	if f.o.Size > 0 && f.o.Keep > 0 && f.size > 0 && f.size+int64(len(line)) >= f.o.Size {
		if err := f.rotate(); err != nil {
			return err
		}
	}
	n, err := f.open.Write(line)
	if err == nil {
		f.size += int64(n)
		return nil
	}
	if n > 0 {
		_ = f.open.Truncate(f.size) // on a full disk half a line may have fitted
	}
	_ = f.open.Close() // the error is known
	f.open = nil
	return err
}

// rotate moves each file to the next number, and begins a new one.
func (f *file) rotate() error {
	if err := f.open.Close(); err != nil {
		return err
	}
	f.open = nil
	for i := f.o.Keep - 1; i >= 0; i-- {
		from := f.path
		if i > 0 {
			from += "." + strconv.Itoa(i)
		}
		if err := os.Rename(from, f.path+"."+strconv.Itoa(i+1)); err != nil && !os.IsNotExist(err) {
			return fmt.Errorf("rotate it: %w", err)
		}
	}
	return f.ready()
}
