package guard

import (
	"bytes"
	"log/slog"
	"testing"
)

// stuckWriter blocks until it is released.
type stuckWriter struct {
	entered chan struct{}
	free    chan struct{}
	got     bytes.Buffer
}

func (w *stuckWriter) Write(b []byte) (int, error) {
	select {
	case w.entered <- struct{}{}:
	default:
	}
	<-w.free
	return w.got.Write(b)
}

// If the log's disk hangs, lines are dropped instead of blocking, and their number is logged.
func TestLogNeverBlocks(t *testing.T) {
	disk := &stuckWriter{entered: make(chan struct{}, 1), free: make(chan struct{})}
	w := newAsyncWriter(disk)
	go w.run()
	log := slog.New(slog.NewTextHandler(w, nil))
	log.Info("first")
	<-disk.entered
	for range 1000 { // more than it buffers, so a blocking writer would hang here
		log.Info("more")
	}
	close(disk.free)
	w.close()
	if !bytes.Contains(disk.got.Bytes(), []byte("log lines dropped")) {
		t.Error("lost lines aren't counted in the log")
	}
	if !bytes.Contains(disk.got.Bytes(), []byte("first")) {
		t.Error("a line was lost that need not have been")
	}
}
