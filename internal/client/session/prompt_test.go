package session

import (
	"errors"
	"os"
	"testing"
)

func TestInputIsReadLineByLine(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := w.WriteString("one\r\ntwo\nfor the next command"); err != nil {
		t.Fatal(err)
	}
	l := &lines{from: r}
	for _, want := range []string{"one", "two"} {
		if got, err := l.next(t.Context()); got != want || err != nil {
			t.Errorf("%q, %v", got, err)
		}
	}
	rest := make([]byte, 64)
	if n, err := r.Read(rest); err != nil || string(rest[:n]) != "for the next command" {
		t.Errorf("left over: %q, %v", rest[:n], err)
	}
	if _, err := w.WriteString("half a line"); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if got, err := l.next(t.Context()); !errors.Is(err, ErrAborted) {
		t.Errorf("half a line was taken for an answer: %q, %v", got, err)
	}
}
