package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
)

// twinCheck refuses to start if another agent with the same name is running. Each of the two would mistake the other's
// lease for its own earlier one, and lead with it (S10).
type twinCheck struct {
	name  events.NodeName
	scope string
	mine  string // where this agent's REST API is reached
	store dcs.Store
	peers *http.Client
	log   *slog.Logger
	// fits makes further checks on the first view.
	fits func(events.ClusterView) error
	// reloaded acknowledges a SIGHUP that arrives during the check.
	reloaded func()
	// upgrade receives an upgrade request that arrives during the check.
	upgrade chan<- struct{}
	done    bool // early has checked a current view; written before late is called
}

// The timeouts for the check.
const (
	twinWait  = 3 * time.Second // for the store to answer
	twinRetry = 50 * time.Millisecond
	twinProbe = time.Second
)

// early runs the check before this agent's REST API listens, so any answer at the address in the member key comes from
// another agent. If the store doesn't answer in time, early gives up, so that the API can start, and late runs the
// check instead. asked is a shutdown signal that arrived meanwhile.
func (t *twinCheck) early(ctx context.Context, signals <-chan os.Signal) (asked os.Signal, err error) {
	ctx, cancel := context.WithTimeout(ctx, twinWait)
	defer cancel()
	found := make(chan error, 1)
	go func() { found <- t.readAndCheck(ctx) }()
	for {
		select {
		case err := <-found:
			return nil, err
		case sig := <-signals:
			switch sig {
			case syscall.SIGUSR2:
				routines.Notify(t.upgrade)
				continue
			case syscall.SIGHUP:
				t.reloaded() // the file has just been read
				continue
			}
			cancel()
			<-found
			t.done = false // the check may have been interrupted
			return sig, nil
		}
	}
}

// readAndCheck reads the store as soon as it answers, and runs the check.
func (t *twinCheck) readAndCheck(ctx context.Context) error {
	for {
		v, err := t.store.View(ctx, dcs.Linearizable)
		if err == nil {
			t.done = true
			return t.check(ctx, dcs.Decode(v))
		}
		if !routines.Pause(ctx, twinRetry) {
			return nil
		}
	}
}

// late checks the first view that the state machine would act on. This agent's own API is listening by then, so a
// duplicate that publishes the same address can't be detected.
func (t *twinCheck) late(ctx context.Context, v events.ClusterView) error {
	if t.done {
		return nil
	}
	if m, ok := v.Member(t.name); !ok || m.APIURL == t.mine {
		return t.fits(v)
	}
	return t.check(ctx, v)
}

func (t *twinCheck) check(ctx context.Context, v events.ClusterView) error {
	if err := t.probe(ctx, v); err != nil {
		return err
	}
	return t.fits(v)
}

// probe sends a request to the address in the member key. If nothing answers, the key is from this agent's own earlier
// run. So it is if another member has that address by now, as happens to pods.
func (t *twinCheck) probe(ctx context.Context, v events.ClusterView) error {
	m, ok := v.Member(t.name)
	if !ok || m.APIURL == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, twinProbe)
	defer cancel()
	ctx = restclient.ToMember(restclient.ToCluster(ctx, t.scope, t.store), t.name)
	answer, _ := restclient.GetStatusInHurry(ctx, t.peers, m.APIURL) // an answer that can't be read may be a twin's
	if !answer.Responded {
		return nil
	}
	found := fmt.Sprintf("Can't start; there is already a node named '%s' running", t.name)
	t.log.Log(ctx, logging.LevelCritical, found) // in Patroni's words
	return fmt.Errorf("start the agent: %s (it answers at %s): give this member another name, or stop the other agent", found, m.APIURL)
}
