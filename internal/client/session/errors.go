package session

import (
	"errors"
	"fmt"
)

// The exit codes.
const (
	CodeOK    = 0
	CodeError = 1
	CodeUsage = 2
)

// ExitError ends the process with a specific exit code. Err is nil if the error has already been printed, or there is
// nothing to print.
type ExitError struct {
	Code int
	Err  error
}

// Error is the text of what ended the program.
func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

// Unwrap returns Err.
func (e *ExitError) Unwrap() error { return e.Err }

// Failure is an error in Patroni's words, which begin with a capital letter and may have
// several lines.
type Failure string

func (f Failure) Error() string { return string(f) }

// Fail formats a failure.
func Fail(format string, args ...any) error { return Failure(fmt.Sprintf(format, args...)) }

// ErrAborted means that the operator interrupted a prompt, or ended the input.
var ErrAborted = errors.New("aborted")
