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
	return []Verb{
		{Form: "begin long statements", Needs: withApplication,
			Doc: "Starts a statement of an hour in [each way to connect](../connect.md).",
			do:  func(c call) error { return c.clients.BeginLongStatements(c.ctx, c.names["primary"]) }},
		{Form: "the application writes", Needs: withApplication,
			Doc:   "In each way to connect, an insert sent after this step began was acknowledged.",
			holds: func(c call) error { return c.clients.WroteSince(c.load.Origin.Add(c.stepAt)) }},
		{Form: "the long statements have ended", Needs: withApplication, Doc: "Each of their clients got an error.",
			holds: func(c call) error {
				if left := c.clients.Waiting(); len(left) > 0 {
					return fmt.Errorf("these still wait: %v", left)
				}
				return nil
			}},
		{only: WaitFor, Form: "the proxies have moved on", Needs: withApplication,
			Doc: "The two conditions above hold for the router, HAProxy and PgBouncer.",
			holds: func(c call) (err error) {
				for _, way := range ways.Proxies() {
					if c.clients.Waiting()[way] {
						err = errors.Join(err, fmt.Errorf("the long statement through %s still waits", way))
					}
				}
				return errors.Join(err, c.clients.WroteSince(c.load.Origin.Add(c.stepAt), ways.Proxies()...))
			}},
		{only: Expect, Form: "the router has ended no session", Needs: withApplication,
			Doc: "Its writer had no error, and its long statement still runs.",
			holds: func(c call) error {
				if c.clients.Seen()[ways.Router].Errors > 0 || !c.clients.Waiting()[ways.Router] {
					return errors.New("a client of the router got an error")
				}
				return nil
			}},
	}
}

// connectApplication returns when the application, if there is one, writes in every way.
func (r *run) connectApplication(ctx context.Context) error {
	if r.app == nil {
		return nil
	}
	r.clients = r.app.Connect(ctx)
	return await(ctx, func(context.Context) error { return r.clients.WroteSince(time.Time{}) })
}

// disconnectApplication ends its clients, and returns what they have seen.
func (r *run) disconnectApplication() map[ways.Way]ways.Seen {
	if r.clients == nil {
		return nil
	}
	defer r.clients.Close()
	return r.clients.Seen()
}
