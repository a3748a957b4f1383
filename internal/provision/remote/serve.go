package remote

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
)

// Handler does the work of one request. ctx ends with the connection.
type Handler func(ctx context.Context, request []byte, out, errs io.Writer) (reply any, err error)

// Greet tells the other end that the login has succeeded.
func Greet(out io.Writer) error {
	if _, err := fmt.Fprintf(out, "\n%s%d\n", greeting, protocol); err != nil {
		return fmt.Errorf("greet: %w", err)
	}
	return nil
}

// Serve handles requests, one at a time, until the connection ends or is silent. readLine must return when its context ends.
func Serve(ctx context.Context, readLine func(context.Context) (string, error), out io.Writer, handle Handler) error {
	if err := Greet(out); err != nil {
		return err
	}
	var working sync.WaitGroup
	defer working.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, requests := &sender{to: out}, make(chan []byte, 1)
	defer close(requests)
	working.Go(func() { s.beat(ctx.Done()) })
	working.Go(func() {
		for request := range requests {
			_ = s.send(answer(ctx, s, handle, request)) // if the connection has ended, so does the loop below
		}
	})
	for {
		next, stop := context.WithTimeout(ctx, Silence)
		line, err := readLine(next)
		stop()
		if err != nil {
			return nil
		}
		var m message
		if json.Unmarshal([]byte(line), &m) != nil {
			return fmt.Errorf("`regent %s` is only for `regent apply`", Command) // the line may be a password, so it isn't shown
		}
		if m.Request != nil {
			requests <- m.Request
		}
	}
}

func answer(ctx context.Context, s *sender, handle Handler, request []byte) message {
	out := printer(func(text string) error { return s.send(message{Out: text}) })
	errs := printer(func(text string) error { return s.send(message{Err: text}) })
	reply, err := handle(ctx, request, out, errs)
	var m message
	if err == nil {
		m.Reply, err = json.Marshal(reply)
	}
	if err != nil {
		return message{Error: err.Error()}
	}
	return m
}

type printer func(text string) error

func (p printer) Write(text []byte) (int, error) { return len(text), p(string(text)) }
