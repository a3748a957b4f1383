package pooler

import (
	"log/slog"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

func TestASidecarRetiresOnlyIfItsPgBouncerIsOutOfUse(t *testing.T) {
	at := config.Address{Host: t.TempDir(), Port: 6432} // nothing listens there, as at a shutdown of the host
	for name, c := range map[string]struct {
		ephemeral, retires bool
		ask                func(*Finish)
	}{
		"it is stopped":               {ask: (*Finish).Stop},
		"an ephemeral one is stopped": {ask: (*Finish).Stop, ephemeral: true, retires: true},
		"it is reloaded":              {ask: func(f *Finish) { f.Replace([]config.Address{at}) }, ephemeral: true},
		"its console is removed":      {ask: func(f *Finish) { f.Replace(nil) }, retires: true},
	} {
		s := newSidecar(Options{Ephemeral: c.ephemeral, Log: slog.New(slog.DiscardHandler)}, at)
		f := NewFinish()
		c.ask(f)
		s.retireIfMeant(t.Context(), f, at)
		if r, _ := s.board.Reported(); r.Retires != c.retires {
			t.Errorf("%s: it retires: %t", name, r.Retires)
		}
	}
}
