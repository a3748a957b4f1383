package cli

import (
	"errors"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

// withAdviceForPlan rewrites an error that advises editing a file which `regent join` has written. It keeps the exit code.
func withAdviceForPlan(a *session.App, err error) error {
	if err == nil || errors.As(err, new(*cmdline.UsageError)) || health.AdviceForPlan("", err.Error()) == err.Error() {
		return err
	}
	c, errLoad := a.Load()
	if errLoad != nil {
		return err
	}
	fitted := &session.ExitError{Code: session.CodeError, Err: errors.New(config.FitAdvice(c, err.Error()))}
	if exit, is := errors.AsType[*session.ExitError](err); is {
		fitted.Code = exit.Code
	}
	return fitted
}
