package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os/signal"
	"syscall"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/routines"
)

const discoveryPause = 2 * time.Second

// onceDiscovered repeats open while the DNS names none of the store's servers, as early in a host's boot. A request to stop ends
// the wait.
func onceDiscovered(ctx context.Context, log *slog.Logger, open func() (dcs.Store, error)) (dcs.Store, error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	for {
		store, err := open()
		if _, lookup := errors.AsType[*net.DNSError](err); !lookup || !errors.Is(err, dcs.ErrUnavailable) {
			return store, err
		}
		log.Warn("waiting for the DNS to name the servers of the DCS", "err", err)
		if !routines.Pause(ctx, discoveryPause) {
			return nil, err
		}
	}
}
