package live

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

var (
	takeoverAfter = flag.Int("takeover-after", 5, "regent.takeover_after in the brief disturbances; the default is that of `regent init`")
	briefFor      = flag.Duration("brief", 2500*time.Millisecond, "how long a brief disturbance lasts")
	briefPlays    = flag.Int("plays", 3, "how often each brief disturbance is played")
)

// pauses names the disturbances that are shortened, each with the words of its script that end in its length.
var pauses = map[string]string{
	"agent-stalled": "wait 15s", "blackout-4s": "wait 4s", "blackout-uneven": "wait 6s", "etcd-defragmented": "taking 6s",
	"etcd-stalled": "wait 7s", "host-paused": "wait 7s", "primary-unplugged": "wait 8s", "standby-unplugged": "wait 12s",
	"swapping": "up to 3s",
}

// briefCluster is a kind of cluster that `regent init` makes in one site.
type briefCluster struct {
	store   sandbox.StoreKind
	members int
}

func TestBriefDisturbancesOfThreeMembers(t *testing.T) {
	rideOut(t, briefCluster{sandbox.RaftStore, 3}, true)
}
func TestBriefDisturbancesWithAWitness(t *testing.T) {
	rideOut(t, briefCluster{sandbox.RaftStore, 2}, false)
}
func TestBriefDisturbancesOnEtcd(t *testing.T) {
	rideOut(t, briefCluster{sandbox.Etcd3Store, 3}, false)
}

func TestABriefDisturbanceCanStopThePrimary(t *testing.T) {
	play := briefPlayer(t, briefCluster{sandbox.RaftStore, 3}, 2)
	if stopped := play(t, "primary-unplugged", 3); stopped == 0 {
		t.Error("nothing has happened, although the cut was longer than takeover_after")
	}
}

// rideOut plays the pauses again and again. With all, it also plays each other disturbance once, at its full length.
func rideOut(t *testing.T, c briefCluster, all bool) {
	t.Helper()
	play := briefPlayer(t, c, *takeoverAfter)
	for _, s := range disturbances(t) {
		plays := *briefPlays
		if pauses[s.Name] == "" {
			plays = 1
		}
		if !s.appliesTo(c.store) || s.BreaksALink() || s.NeedsVolumes() || s.Name == "blackout-8s" || pauses[s.Name] == "" && !all {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			if stopped := play(t, s.Name, plays); stopped > 0 {
				t.Errorf("the primary was stopped or replaced in %d of %d plays", stopped, plays)
			}
		})
	}
}

// briefPlayer returns a function that plays a disturbance on one cluster, and counts the plays in which more changed than the
// synchronous standbys. A play that breaks a guarantee fails the test.
func briefPlayer(t *testing.T, c briefCluster, after int) func(t *testing.T, name string, plays int) (stopped int) {
	t.Helper()
	testset.OnlyAll(t)
	o := testOptions(t)
	o.TTL, o.LoopWait, o.RetryTimeout = 20*time.Second, 5*time.Second, 5*time.Second
	o.KeepSettings, o.Once, o.untimed = true, true, true
	ctx, session := t.Context(), NewSession(o) // a cluster outlives its subtest
	t.Cleanup(func() {
		if err := session.Close(false); err != nil {
			t.Error(err)
		}
	})
	return func(t *testing.T, name string, plays int) (stopped int) {
		for range plays {
			s := c.script(t, name, after)
			lasted := timeFaults(s)
			r := session.Play(ctx, s, c.store, sandbox.Regent)
			t.Logf("%s lasted at most %.2f s: %s; outage %.1f s, %d rows lost", name, lasted().Seconds(),
				cmp.Or(strings.Join(r.Happened, ", "), "nothing"), r.Outage.Seconds(), r.Lost)
			if r.Outcome != Kept {
				tails(t, r)
				t.Errorf("%s: %s", r.Outcome, strings.Join(r.Why, "\n"))
			}
			if slices.ContainsFunc(r.Happened, func(what string) bool { return what != standbysChanged }) {
				stopped++
				if err := testset.Keep(t.Name(), o.Dir); err != nil {
					t.Log(err)
				}
			}
		}
		return stopped
	}
}

// script returns a disturbance with the settings of `regent init`. It begins at a random moment between two heartbeats, and only
// records what happens.
func (c briefCluster) script(t *testing.T, name string, after int) *Script {
	t.Helper()
	file, err := files.ReadFile("disturbances/" + name + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	header := fmt.Sprintf("members %d\nsettings synchronous_mode=quorum regent.takeover_in_failsafe=true regent.takeover_after=%d",
		c.members, after)
	if c.store != sandbox.RaftStore {
		header += " failsafe_mode=true"
	}
	text := regexp.MustCompile(`(?m)^settings .*`).ReplaceAllString(string(file), header)
	if words := pauses[name]; words != "" {
		length := *briefFor
		if name == "blackout-uneven" { // its second part takes a second
			length -= time.Second
		}
		if strings.Count(text, words) != 1 {
			t.Fatalf("%s does not say %q once", name, words)
		}
		text = strings.Replace(text, words, words[:strings.LastIndex(words, " ")+1]+length.String(), 1)
	}
	begin := fmt.Sprintf("hold sessions\nallow %s\ndo wait %s", rightfulFailover, rand.N(events.PulseEvery))
	s, err := Parse(name, strings.NewReplacer("hold sessions", begin, " other", " replica").Replace(text))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// timeFaults returns a function that tells, after the play, the time from the start of the first fault to the end of the last step
// that does something. A busy host makes that longer than the script says.
func timeFaults(s *Script) (lasted func() time.Duration) {
	var from, to time.Time
	for i, step := range s.Steps {
		if step.Kind != Do || step.verb.Form == "hold sessions" || step.verb.Form == "wait SPAN" {
			continue
		}
		timed := *step.verb
		timed.do = func(c call) error {
			from = cmp.Or(from, time.Now())
			defer func() { to = time.Now() }()
			return step.verb.do(c)
		}
		s.Steps[i].verb = &timed
	}
	return func() time.Duration { return to.Sub(from) }
}
