package servertest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

// sentDuring counts the bytes that the server sends to those who connect to the given address.
func (n *node) sentDuring(work func(events.Upstream)) int64 {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	n.must("listen", err)
	var sent atomic.Int64
	var relays sync.WaitGroup
	relays.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			server, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: n.Config().Port})
			if err != nil {
				n.t.Error(err, client.Close())
				return
			}
			relays.Go(func() { _, _ = io.Copy(server, client); _ = server.Close() })
			relays.Go(func() { size, _ := io.Copy(client, server); sent.Add(size); _ = client.Close() })
		}
	})
	up := n.upstream()
	up.Port = l.Addr().(*net.TCPAddr).Port
	work(up)
	n.must("stop listening", l.Close())
	relays.Wait()
	return sent.Load()
}

func TestARewindFetchesTheDataOnce(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := savingRows(t)
	fork(a, b)
	a.insert(100)
	a.stop()
	b.sql("CREATE TABLE wide AS SELECT rpad('', 1000) FROM generate_series(1, 100000); CHECKPOINT")
	plain := b.sentDuring(func(up events.Upstream) {
		a.shell(fmt.Sprintf("cp -a %[1]s %[1]s.twin && %s -N -D %[1]s.twin --source-server='host=%[3]s port=%d user=postgres'",
			a.Config().DataDir, a.Config().Tool("pg_rewind"), up.Host, up.Port))
	})
	own := b.sentDuring(func(up events.Upstream) { a.must("rewind", a.Rewind(a.ctx(), up)) })
	t.Logf("%d bytes, and %d for pg_rewind alone", own, plain)
	if own > plain*11/10 {
		t.Error("the source has sent too much")
	}
	a.rejoin(b)
}

// pg_rewind itself meets these only after it has begun to change the data.
func TestASourceThatCannotDeliverItsFilesCostsNoData(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	b.sql(`CREATE ROLE rewinder LOGIN; GRANT EXECUTE ON FUNCTION pg_ls_dir(text, bool, bool), pg_stat_file(text, bool),
		pg_read_binary_file(text) TO rewinder`)
	a.with(func(c *pgmgr.Config) { c.Rewind.Username = "rewinder" })
	a.wantObstacle("one missing grant", b)
	b.sql("GRANT EXECUTE ON FUNCTION pg_read_binary_file(text, int8, int8, bool) TO rewinder")
	if b.Config().DataVersion() < 14 {
		b.sql("REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC")
		a.wantObstacle("no temporary tables", b)
		b.sql("GRANT TEMPORARY ON DATABASE postgres TO PUBLIC")
	}
	unreadable := b.Config().DataPath("base/notes")
	b.must("leave a file", os.WriteFile(unreadable, []byte("x"), 0))
	a.wantObstacle("an unreadable file", b)
	if b.Config().DataVersion() >= 15 {
		b.must("empty it", errors.Join(os.Remove(unreadable), os.WriteFile(unreadable, nil, 0)))
		a.wantObstacle("an empty one", b)
	}
	b.must("move it where pg_rewind copies nothing", os.Rename(unreadable, b.Config().DataPath("pg_stat_tmp/notes")))
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	a.rejoin(b)
}
