package live

import (
	"testing"
	"time"
)

func TestRegentsFigureMustNotBeMuchShorterThanTheWriters(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		writer time.Duration
		told   Told
		wrong  bool
	}{
		{26 * s, Told{Outage: 9 * s}, true}, {26 * s, Told{Outage: 9 * s, AtLeast: true}, false}, {26 * s, Told{Outage: 24 * s}, false},
		{6 * s, Told{}, true}, {s, Told{}, false},
	} {
		if c.told.understates(c.writer) != c.wrong {
			t.Errorf("%+v", c)
		}
	}
}
