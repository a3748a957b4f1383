package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// Inquiry is what an operator's command learns of a world.
type Inquiry struct {
	View events.ClusterView
	// States are those of the members that answer.
	States []State
	// Voters are the voters of the embedded store, if the world has one. The leader knows that it can't reach CutOff.
	Voters, CutOff []events.NodeName
}

// Prediction is what `regent list` says would happen if the leader died.
type Prediction struct {
	Successor    events.NodeName
	Within       time.Duration
	KeepsCommits bool
	Text         string
}

// Predict is set by forecast_test.go.
var Predict func(Inquiry) Prediction

// Each world gets a mode and some faults that last. At a random moment the forecast is taken, and the primary's host
// dies silently. The forecast must be right about whether somebody takes over, who, how soon, and what is lost.
func TestTheForecastIsWhatHappens(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for _, seed := range chosenSeeds(map[bool]int{true: 24, false: 80}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, embedded := forecastWorld(t, seed), seed%3 == 0
			for range w.pick(4) {
				w.lastingFault()
				w.keepMajority(embedded)
				w.run(w.between(0, 4*time.Second), nil)
			}
			w.run(forecastTTL+w.between(2*time.Second, 6*time.Second), nil) // members must have noticed the faults
			if w.primary() != nil {
				seen[w.compareForecast(embedded)]++
			}
		})
	}
	if len(seen) > 1 { // not a single world that is played again
		t.Log(seen)
		if seen["nobody"] == 0 || seen["keeps commits"] == 0 || seen["may lose commits"] == 0 {
			t.Errorf("the worlds lack an outcome: %v", seen)
		}
	}
}

const forecastTTL = 8 * time.Second

func forecastWorld(t *testing.T, seed int) *world {
	w := newWorld(t, uint64(470000+seed), 2+seed%4, args{"ttl": forecastTTL.String(), "start_timeout": "20s"})
	w.calm = true
	lag, takeover := []int64{1000, 1 << 20, 1 << 30}[w.pick(3)], []time.Duration{0, 2 * time.Second}[w.pick(2)]
	failsafe, sites := w.pick(5) == 0, w.pick(4) == 0
	for _, n := range w.nodes {
		n.set.MaximumLagOnFailover, n.set.TakeoverAfter, n.set.Failsafe = lag, takeover, failsafe
		if sites {
			n.set.Site = []events.Site{"east", "west"}[w.pick(2)]
		}
	}
	if !w.run(30*time.Second, w.healthy) {
		w.fail("no healthy cluster within 30 s of the start")
	}
	if w.pick(5) > 1 {
		w.modes, w.strict, w.lastPromoted = modes{count: 1 + w.pick(2), quorum: w.pick(2) == 0}, w.pick(3) == 0, w.primary().pg.branch
		w.synchronous(true)
		if !w.run(20*time.Second, w.inSync) {
			w.fail("the sync key is not as the mode asks")
		}
	}
	return w
}

// lastingFault does something to a standby that nobody undoes, or that the cluster heals by itself.
func (w *world) lastingFault() {
	p, n := w.primary(), w.nodes[w.pick(len(w.nodes))]
	if p == nil || n == p || !n.up || n.frozen {
		return
	}
	kind := w.pick(12)
	w.note("%s gets the lasting fault %d", n.name, kind)
	switch kind {
	case 0:
		n.powerOff()
	case 1:
		n.kill()
	case 2:
		n.freeze(time.Hour)
	case 3:
		w.setOffline(n, true)
	case 4, 5:
		n.set.Tags = tags([]string{`{"nofailover":true}`, `{"failover_priority":5}`}[kind-4])
		n.take(events.ConfigChanged{Settings: n.set})
	case 6, 7: // its stream stands still
		n.pg.slow = w.now.Add(time.Hour)
		p.pg.lsn += events.LSN(kind-6) * 64 << 20
	case 8:
		w.refused[[2]int{n.index, p.index}] = true
	case 9:
		n.pg.die(false, false)
	case 10:
		p.take(events.SwitchoverRequested{ID: "s", From: p.name, To: n.name})
	case 11:
		w.maintenance(w.pick(2) == 0)
	}
}

// keepMajority plays the embedded store, which works while most of the agents do.
func (w *world) keepMajority(embedded bool) {
	working := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.up || n.frozen || n.offline })
	for _, n := range w.nodes {
		if embedded && 2*len(working) <= len(w.nodes) {
			w.setOffline(n, true)
		}
	}
}

func (w *world) inquire(embedded bool) Inquiry {
	s := Inquiry{View: w.primary().s.Store.View}
	for _, n := range w.nodes {
		if embedded {
			s.Voters = append(s.Voters, n.name)
		}
		if n.up && !n.frozen {
			state := n.s
			state.Postgres.State = n.pg.observe()
			s.States = append(s.States, state)
		}
		if n.offline {
			s.CutOff = append(s.CutOff, n.name)
		}
	}
	return s
}

// compareForecast takes the forecast, kills the primary's host, and returns the kind of outcome.
func (w *world) compareForecast(embedded bool) string {
	old, f := w.primary(), Predict(w.inquire(embedded))
	w.note("forecast: %s", f.Text)
	acked, had := written{branch: old.pg.branch, lsn: old.pg.acked}, map[events.NodeName]events.LSN{}
	for _, n := range w.nodes {
		had[n.name], n.pg.slow = n.pg.lsn, 0
	}
	w.isolate(old, true)
	old.powerOff()
	w.keepMajority(embedded)
	const promotion = 1500 * time.Millisecond
	began := w.now
	next := w.successor(old, time.Minute)
	took := w.now.Sub(began)
	switch {
	case next == nil && f.Successor == "":
		return "nobody"
	case next == nil:
		w.fail("nobody takes over, and the forecast was: %s", f.Text)
	case f.Successor == "", took > f.Within+promotion, f.Within > took+forecastTTL, f.KeepsCommits && !next.pg.has(acked):
		w.fail("%s takes over after %s, with all commits: %v. The forecast was: %s", next.name, took, next.pg.has(acked), f.Text)
	case next.name != f.Successor && (had[next.name] <= had[f.Successor] || had[next.name] > had[f.Successor]+succession.LittleWAL):
		// Only WAL in transit may decide otherwise.
		w.fail("%s takes over, and the forecast was: %s", next.name, f.Text)
	}
	return map[bool]string{true: "keeps commits", false: "may lose commits"}[f.KeepsCommits]
}
