package activity

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// Summary is one screen of `regent top`, and its JSON. Each list begins with the worst.
type Summary struct {
	Member events.NodeName `json:"member"`
	Time   time.Time       `json:"time"`
	Queues []Queue         `json:"blocking"`
	Oldest []*Session      `json:"oldest_transactions"`
	// Waits are of the active sessions. One without a wait event counts as CPU.
	Waits       []Wait             `json:"waits"`
	Connections health.Connections `json:"connections"`
	Clients     []health.Clients   `json:"clients"`
	// Costly are the statements that were found running in the samples of the last Window.
	Costly []Cost         `json:"costly_statements"`
	Window health.Seconds `json:"window_seconds"`
	// Causes is never empty.
	Causes []Cause `json:"causes"`
}

// Wait is a wait event, and how many sessions have it.
type Wait struct {
	Event    string `json:"event"`
	Sessions int    `json:"sessions"`
}

// Cost is the time of the statements that differ only in their values.
type Cost struct {
	Statement string `json:"statement"`
	Database  string `json:"database"`
	// Sessions is how many ran it, on average. Wait is what most of them waited for.
	Sessions float64 `json:"sessions"`
	Wait     string  `json:"wait"`
}

const (
	// window is how far back the costs go, and longestList bounds all lists but the queues.
	window      = 10 * time.Second
	longestList = 20
)

// Top gathers samples of one server. Sampling needs no extension, and also finds a statement that never ends.
type Top struct {
	watch  Watch
	latest Sample
	queues []Queue
	recent []running
}

// running is the active sessions of one sample.
type running struct {
	at       time.Time
	sessions []Cost
}

// values matches the literals of a statement, and lists of them.
var values = regexp.MustCompile(`(?:'[^']*(?:'|$)|-?\b\d+(?:\.\d+)?\b)(?:\s*,?\s*(?:'[^']*'|-?\b\d+(?:\.\d+)?\b))*`)

// Shape returns the statement without its values.
func (s *Session) Shape() string {
	return strings.ReplaceAll(values.ReplaceAllLiteralString(s.Statement, "?"), "$?", "?")
}

// works leaves out walsenders, which are always active.
func (s *Session) works() bool { return s.State == "active" && s.Kind != "walsender" && !s.isAgent() }

// Add takes the next sample.
func (t *Top) Add(s Sample) {
	t.latest, t.queues = s, t.watch.see(s)
	now := running{at: s.At}
	for _, one := range s.Sessions {
		if one.works() {
			now.sessions = append(now.sessions, Cost{Statement: one.Shape(), Database: one.Database, Wait: cmp.Or(one.Wait, "CPU")})
		}
	}
	t.recent = append(slices.DeleteFunc(t.recent, func(r running) bool { return s.At.Sub(r.at) > window }), now)
}

// Summary needs a sample.
func (t *Top) Summary(on events.NodeName, ages events.Ages) Summary {
	s := Summary{Member: on, Time: t.latest.At, Queues: append([]Queue{}, t.queues...), Oldest: []*Session{}, Waits: []Wait{}}
	s.Costly, s.Window = t.costs(), health.Seconds(s.Time.Sub(t.recent[0].at).Seconds())
	s.Connections, s.Clients = t.latest.Connections()
	s.Clients = append([]health.Clients{}, first(s.Clients)...)
	waits := map[string]int{}
	for _, one := range t.latest.Sessions {
		if one.Open > 0 && !one.isAgent() && len(s.Oldest) < longestList {
			s.Oldest = append(s.Oldest, one)
		}
		if one.works() {
			waits[cmp.Or(one.Wait, "CPU")]++
		}
	}
	for _, event := range ranked(waits, strings.Clone) {
		s.Waits = append(s.Waits, Wait{event, waits[event]})
	}
	s.Causes = t.causes(s, ages)
	return s
}

func (t *Top) costs() []Cost {
	counts, waits := map[Cost]int{}, map[Cost]map[string]int{}
	for _, r := range t.recent {
		for _, one := range r.sessions {
			c := Cost{Statement: one.Statement, Database: one.Database}
			if counts[c]++; counts[c] == 1 {
				waits[c] = map[string]int{}
			}
			waits[c][one.Wait]++
		}
	}
	all := []Cost{}
	for _, c := range first(ranked(counts, func(c Cost) string { return c.Statement })) {
		c.Sessions, c.Wait = float64(counts[c])/float64(len(t.recent)), ranked(waits[c], strings.Clone)[0]
		all = append(all, c)
	}
	return all
}

func first[T any](list []T) []T { return list[:min(len(list), longestList)] }
