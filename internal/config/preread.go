package config

import (
	"bytes"
	"encoding/json"
	"slices"
	"sync/atomic"
)

// Preread holds one dynamic configuration that has been parsed ahead of its use. A large one takes tenths of a second,
// and the agent's loop must not spend them, because it renews the lease. The zero value is ready to use, and it is safe
// for concurrent use. A nil Preread holds nothing.
type Preread struct{ last atomic.Pointer[preread] }

type preread struct {
	raw      json.RawMessage
	dynamic  Dynamic
	problems []Problem
	// sound is set if keepFormerValues has nothing to replace.
	sound bool
}

// Read parses a configuration, unless it is the one that p holds.
func (p *Preread) Read(raw json.RawMessage) {
	if p != nil && len(raw) > 0 && p.find(raw) == nil {
		d, problems := ParseDynamic(raw)
		p.last.Store(&preread{raw, d, problems, len(malformed(readShared(raw))) == 0})
	}
}

func (p *Preread) find(raw json.RawMessage) *preread {
	if p != nil {
		if r := p.last.Load(); r != nil && bytes.Equal(r.raw, raw) {
			return r
		}
	}
	return nil
}

// ParseDynamic is the function of that name, without its cost for the configuration that p holds.
func (p *Preread) ParseDynamic(raw json.RawMessage) (Dynamic, []Problem) {
	if r := p.find(raw); r != nil {
		return r.dynamic, slices.Clone(r.problems)
	}
	return ParseDynamic(raw)
}
