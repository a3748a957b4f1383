package live

import (
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// These are the shortest timings that Patroni accepts. In a comparison, Regent uses them too.
const (
	besideTTL, besideLoopWait, besideRetryTimeout = 20 * time.Second, time.Second, 3 * time.Second
	// besideStore is the store that comparisons use.
	besideStore = sandbox.Etcd3Store
)

// common reports whether Patroni can run the script. Checks that are specific to Regent can be skipped. Actions cannot,
// such as a kill that a line in Regent's log triggers.
func (s *Script) common() bool {
	return s.Fencing == "keeper" &&
		!slices.ContainsFunc(s.Settings, func(set string) bool { return strings.HasPrefix(set, "regent.") }) &&
		!slices.ContainsFunc(s.Steps, func(step Step) bool { return step.Kind == Do && step.verb.Ours })
}

// leftOut reports whether a step is skipped, because it is for another store or Patroni lacks the feature.
func (r *run) leftOut(s Step) bool {
	return len(s.On) > 0 && !slices.Contains(s.On, r.key.store) || r.key.program == sandbox.Patroni && s.verb.Ours
}
