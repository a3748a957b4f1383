package rejoin

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestAShutdownCheckpointIsFoundAcrossPages(t *testing.T) {
	c := pgdata.Control{WALBlockSize: 8192, WALSegmentSize: 1 << 20}
	for info, want := range map[byte]bool{0: true, 0x10: false} {
		records := bytes.Repeat([]byte{0xff}, 160)
		binary.NativeEndian.PutUint32(records[40:], 114)
		records[56], records[57] = info, 0
		for page, header := range map[int]int{8192: pgdata.WALShortHeader, 1 << 20: pgdata.WALLongHeader} {
			for cut := 0; cut < len(records); cut += 8 {
				wal := slices.Concat(records[:cut], make([]byte, header), records[cut:])
				if endsInShutdown(wal, events.LSN(page+len(wal)-cut), c) != want {
					t.Errorf("info %#x, with the page %d after %d bytes: want %t", info, page, cut, want)
				}
			}
		}
	}
}

func TestOnlyAServerThatCannotBeReachedIsAbsent(t *testing.T) {
	for name, c := range map[string]struct {
		answer       string
		closes, want bool
	}{
		"a server without TLS":     {answer: "N"},
		"a server with TLS":        {answer: "S"},
		"a frozen server":          {},
		"a proxy without a server": {closes: true, want: true},
	} {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		serving.Go(func() {
			if conn, err := l.Accept(); err == nil {
				defer conn.Close()
				if _, _ = io.WriteString(conn, c.answer); !c.closes {
					_, _ = io.Copy(io.Discard, conn)
				}
			}
		})
		if got := absent(t.Context(), events.Upstream{Host: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port}); got != c.want {
			t.Errorf("%s: absent: %t", name, got)
		}
		l.Close()
		serving.Wait()
	}
	if !absent(t.Context(), events.Upstream{Host: t.TempDir(), Port: 1}) {
		t.Error("a server without a socket is there")
	}
	for cause, want := range map[error]bool{
		syscall.ECONNREFUSED: true, syscall.EHOSTUNREACH: true, os.ErrDeadlineExceeded: true, dial.ErrUnresolved: true,
		syscall.EMFILE: false, syscall.EACCES: false,
	} {
		if unreachable(&net.OpError{Op: "dial", Err: cause}) != want {
			t.Errorf("%v: unreachable: %t", cause, !want)
		}
	}
}
