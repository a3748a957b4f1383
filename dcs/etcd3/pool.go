package etcd3

import (
	"cmp"
	"crypto/tls"
	"errors"
	"slices"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// pool holds the servers, and knows which to ask first. It is never empty while the store is open.
type pool struct {
	tls    *tls.Config
	caFile string
	// moved holds a token when another server has become the first to be asked.
	moved chan struct{}

	mu   sync.Mutex // guards the rest, and the endpoints' times
	ends []*endpoint
	best *endpoint
	// last is the address of the server that answered last.
	last string
	// preferredAt is when a nearer server was last made the best.
	preferredAt events.Instant
}

// set makes the pool consist of these addresses, in their order. It keeps connections
// to those that stay.
func (p *pool) set(urls []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var next []*endpoint
	var errs []error
	for _, u := range urls {
		if slices.ContainsFunc(next, func(e *endpoint) bool { return e.url == u }) {
			continue
		}
		if i := slices.IndexFunc(p.ends, func(e *endpoint) bool { return e.url == u }); i >= 0 {
			next = append(next, p.ends[i])
			continue
		}
		e, err := newEndpoint(u, p.tls, p.caFile)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		next = append(next, e)
	}
	for _, old := range p.ends {
		if !slices.Contains(next, old) {
			errs = append(errs, old.client.Close())
		}
	}
	p.ends = next
	if !slices.Contains(next, p.best) {
		p.best = nil
	}
	return errors.Join(errs...)
}

// renew gives the place of e to a new endpoint with the same address, and reports whether it did. The caller must close e.
func (p *pool) renew(e *endpoint, now events.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.ends, e)
	if i < 0 {
		return false
	}
	next, err := newEndpoint(e.url, p.tls, p.caFile)
	if err != nil {
		return false // it can't fail for an address that it has accepted before
	}
	next.badAt, next.avoidUntil = now, e.avoidUntil
	p.ends[i] = next
	if p.best == e {
		p.best = nil
	}
	return true
}

// order returns the servers in the order in which to ask them: first the one that answered last, then those with no
// failure since their last answer, then the others, oldest failure first.
func (p *pool) order() []*endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := slices.Clone(p.ends)
	trouble := func(e *endpoint) events.Instant {
		switch {
		case e == p.best:
			return -1
		case e.badAt <= e.goodAt:
			return 0
		default:
			return e.badAt
		}
	}
	slices.SortStableFunc(out, func(a, b *endpoint) int { return cmp.Compare(trouble(a), trouble(b)) })
	return out
}

// answered makes e the first to be asked, unless a nearer server was found while the call was under way. It reports whether
// the answer before came from another server.
func (p *pool) answered(e *endpoint, began, now events.Instant) (another bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	another, p.last = p.last != "" && p.last != e.url, e.url
	e.goodAt = now
	if slices.Contains(p.ends, e) && (p.best == nil || began >= p.preferredAt) {
		p.setBest(e)
	}
	return another
}

func (p *pool) setBest(e *endpoint) {
	if p.best != e {
		p.best = e
		routines.Notify(p.moved)
	}
}

// prefer makes e the first to be asked because it is near, unless it is to be avoided. It must have just answered.
func (p *pool) prefer(e *endpoint, now events.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now >= e.avoidUntil && slices.Contains(p.ends, e) {
		p.setBest(e)
		p.preferredAt, e.goodAt = now, now
	}
}

func (p *pool) avoid(e *endpoint, until events.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.avoidUntil = until
}

func (p *pool) failed(e *endpoint, now events.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.badAt = now
	if p.best == e {
		p.best = nil
	}
}

// steady returns a server that may be sent a request that cannot be repeated: the only server, or one that has answered
// since the given time.
func (p *pool) steady(since events.Instant) *endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case len(p.ends) == 1:
		return p.ends[0]
	case p.best != nil && p.best.goodAt >= since:
		return p.best
	default:
		return nil
	}
}
