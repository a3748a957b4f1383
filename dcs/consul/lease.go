package consul

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	// lockDelay is how long a key cannot be locked after its session has expired. The value is Patroni's. Consul's default
	// of 15 s would only delay a failover.
	lockDelay = time.Millisecond
	// This is the range of ttls that Consul accepts by default.
	shortestTTL = 10 * time.Second
	longestTTL  = 24 * time.Hour
)

// Grant implements dcs.Store. It creates a session with half the ttl, but at least Consul's minimum. The server chooses
// the id. The lease's TTL is the registered one.
func (s *Store) Grant(ctx context.Context, _ events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	if ttl <= 0 {
		return dcs.Lease{}, fmt.Errorf("grant a lease of %v: %w: the ttl must be positive", ttl, dcs.ErrBroken)
	}
	half := min(ttl/2, longestTTL)
	id, registered, err := s.create(ctx, max(half, time.Duration(s.shortest.Load())))
	if least, tooShort := leastTTL(err); tooShort && half < least {
		s.shortest.Store(int64(least))
		id, registered, err = s.create(ctx, least)
	}
	if err != nil {
		return dcs.Lease{}, classify("grant", writes, err)
	}
	s.granted.Store(int64(registered))
	return dcs.Lease{ID: events.LeaseID(id), TTL: registered}, nil
}

// create registers a session and returns the ttl that it asked for.
func (s *Store) create(ctx context.Context, ttl time.Duration) (string, time.Duration, error) {
	if err := s.alive(ctx, "grant"); err != nil {
		return "", 0, err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	ttl = ttl.Truncate(time.Millisecond)
	entry := &api.SessionEntry{
		Name: s.cfg.Scope + "-" + string(s.cfg.Name), TTL: ttl.String(),
		Behavior: api.SessionBehaviorDelete, LockDelay: lockDelay, NodeChecks: s.cfg.Checks,
	}
	create := s.client.Session().Create
	if len(s.cfg.Checks) == 0 {
		// By default Consul adds its own node check, and a node that restarts its Consul agent would lose its lease.
		create = s.client.Session().CreateNoChecks
	}
	id, _, err := create(entry, s.change(ctx))
	if err == nil && id == "" {
		err = errors.New("the answer holds no session")
	}
	return id, ttl, err
}

var ttlRange = regexp.MustCompile(`must be between \[([^=\]]+)=`)

// leastTTL reads from an error which ttl would have been long enough.
func leastTTL(err error) (time.Duration, bool) {
	var answer *answerError
	if !errors.As(err, &answer) || !contains(answer.text, "Invalid Session TTL") {
		return 0, false
	}
	if m := ttlRange.FindStringSubmatch(answer.text); m != nil {
		if d, err := time.ParseDuration(m[1]); err == nil {
			return d, true
		}
	}
	return shortestTTL, true
}

// Renew implements dcs.Store in three steps, all of which are needed (safety rules S8, S24).
//
// First comes the barrier. From it, a Consul agent that was frozen or cut off together with an old Consul leader learns
// who leads now. Second comes the renewal. It therefore reaches the leader whose clock expires sessions, or one that
// was deposed after this call began, whose successor waits twice the ttl from its own start. Last, Renew reads which
// keys the session holds.
func (s *Store) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	for {
		if err := s.barrier(ctx, "renew"); err != nil {
			return dcs.Lease{}, err
		}
		ttl, known, err := s.extend(ctx, id)
		if err != nil {
			return dcs.Lease{}, err
		}
		if known {
			return s.held(ctx, id, ttl)
		}
		// A new Consul leader may not know the session yet. Only a consistent read proves that it is gone.
		alive, err := s.lives(ctx, id)
		if err != nil {
			return dcs.Lease{}, err
		}
		if !alive {
			if _, err := s.read(ctx, "renew"); err != nil { // servers that have lost their data prove nothing about it
				return dcs.Lease{}, unknown(err)
			}
			return dcs.Lease{}, fmt.Errorf("renew %s: %w: there is no such session", id, dcs.ErrRefused)
		}
		routines.Pause(ctx, firstPause)
	}
}

// held returns the lease that was just renewed, with its keys.
func (s *Store) held(ctx context.Context, id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	v, err := s.read(ctx, "renew")
	if err != nil {
		return dcs.Lease{}, unknown(err)
	}
	l := dcs.Lease{ID: id, TTL: ttl}
	for _, kv := range v.KVs {
		if kv.Lease == id {
			l.Keys = append(l.Keys, kv.Key)
		}
	}
	return l, nil
}

// lives reports whether the session exists, by a consistent read. Call it after a barrier.
func (s *Store) lives(ctx context.Context, id events.LeaseID) (bool, error) {
	if !isSession(id) {
		return false, nil // Consul cannot have granted it
	}
	if err := s.alive(ctx, "session"); err != nil {
		return false, err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	entry, _, err := s.client.Session().Info(string(id), s.consistent(ctx))
	if err != nil {
		return false, classify("session", reads, err)
	}
	return entry != nil, nil
}

// extend renews a session and returns its registered ttl; known is false when the server
// says that there is none.
func (s *Store) extend(ctx context.Context, id events.LeaseID) (ttl time.Duration, known bool, err error) {
	if !isSession(id) {
		return 0, false, nil
	}
	if err := s.alive(ctx, "renew"); err != nil {
		return 0, false, err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	entry, _, err := s.client.Session().Renew(string(id), s.change(ctx))
	if err != nil {
		return 0, false, classify("renew", writes, err)
	}
	if entry == nil {
		return 0, false, nil
	}
	if entry.TTL == "" { // a session without a TTL is not Regent's, but it never expires
		return math.MaxInt64 / 4, true, nil
	}
	if ttl, err = time.ParseDuration(entry.TTL); err != nil {
		return 0, false, fmt.Errorf("renew: %w: ttl of the session: %w", dcs.ErrUnknown, err)
	}
	return ttl, true, nil
}

// unknown classifies the failure of a step that follows a change. The outcome of the whole call is then unknown.
func unknown(err error) error {
	if errors.Is(err, dcs.ErrUnknown) || errors.Is(err, dcs.ErrBroken) {
		return err
	}
	if errors.Is(err, dcs.ErrReplaced) {
		return fmt.Errorf("%w: %w: not confirmed: %v", dcs.ErrUnknown, dcs.ErrReplaced, err)
	}
	return fmt.Errorf("%w: a later step failed: %v", dcs.ErrUnknown, err) // %v hides the class of err
}

// Revoke implements dcs.Store. A server that wrongly believes that it leads, and does not know the session, reports
// success. So a barrier and a consistent read confirm that the session is gone.
func (s *Store) Revoke(ctx context.Context, id events.LeaseID) error {
	if !isSession(id) {
		return s.barrier(ctx, "revoke") // Consul cannot have granted it; only check that the store answers
	}
	for again := false; ; again = true {
		if err := s.destroy(ctx, id); err != nil && again {
			return unknown(err) // the former try may still take effect
		} else if err != nil {
			return err
		}
		err := s.barrier(ctx, "revoke")
		alive := false
		if err == nil {
			alive, err = s.lives(ctx, id)
		}
		switch {
		case err != nil:
			return unknown(err)
		case !alive:
			return nil
		}
		routines.Pause(ctx, firstPause)
	}
}

func (s *Store) destroy(ctx context.Context, id events.LeaseID) error {
	if err := s.alive(ctx, "revoke"); err != nil {
		return err
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	_, err := s.client.Session().Destroy(string(id), s.change(ctx))
	return classify("revoke", writes, err)
}
