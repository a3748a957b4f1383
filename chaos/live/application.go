package live

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
)

// withApplication means that Options.Ways is set, which needs simulated hosts.
const withApplication Need = "an application, which only benchmarks and tests set up"

// applicationVerbs returns the steps about the clients on the application's host.
func applicationVerbs() []Verb {
	both := []Kind{WaitFor, Expect}
	return []Verb{
		{Kinds: []Kind{Do}, Form: "begin long statements", Needs: withApplication,
			Doc: "Starts a statement of an hour in [each way to connect](../connect.md).",
			do: func(ctx context.Context, r *run, _ []string) error {
				return r.clients.BeginLongStatements(ctx, r.names["primary"])
			}},
		{Kinds: both, Form: "the application writes", Needs: withApplication,
			Doc: "In each way to connect, an insert sent after this step began was acknowledged.",
			holds: func(_ context.Context, r *run, _ []string) error {
				return r.clients.WroteSince(r.lab.load.Origin.Add(r.stepAt))
			}},
		{Kinds: both, Form: "the long statements have ended", Needs: withApplication, Doc: "Each of their clients got an error.",
			holds: func(_ context.Context, r *run, _ []string) error {
				if left := r.clients.Waiting(); len(left) > 0 {
					return fmt.Errorf("these still wait: %v", left)
				}
				return nil
			}},
		{Kinds: []Kind{WaitFor}, Form: "the proxies have moved on", Needs: withApplication,
			Doc: "The two conditions above hold for the router, HAProxy and PgBouncer.",
			holds: func(_ context.Context, r *run, _ []string) (err error) {
				for _, way := range ways.Proxies() {
					if r.clients.Waiting()[way] {
						err = errors.Join(err, fmt.Errorf("the long statement through %s still waits", way))
					}
				}
				return errors.Join(err, r.clients.WroteSince(r.lab.load.Origin.Add(r.stepAt), ways.Proxies()...))
			}},
		{Kinds: []Kind{Expect}, Form: "the router has ended no session", Needs: withApplication,
			Doc: "Its writer had no error, and its long statement still runs.",
			holds: func(_ context.Context, r *run, _ []string) error {
				if r.clients.Seen()[ways.Router].Errors > 0 || !r.clients.Waiting()[ways.Router] {
					return errors.New("a client of the router got an error")
				}
				return nil
			}},
	}
}

// connectApplication returns when the application, if there is one, writes in every way.
func (r *run) connectApplication(ctx context.Context) error {
	if r.lab.app == nil {
		return nil
	}
	r.clients = r.lab.app.Connect(ctx)
	return r.await(ctx, func(context.Context) error { return r.clients.WroteSince(time.Time{}) })
}

// disconnectApplication ends its clients, and returns what they have seen.
func (r *run) disconnectApplication() map[ways.Way]ways.Seen {
	if r.clients == nil {
		return nil
	}
	defer r.clients.Close()
	return r.clients.Seen()
}
