package daemon

import (
	"errors"
	"log/slog"
	"net"
	"testing"

	"github.com/pgregent/regent/dcs"
)

func TestTheAgentWaitsOnlyForTheDNSAtItsStart(t *testing.T) {
	t.Parallel()
	failures := []error{errors.Join(dcs.ErrUnavailable, &net.DNSError{IsNotFound: true}), dcs.ErrBroken, nil}
	_, err := onceDiscovered(t.Context(), slog.New(slog.DiscardHandler), func() (_ dcs.Store, err error) {
		err, failures = failures[0], failures[1:]
		return nil, err
	})
	if !errors.Is(err, dcs.ErrBroken) {
		t.Errorf("it ends with %v", err)
	}
}
