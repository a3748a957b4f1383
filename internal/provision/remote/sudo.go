package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
)

// sudo answers the prompts of one login. It keeps the terminal until a typed password has proved right, so that a wrong one
// reaches no other host.
type sudo struct {
	*login
	// busy is held while a prompt is answered.
	busy        sync.Mutex
	tried       []string
	hasTerminal bool
}

// answer reads ssh's errors until they end, and returns the last of them.
func (s *sudo) answer(ctx context.Context, fail context.CancelCauseFunc, c *Conn) (said []byte) {
	piece := make([]byte, 1024)
	for {
		n, err := c.errs.Read(piece)
		said = append(said[max(len(said)-len(piece), 0):], piece[:n]...)
		if err != nil {
			return said
		}
		if _, rest, asks := bytes.Cut(said, []byte(sudoPrompt)); asks {
			said = rest
			if err := s.send(ctx, c); err != nil {
				fail(err)
			}
		}
	}
}

func (s *sudo) send(ctx context.Context, c *Conn) (err error) {
	s.busy.Lock()
	defer s.busy.Unlock()
	if s.AskSecret == nil {
		return errors.New("asks for sudo's password: run the command in a terminal, or give the login NOPASSWD in sudoers")
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if !s.hasTerminal {
		if err := s.terminal.take(ctx); err != nil {
			return err
		}
	}
	password := s.guess()
	if s.hasTerminal = password == ""; !s.hasTerminal {
		s.terminal.give()
	} else if password, err = s.AskSecret(ctx, "Password for sudo on "+s.destination+":"); err != nil {
		return err
	}
	s.tried = append(s.tried, password)
	_, err = c.in.WriteString(password + "\n")
	return err
}

// guess returns a password that has been right before, or "". sudo allows three tries, so a second guess must be a good one.
func (s *sudo) guess() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case len(s.tried) == 0:
		return cmp.Or(s.passwords[s.destination], s.latest)
	case len(s.tried) == 1 && s.tried[0] != s.latest && s.typed[s.latest] > 1:
		return s.latest
	}
	return ""
}

// end must be called after the context of answer has ended.
func (s *sudo) end(right bool) {
	s.busy.Lock()
	defer s.busy.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if right && len(s.tried) > 0 {
		s.passwords[s.destination] = s.tried[len(s.tried)-1]
		if s.hasTerminal {
			s.latest = s.passwords[s.destination]
			s.typed[s.latest]++
		}
	}
	if s.hasTerminal {
		s.terminal.give()
	}
}
