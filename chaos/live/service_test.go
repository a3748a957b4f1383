package live

import (
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

func TestTheServiceHasMovedWhenItNamesOnlyANewWritableMember(t *testing.T) {
	acks := []workload.Ack{{Node: "n3", Sent: 1, Acked: 2}, {Node: "n1", Sent: 11, Acked: 12}, {Node: "n2", Sent: 29, Acked: 30}}
	for name, c := range map[string]struct {
		nodes    []string
		at, want time.Duration
	}{
		"named before the promotion": {[]string{"n2"}, 20, 20},
		"named after the promotion":  {[]string{"n2"}, 50, 40},
		"the old primary":            {[]string{"n1"}, 5, 0},
		"a primary of the past":      {[]string{"n3"}, 20, 0},
		"both":                       {[]string{"n2", "n1"}, 20, 0},
		"nobody":                     {nil, 20, 0},
	} {
		timer := serviceTimer{began: 10}
		timer.see(c.nodes, c.at, nil)
		timer.see(c.nodes, 99, nil) // a renewal of the lock
		if err := timer.stop("n1", acks); timer.took != c.want || (err == nil) != (c.want > 0) {
			t.Errorf("%s: took %d (%v), want %d", name, timer.took, err, c.want)
		}
	}
}
