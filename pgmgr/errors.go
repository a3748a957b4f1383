package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// These are the error classes. Every error of an operation wraps one of them.
var (
	// ErrRefused means that the operation is not possible now, and nothing changed. A retry is useless until the
	// circumstances change.
	ErrRefused = errors.New("refused")
	// ErrUnavailable means that the operation did not take effect, and may be retried.
	ErrUnavailable = errors.New("unavailable")
	// ErrUnknown means that the operation may have taken effect, or still may. Observe before acting again.
	ErrUnknown = errors.New("outcome unknown")
	// ErrBroken means that an operator is needed (wrong cluster, unusable configuration, missing binary).
	ErrBroken = errors.New("broken")
)

// ClassOf maps an operation's error to the class of its outcome. ErrBroken maps to Refused, because the state machine
// cannot repair it either. The error text says what is broken. An error without a class counts as Unknown, which is the
// safe choice.
func ClassOf(err error) events.Class {
	switch {
	case err == nil:
		return events.Done
	case errors.Is(err, ErrRefused), errors.Is(err, ErrBroken), errors.Is(err, keeper.ErrRefused):
		return events.Refused
	case errors.Is(err, ErrUnavailable), errors.Is(err, keeper.ErrUnavailable):
		return events.Unavailable
	default:
		return events.Unknown
	}
}

// Refused wraps err with what was tried, as ErrRefused. Like the other wrappers, it returns nil for nil.
func Refused(op string, err error) error { return classed(ErrRefused, op, err) }

// Unavailable is the same for ErrUnavailable.
func Unavailable(op string, err error) error { return classed(ErrUnavailable, op, err) }

// unknown is the same for ErrUnknown.
func unknown(op string, err error) error { return classed(ErrUnknown, op, err) }

// Broken is the same for ErrBroken.
func Broken(op string, err error) error { return classed(ErrBroken, op, err) }

// OrUnavailable is orClassed for ErrUnavailable.
func OrUnavailable(op string, err error) error { return orClassed(ErrUnavailable, op, err) }

// classed wraps err with what was tried and the class of the failure.
func classed(class error, op string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, class) {
		return fmt.Errorf("%s: %w", op, err)
	}
	return fmt.Errorf("%s: %w: %w", op, class, err)
}

// hasClass reports whether some layer below already named a class.
func hasClass(err error) bool {
	return errors.Is(err, ErrRefused) || errors.Is(err, ErrUnavailable) ||
		errors.Is(err, ErrUnknown) || errors.Is(err, ErrBroken)
}

// orClassed keeps the class that err carries, and gives it class if it has none.
func orClassed(class error, op string, err error) error {
	if err != nil && hasClass(err) {
		return fmt.Errorf("%s: %w", op, err)
	}
	return classed(class, op, err)
}

// fromKeeper translates an error of the keeper's client.
func fromKeeper(op string, err error) error {
	switch {
	case errors.Is(err, keeper.ErrRefused):
		return Refused(op, err)
	case errors.Is(err, keeper.ErrUnavailable):
		return Unavailable(op, err)
	default:
		return unknown(op, err)
	}
}

// These SQLSTATE codes tell why a server that answers rejects a request.
const (
	CodeCannotConnectNow   = "57P03"
	CodeTooManyConnections = "53300"
	CodeInvalidPassword    = "28P01"
	CodeInvalidAuth        = "28000"
	CodeNoSuchDatabase     = "3D000"
	CodeNotAllowed         = "42501"
	CodeDuplicateObject    = "42710"
	codeUndefinedObject    = "42704"
	codeWrongState         = "55000"
	codeObjectInUse        = "55006"
	CodeUndefinedFile      = "58P01"
)

// SQLCode is the SQLSTATE of a server's answer, "" if it isn't one.
func SQLCode(err error) string {
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pe.Code
	}
	return ""
}

// RefusesAgent reports whether the server rejected the agent's connection for a reason that does not mean the server is
// faulty. That includes "too many connections": a full server still serves its clients, and they would fill a new
// primary too.
func RefusesAgent(err error) bool { return WrongLogin(err) || SQLCode(err) == CodeTooManyConnections }

// errCredentials means that the settings or TLS files of a login are unusable.
var errCredentials = errors.New("the credentials can't be used")

// These match the errors of pgconn and crypto/tls for a login that the client gives up. Most have no type.
var (
	tlsMismatch    = regexp.MustCompile(`server refused TLS|tls: |x509: |certificate|revocation list`)
	methodMismatch = regexp.MustCompile(`channel.binding|GSS`)
)

// WrongLogin reports whether a login fails until its settings, or those of the server, are corrected.
func WrongLogin(err error) bool {
	if code := SQLCode(err); code != "" {
		return slices.Contains([]string{CodeInvalidPassword, CodeInvalidAuth, CodeNoSuchDatabase, CodeNotAllowed}, code)
	}
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	if !ok || hangs(err) || isConnLost(err) {
		return errors.Is(err, errCredentials)
	}
	text := failed.Unwrap().Error()
	return methodMismatch.MatchString(text) || needsTLS(err) && tlsMismatch.MatchString(text)
}

// needsTLS reports whether err is of a connection that could not go on without TLS.
func needsTLS(err error) bool {
	failed, ok := errors.AsType[*pgconn.ConnectError](err)
	plain := func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil }
	return ok && failed.Config.TLSConfig != nil && !slices.ContainsFunc(failed.Config.Fallbacks, plain)
}

// hangs reports whether the server gave no answer, or said that it is starting or shutting down.
func hangs(err error) bool {
	if code := SQLCode(err); code != "" {
		return code == CodeCannotConnectNow
	}
	return errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err)
}

// driverWords are the parts of pgconn's errors that tell an operator nothing.
var driverWords = regexp.MustCompile("failed to connect to `.*?`: |failed to write startup message: write failed: ")

// whyNotReady turns a failed local connection or query into the text of events.PostgresState.Why.
func whyNotReady(err error) string {
	var pe *pgconn.PgError
	switch {
	case errors.As(err, &pe) && pe.Code == CodeCannotConnectNow:
		return strings.TrimPrefix(pe.Message, "the database system is ")
	case errors.As(err, &pe) && pe.Code == CodeTooManyConnections:
		return events.WhyOutOfConnections + ": " + pe.Message
	case errors.As(err, &pe) && (pe.Code == CodeInvalidPassword || pe.Code == CodeInvalidAuth || pe.Code == CodeNoSuchDatabase):
		return "the superuser's connection is refused: " + pe.Message
	case SQLCode(err) == "" && WrongLogin(err):
		return "the superuser's connection fails: " + driverWords.ReplaceAllString(err.Error(), "")
	case errors.As(err, &pe):
		return "the monitoring query failed: " + pe.Message + " (" + pe.Code + ")"
	case errors.Is(err, context.DeadlineExceeded), pgconn.Timeout(err):
		return "hung: no answer in time"
	case isConnRefused(err):
		return "not listening"
	default:
		return "no connection: " + err.Error()
	}
}

// isConnRefused recognizes a server that doesn't listen (yet, or any more).
func isConnRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
}

// isConnLost reports whether the connection ended during a statement, with or without a FATAL message from the server.
func isConnLost(err error) bool {
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pe.Severity == "FATAL" || pe.SeverityUnlocalized == "FATAL"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
