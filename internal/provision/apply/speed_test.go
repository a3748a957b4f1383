package apply_test

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/provision/apply"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
)

// slowConn takes as long as a host: 0.3 s for its checks or a change, and 50 ms for any other request.
type slowConn struct{ apply.Conn }

const hostTakes = 300 * time.Millisecond

func (c slowConn) Call(ctx context.Context, request, reply any, out, errs io.Writer) error {
	takes := 50 * time.Millisecond
	if verb := request.(onhost.Request).Verb; verb == onhost.Examine || verb == onhost.Join {
		takes = hostTakes
	}
	<-time.After(takes)
	return c.Conn.Call(ctx, request, reply, out, errs)
}

// BenchmarkAHundredHosts has three members and 100 hosts of applications, all simulated. A login takes 0.3 s.
func BenchmarkAHundredHosts(b *testing.B) {
	w := newWorld(b, filepath.Join(b.TempDir(), "shop"))
	w.init(func(r *plan.Request) {
		r.Options = func(c *plan.Cluster) {
			for i := range 99 {
				c.AppHosts = append(c.AppHosts, fmt.Sprint("10.0.1.", i+1))
			}
		}
	})
	w.created()
	w.dialer = func(ctx context.Context, destination, user string) (apply.Conn, error) {
		<-time.After(hostTakes)
		conn, err := w.dial(ctx, destination, user)
		return slowConn{conn}, err
	}
	b.Run("check", func(b *testing.B) {
		for b.Loop() {
			w.expect(check, 0)
		}
	})
	b.Run("a password on all hosts", func(b *testing.B) {
		for b.Loop() {
			w.edit("secrets.yml", `(?m)^application: `, "${0}x")
			w.expect(plain, 0)
		}
	})
}
