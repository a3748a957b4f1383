package testbed

import (
	"encoding/binary"
	"net"
	"slices"
	"testing"
	"time"
)

// separated returns the hosts a and b in one site, and c in another.
func separated(t *testing.T) (n *Net, a, b, c *Host) {
	t.Helper()
	n = newNet(t, "a", "b", "c")
	if err := n.Separate(Sites{"a": "east", "b": "east", "c": "west"}, Distance()); err != nil {
		t.Fatal(err)
	}
	h := hostsOf(t, n, "a", "b", "c")
	return n, h[0], h[1], h[2]
}

// roundTrips returns the sorted times of some round trips.
func roundTrips(t *testing.T, c net.Conn) (times []time.Duration) {
	t.Helper()
	for range 40 {
		took, err := ask(c, timeout)
		if err != nil {
			t.Fatal(err)
		}
		times = append(times, took)
	}
	slices.Sort(times)
	return times
}

// A busy host lengthens round trips, so the upper limits apply only to the fastest one.
func TestOnlyPacketsBetweenSitesAreDelayed(t *testing.T) {
	n, a, b, c := separated(t)
	near, far := dial(t, a, echo(t, b)), dial(t, a, echo(t, c))
	toCut := dial(t, b, far.RemoteAddr().String())
	if _, err := n.Cut(Flow{From: "b", To: "c"}); err != nil {
		t.Fatal(err)
	}
	unheard(t, "a cut between the sites", toCut)
	if err := n.HealAll(); err != nil { // which must leave the distance
		t.Fatal(err)
	}
	heard(t, "healed", toCut)
	within, between := roundTrips(t, near), roundTrips(t, far)
	fastest, median := between[0], between[len(between)/2]
	t.Logf("within a site: %s at best; between sites: %s at best, %s in the median", within[0], fastest, median)
	if within[0] > 10*time.Millisecond {
		t.Errorf("round trips within a site: %v", within)
	}
	if fastest < 30*time.Millisecond || fastest > 50*time.Millisecond || median < 36*time.Millisecond || median-fastest < time.Millisecond {
		t.Errorf("round trips between sites, which should take 40 ms and vary: %v", between)
	}
}

func TestALinkBetweenSitesLosesSomePacketsAndKeepsTheirOrder(t *testing.T) {
	_, a, _, c := separated(t)
	var in net.PacketConn
	opened := make(chan error)
	c.orders <- func() {
		var err error
		in, err = net.ListenPacket("udp", c.Addr()+":0")
		opened <- err
	}
	if err := <-opened; err != nil {
		t.Fatal(err)
	}
	defer func() { _ = in.Close() }() // read only: nothing to lose
	out, err := a.DialContext(t.Context(), "udp", in.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }() // nothing is buffered
	// So few packets are in flight that no buffer overflows, however busy the host is.
	const packets, inFlight = 6000, 100
	sent, next, lost := 0, 0, 0
	packet := make([]byte, 4)
	for next < packets {
		for ; sent < next+inFlight; sent++ {
			if _, err := out.Write(binary.BigEndian.AppendUint32(nil, uint32(sent))); err != nil {
				t.Fatal(err)
			}
		}
		if err := in.SetDeadline(time.Now().Add(timeout)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := in.ReadFrom(packet); err != nil {
			t.Fatal(err)
		}
		number := int(binary.BigEndian.Uint32(packet))
		if number < next {
			t.Fatalf("packet %d came after packet %d", number, next-1)
		}
		lost, next = lost+number-next, number+1
	}
	t.Logf("%d of %d packets were lost", lost, next)
	if lost < 6 || lost > 66 { // chance exceeds these limits less than once in a million times
		t.Errorf("%d packets were lost, and 0.5 %% are 30", lost)
	}
}
