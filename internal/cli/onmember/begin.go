package onmember

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/provision/remote"
)

// headStart is how long a login may take before the next member's begins. A dead host must not delay `regent list` by a timeout.
const headStart = 2 * time.Second

// login is a connection to a member, or why there is none.
type login struct {
	host   plan.Host
	stream remote.Stream
	wire   *wire
	err    error
}

// begin returns the member that has started the command. It goes on to another only while the command can't have begun.
func (c *call) begin(ctx context.Context, members []plan.Host) (login, error) {
	ssh := remote.NewDialer(c.app)
	var failures []error
	c.Terminal, c.ErrorsApart = terminalOf(c.app.Env), !isTerminal(c.app.Env.Err)
	c.Input = c.Input || c.Terminal != nil
	for len(members) > 0 && ctx.Err() == nil {
		l, failed := c.first(ctx, ssh, members)
		for _, f := range failed {
			failures = append(failures, fmt.Errorf("%s %w", f.host.Name, f.err))
		}
		if l.wire == nil {
			break
		}
		var answer frame
		interrupt := context.AfterFunc(ctx, l.stream.Close)
		err := l.wire.out.Encode(c.request)
		for err == nil && answer.Kind == beat {
			answer, err = l.wire.receive()
		}
		if interrupt() && err == nil && answer.Kind == started {
			return l, nil
		}
		l.stream.Close()
		if answer.Kind != refused {
			return l, lost(l.host)
		}
		failures = append(failures, fmt.Errorf("%s %s", l.host.Name, answer.Data))
		members = slices.DeleteFunc(members, func(h plan.Host) bool {
			return h.Name == l.host.Name || answer.Leader != "" && h.Name != answer.Leader ||
				slices.ContainsFunc(failed, func(f login) bool { return f.host.Name == h.Name })
		})
	}
	if ctx.Err() != nil {
		return login{}, session.ErrAborted
	}
	return login{}, fmt.Errorf("no member of %s has run the command:\n%w", c.Cluster, errors.Join(failures...))
}

// first returns the first login that succeeds, and those that have failed until then.
func (c *call) first(ctx context.Context, ssh *remote.Dialer, members []plan.Host) (won login, failed []login) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	results, begun := make(chan login, len(members)), 0
	for next := true; won.wire == nil && len(failed) < len(members); {
		if next && begun < len(members) {
			h := members[begun]
			begun++
			running.Go(func() {
				stream, err := ssh.Open(ctx, cmp.Or(h.SSH, h.Address), c.plan.SSHUser, hostCommand)
				results <- login{host: h, stream: stream, err: err}
			})
		}
		select {
		case <-time.After(headStart):
			next = !ssh.Asking()
		case l := <-results:
			next = true
			if l.err != nil {
				failed = append(failed, l)
			} else {
				l.wire = newWire(l.stream, l.stream)
				won = l
			}
		}
	}
	cancel()
	running.Wait()
	close(results)
	for l := range results {
		if l.err == nil {
			l.stream.Close()
		}
	}
	return won, failed
}

// lost has the exit code of ssh.
func lost(h plan.Host) error {
	return &session.ExitError{Code: 255, Err: fmt.Errorf("the connection to %s has ended, and the command may have had its effect", h.Name)}
}
