package guard

import (
	"os"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/formerprimary"
)

// markWithin is how long a hanging volume can delay the report that the server is down.
const markWithin = 100 * time.Millisecond

// signalFile makes sure that a former primary's standby.signal is written before the next server starts.
type signalFile struct {
	mu  sync.Mutex  // held during the write, which may hang
	dir os.FileInfo // the directory that the server runs in
}

// markFormerPrimary leaves standby.signal after a server that had a deadline (S65). The killer calls it when no process
// is left. It reports the server as down only afterwards, because the agent then starts to change the directory.
func (g *guard) markFormerPrimary() {
	g.mu.Lock()
	armed := g.armed != nil
	g.mu.Unlock()
	if !armed {
		return
	}
	written := make(chan struct{})
	g.signalFile.mu.Lock() // free: no server starts or is adopted during a write
	g.reads.Go(func() {
		dir, err := os.Stat(g.dataDir)
		if err == nil && os.SameFile(dir, g.signalFile.dir) { // otherwise it was replaced or mounted over
			err = formerprimary.Mark(g.dataDir)
		}
		g.signalFile.mu.Unlock()
		close(written)
		if err == nil {
			err = atomicfile.SyncDir(g.dataDir)
		}
		if err != nil {
			g.log.Warn("cannot leave standby.signal; a start without the agent could make a second primary", "err", err)
		}
	})
	select {
	case <-written:
	case <-time.After(markWithin):
	}
}

// beforeServer waits for a write that is under way, and records the directory of the next server. The last one must be down.
func (s *signalFile) beforeServer(dataDir string) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dir, err = os.Stat(dataDir)
	return err
}
