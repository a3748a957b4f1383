package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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

// asRefused wraps err with what was tried, as ErrRefused. Like the other wrappers, it returns nil for nil.
func asRefused(op string, err error) error { return classed(ErrRefused, op, err) }

// asUnavailable is the same for ErrUnavailable.
func asUnavailable(op string, err error) error { return classed(ErrUnavailable, op, err) }

// asUnknown is the same for ErrUnknown.
func asUnknown(op string, err error) error { return classed(ErrUnknown, op, err) }

// asBroken is the same for ErrBroken.
func asBroken(op string, err error) error { return classed(ErrBroken, op, err) }

// orUnavailable is orClassed for ErrUnavailable.
func orUnavailable(op string, err error) error { return orClassed(ErrUnavailable, op, err) }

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
	case err == nil:
		return nil
	case errors.Is(err, keeper.ErrRefused):
		return asRefused(op, err)
	case errors.Is(err, keeper.ErrUnavailable):
		return asUnavailable(op, err)
	default:
		return asUnknown(op, err)
	}
}

// These SQLSTATE codes tell why a server that answers rejects a request.
const (
	codeCannotConnectNow   = "57P03"
	codeTooManyConnections = "53300"
	codeInvalidPassword    = "28P01"
	codeInvalidAuth        = "28000"
	codeNoSuchDatabase     = "3D000"
	codeNotAllowed         = "42501"
	codeDuplicateObject    = "42710"
	codeUndefinedObject    = "42704"
	codeWrongState         = "55000"
	codeObjectInUse        = "55006"
	codeUndefinedFile      = "58P01"
)

// sqlCode is the SQLSTATE of a server's answer, "" if it isn't one.
func sqlCode(err error) string {
	var pe *pgconn.PgError
	if errors.As(err, &pe) {
		return pe.Code
	}
	return ""
}

// refusesAgent reports whether the server rejected the agent's connection for a reason that does not mean the server is
// faulty. That includes "too many connections": a full server still serves its clients, and they would fill a new
// primary too.
func refusesAgent(err error) bool {
	return slices.Contains([]string{codeInvalidPassword, codeInvalidAuth, codeNoSuchDatabase, codeNotAllowed, codeTooManyConnections},
		sqlCode(err))
}

// hangs reports whether the server gave no answer, or said that it is starting or shutting down.
func hangs(err error) bool {
	if code := sqlCode(err); code != "" {
		return code == codeCannotConnectNow
	}
	return errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err)
}

// whyNotReady turns a failed local connection or query into the text of events.PostgresState.Why.
func whyNotReady(err error) string {
	var pe *pgconn.PgError
	switch {
	case errors.As(err, &pe) && pe.Code == codeCannotConnectNow:
		return strings.TrimPrefix(pe.Message, "the database system is ")
	case errors.As(err, &pe) && pe.Code == codeTooManyConnections:
		return "out of connections: " + pe.Message
	case errors.As(err, &pe) && (pe.Code == codeInvalidPassword || pe.Code == codeInvalidAuth):
		return "the superuser's connection is refused: " + pe.Message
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
