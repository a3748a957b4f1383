package live

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// In these tests one standby is far from all other hosts, the REST APIs have TLS, and the primary dies.

// farAway puts a member at the distance of a round trip, and waits until the agents have measured it.
func farAway(member string, roundTrip time.Duration) string {
	return fmt.Sprintf("slow the link of %s by %s losing 0 percent; wait 11s; ", member, roundTrip/2)
}

// attachTrips is how many round trips a standby may take to stream from a new primary. Its agent logs in to compare the
// timelines, and then its walreceiver logs in and changes the timeline. In quorum mode the first commit waits for that.
const attachTrips = 30

// playFar returns a function that plays steps, on one cluster for as long as they pass.
func playFar(t *testing.T) func(t *testing.T, steps string) Result {
	t.Helper()
	testset.OnlyAll(t)
	o := testOptions(t)
	o.Pace, o.OneWriter = Modes, true
	ctx, session := t.Context(), NewSession(o)
	t.Cleanup(func() {
		if err := session.Close(false); err != nil {
			t.Error(err)
		}
	})
	return func(t *testing.T, steps string) Result {
		t.Helper()
		s, err := Compose("far", "setup tls; "+steps+"; start agent of primary")
		if err != nil {
			t.Fatal(err)
		}
		r := session.Play(ctx, s, sandbox.Etcd3Store, sandbox.Regent)
		r.line(t.Output())
		if r.Outcome != Kept {
			tails(t, r)
			t.Fatal(r.Outcome)
		}
		return r
	}
}

func TestAFarStandbyTakesPartInAFailover(t *testing.T) {
	play := playFar(t)
	for _, roundTrip := range []time.Duration{120 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(fmt.Sprint("its vote is needed/", roundTrip), func(t *testing.T) {
			play(t, "settings synchronous_mode=quorum; "+farAway("other", roundTrip)+"kill node of primary; "+
				"wait for a member beside primary is primary within ttl; "+
				fmt.Sprintf("wait for writes are acknowledged within %s; heal other", 2*time.Second+attachTrips*roundTrip))
		})
		t.Run(fmt.Sprint("only it has the last rows/", roundTrip), func(t *testing.T) {
			play(t, "allow lost rows; "+farAway("other", roundTrip)+"cut what primary sends to replica; write 47 rows at primary; wait 1s; "+
				"kill node of primary; wait for a member beside primary is primary within 2ttl; expect other is primary; "+
				"expect rows written at primary are there; heal primary; heal other")
		})
	}
}

func TestWhatDistanceCostsAFailover(t *testing.T) {
	const dies = "kill node of primary; wait for a member beside primary is primary within ttl; wait for writes are acknowledged within 10s"
	play := playFar(t)
	for _, mode := range []string{"true", "quorum"} {
		t.Run("synchronous_mode="+mode, func(t *testing.T) {
			settings := "settings synchronous_mode=" + mode + "; "
			near := play(t, settings+dies+"; wait 2s").Outage
			const roundTrip = 200 * time.Millisecond
			limit := 2 * time.Second
			if mode == "quorum" {
				limit += attachTrips * roundTrip
			}
			for _, member := range map[string][]string{"true": {"replica", "other"}, "quorum": {"other"}}[mode] {
				far := play(t, settings+farAway(member, roundTrip)+dies+"; wait 2s; heal "+member).Outage
				t.Logf("%s, and %s with %s far away", near, far, member)
				if testset.Timed() && far > near+limit {
					t.Errorf("that is more than %s longer", limit)
				}
			}
		})
	}
}
