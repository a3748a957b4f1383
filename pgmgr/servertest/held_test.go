package servertest

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/pgmgr"
)

// After a disaster the survivor with the most WAL must lead, and none of them has a running server to ask.
func TestCopiesAreComparedWithoutAServer(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.insert(10)
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	b.kill()
	a.insert(100)
	c.awaitStreaming(a)
	has := a.observe().Position
	c.eventually("has all WAL", func() error {
		if at := pgmgr.FlushedLSN(c.observe()); at < has {
			return fmt.Errorf("is at %s of %s", at, has)
		}
		return nil
	})
	if h := c.held(); !h.Runs || h.End < has {
		t.Errorf("a running replica at %s holds %+v", has, h)
	}
	c.kill()
	less, more := b.held(), c.held()
	if less.End >= has || more.End < has || more.Sure > more.End || more.Runs || more.Timeline != 1 {
		t.Errorf("at %s one replica holds %+v, the other, which has everything, %+v", has, less, more)
	}
	b.startReplica(a)
	b.awaitStreaming(a)
	a.kill()
	b.promote()
	b.kill()
	if h := b.held(); h.Timeline != 2 || h.End < has {
		t.Errorf("after a promotion at %s it holds %+v", has, h)
	}
	if _, err := pgmgr.ReadHeld(t.Context(), b.Config(), filepath.Join(b.Config().DataDir, "base")); err == nil {
		t.Error("a directory that is no data directory has a position")
	}
}

func (n *node) held() pgmgr.Held {
	n.t.Helper()
	h, err := pgmgr.ReadHeld(n.ctx(), n.Config(), n.Config().DataDir)
	n.must("read what is held", err)
	return h
}
