package dcstest

import (
	"context"
	"fmt"
	"time"

	"github.com/pgregent/regent/dcs"
)

// Env is a backend under test: one store, reached in several ways.
type Env struct {
	// Backend is the column heading in the table.
	Backend string
	// Stores are two or more clients of one store, including every kind that the backend has. They stay open for the whole
	// suite, and the creator of the Env closes them.
	Stores []dcs.Store
	// Homes gives, for each of Stores, the server that it depends on. The client is unusable while that server is down,
	// frozen or cut off. AnyServer means that it finds another. nil means AnyServer for all.
	Homes []int
	// Open makes one more client, which the suite closes.
	Open func() (dcs.Store, error)
	// Elsewhere creates a client of another cluster on the same servers. It is nil if the backend's servers serve only one
	// cluster, and NoElsewhere then says so.
	Elsewhere   func() (dcs.Store, error)
	NoElsewhere string
	// Bounds are what the backend guarantees on this host.
	Bounds
	// ChosenIDs says that Grant takes the caller's id.
	ChosenIDs bool
	// Spared lists the kinds of faults that the random workload leaves out, with the reason why the backend is known to
	// break a guarantee under them. The table shows that.
	Spared map[Kind]string
	// Faults is what can be done to it.
	Faults Faults
}

// AnyServer is the home of a client that has none.
const AnyServer = -1

// Bounds are a backend's time limits. Lower ones test more, but if a busy host breaks them, they only test the host.
type Bounds struct {
	// TTL is the shortest lease that the backend grants reliably.
	TTL time.Duration
	// Late is how much later than its TTL a lease may end in a healthy store.
	Late time.Duration
	// LateAfterFault is like Late, but for when a server was lost in between. It counts from the later of the lease's end
	// and the moment when a majority works again. It must allow for the store's own rules: etcd restarts leases when its
	// leader changes.
	LateAfterFault time.Duration
	// Failover is how long the store may be out of service after one server was lost.
	Failover time.Duration
	// Overrun is how much later than its context's deadline a call may return.
	Overrun time.Duration
	// Transit is how long a message from the quorum may take to reach a client. Local views may be that much older than
	// they say.
	Transit time.Duration
	// Patience is the timeout of every wait for something that must happen. The default is 20 s.
	Patience time.Duration
	// Storm is how long the random workload under faults lasts; 4 s when zero.
	Storm time.Duration
	// Untimed gives a slow store until Patience, in place of Late, LateAfterFault and Failover. A lease that ends early
	// fails all the same.
	Untimed bool
}

// limit returns the time after which a store is too slow.
func (b Bounds) limit(guaranteed time.Duration) time.Duration {
	if b.Untimed {
		return max(guaranteed, b.Patience)
	}
	return guaranteed
}

// Kind is a kind of fault.
type Kind string

// The kinds of faults. The target of the first three is a server, of the next two a
// client (an index of Env.Stores); the last has none.
const (
	// KillServer ends it at once, and starts it again on the same disk when healed.
	KillServer Kind = "kill a server"
	// PauseServer freezes the server, as SIGSTOP does. Connections stay open, incoming data waits, and clocks keep
	// running.
	PauseServer Kind = "pause a server"
	// IsolateServer cuts the server off from the other servers, and from clients whose home it is not.
	IsolateServer Kind = "isolate a server"
	// CutClient breaks the client's connections, and prevents new ones.
	CutClient Kind = "cut a client"
	// LoseReplies delivers the client's requests, and drops the answers.
	LoseReplies Kind = "lose replies"
	// Compact makes the store discard its history, so that no client can catch up by reading it. Healing does nothing.
	Compact Kind = "compact"
)

// Faults is what a harness can do to its backend. Methods are called from one goroutine
// at a time, and one fault of a target is healed before the next begins.
type Faults interface {
	// Servers returns the number of servers. A majority of them must be up and connected.
	Servers() int
	// Leader waits until a server leads, and returns it. A backend without a leader may return any server.
	Leader(ctx context.Context) (int, error)
	// Lacks returns why the harness can't make faults of this kind, or "".
	Lacks(k Kind) string
	// Inflict injects the fault before it returns. heal undoes it, and does not wait for the store to recover.
	Inflict(k Kind, target int) (heal func() error, err error)
}

// withDefaults also refuses an Env that would test nothing.
func (e Env) withDefaults() (Env, error) {
	if len(e.Stores) < 2 || e.Open == nil || e.Faults == nil || e.TTL <= 0 || e.Failover <= 0 ||
		(e.Homes != nil && len(e.Homes) != len(e.Stores)) || (e.Elsewhere == nil) == (e.NoElsewhere == "") {
		return e, fmt.Errorf("conformance of %q: %w: stores, homes, open, elsewhere, bounds or faults are missing",
			e.Backend, dcs.ErrBroken)
	}
	if e.Homes == nil {
		for range e.Stores {
			e.Homes = append(e.Homes, AnyServer)
		}
	}
	if e.Patience == 0 {
		e.Patience = 20 * time.Second
	}
	if e.Storm == 0 {
		e.Storm = 4 * time.Second
	}
	return e, nil
}
