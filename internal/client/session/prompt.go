package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// lines reads the operator's answers. It reads no byte beyond a line, because what
// follows may be for the next command of a script.
type lines struct {
	from io.Reader
	// unended accepts a last line without a line break, as patronictl does.
	unended bool
}

// next returns one line without its end. It ends with errAborted when the input ends
// or ctx does: a prompt without an answer has no default.
func (l *lines) next(ctx context.Context) (string, error) {
	var line []byte
	one := make([]byte, 1)
	for {
		if err := l.wait(ctx); err != nil {
			return "", err
		}
		n, err := l.from.Read(one)
		switch {
		case n == 1 && one[0] == '\n':
			return strings.TrimSuffix(string(line), "\r"), nil
		case n == 1:
			line = append(line, one[0])
		case errors.Is(err, io.EOF) && l.unended && len(line) > 0:
			return string(line), nil
		case err != nil:
			// An unterminated line is not an answer.
			return "", ErrAborted
		}
	}
}

// wait waits until a file has input. Go can't interrupt a read from a terminal, so the read starts only when there is
// input.
func (l *lines) wait(ctx context.Context) error {
	f, ok := l.from.(*os.File)
	for {
		if ctx.Err() != nil {
			return ErrAborted
		}
		if !ok {
			return nil
		}
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLIN}}, 100)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return fmt.Errorf("wait for input: %w", err)
		case ready > 0:
			return nil
		}
	}
}

// ReadLine reads one line of input without a prompt.
func (a *App) ReadLine(ctx context.Context) (string, error) { return a.in.next(ctx) }

// Ask prompts for a line; an empty answer means the default.
func (a *App) Ask(ctx context.Context, text, def string) (string, error) {
	a.Printf("%s [%s]: ", text, def)
	answer, err := a.in.next(ctx)
	if err != nil {
		return "", err
	}
	return cmp.Or(answer, def), nil
}

// Demand prompts for a line until one isn't empty.
func (a *App) Demand(ctx context.Context, text string) (answer string, err error) {
	for answer == "" && err == nil {
		a.Printf("%s: ", text)
		answer, err = a.in.next(ctx)
	}
	return answer, err
}

// Confirm asks a question until the answer is yes or no; empty means no.
func (a *App) Confirm(ctx context.Context, question string) (bool, error) {
	for {
		a.Printf("%s [y/N]: ", question)
		answer, err := a.in.next(ctx)
		if err != nil {
			return false, err
		}
		switch strings.ToLower(strings.TrimSpace(answer)) {
		case "y", "yes":
			return true, nil
		case "", "n", "no":
			return false, nil
		}
		a.Println("Error: invalid input")
	}
}

// Insist is Confirm for a command that fails, with the text aborted, if the answer is no.
func (a *App) Insist(ctx context.Context, question, aborted string) error {
	yes, err := a.Confirm(ctx, question)
	if err == nil && !yes {
		return Failure(aborted)
	}
	return err
}

// AskSecret prompts for a password without echoing it. Without a terminal it doesn't ask.
func (a *App) AskSecret(ctx context.Context, text string) (answer string, asked bool, err error) {
	f, ok := a.Env.In.(*os.File)
	if !ok {
		return "", false, nil
	}
	before, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	if err != nil {
		return "", false, nil
	}
	silent := *before
	silent.Lflag &^= unix.ECHO
	if err := unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, &silent); err != nil {
		return "", false, fmt.Errorf("ask for a password: %w", err)
	}
	defer func() {
		err = errors.Join(err, unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, before))
		a.Errorf("\n")
	}()
	a.Errorf("%s ", text) // stdout may be the generated configuration
	answer, err = a.in.next(ctx)
	return answer, true, err
}
