package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/restclient"
)

// ErrNotNow is wrapped by Options.Upgrade when the member is temporarily busy.
var ErrNotNow = errors.New("not now")

// Installed describes the binary at the path that the agent was started from.
type Installed struct {
	Version string
	// Running is set if the agent already runs that binary, and needs no restart.
	Running bool
	// Settings are what the agent re-executes itself for, if it already runs that binary.
	Settings []string
}

// upgrade answers POST /upgrade. A client can repeat it until it gets 200. The client cannot choose which binary is
// run.
func (s *Server) upgrade(ctx context.Context, r *request) *reply {
	body, _, refusal := r.mapping(true)
	switch {
	case refusal != nil:
		return refusal
	case slices.ContainsFunc(body, func(f field) bool { return f.key != "check" }):
		return inText(http.StatusBadRequest, "the only key is check")
	case s.opt.Upgrade == nil:
		return notImplemented(r)
	}
	found, err := s.opt.Upgrade(ctx, slices.ContainsFunc(body, func(f field) bool { return truthy(f.value) }))
	switch {
	case errors.Is(err, ErrNotNow):
		return inText(http.StatusConflict, err.Error())
	case ctx.Err() != nil:
		return inText(http.StatusConflict, "not now: the agent is ending")
	case err != nil:
		return inText(http.StatusUnprocessableEntity, err.Error())
	case found.Running:
		return inText(http.StatusOK, found.Version)
	case len(found.Settings) > 0:
		return inText(http.StatusAccepted, found.Version+restclient.ReplyToApply+strings.Join(found.Settings, ", "))
	}
	return inText(http.StatusAccepted, found.Version)
}
