package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/routines"
)

const certificateEvery = 5 * time.Second

// mountedCertificate keeps a private copy of a mounted certificate and its key. Both are in one file, so PostgreSQL never reads
// one without the other.
type mountedCertificate struct {
	Dir, Copy string
	Log       *slog.Logger

	// taken is the content of Dir that is in use. It is nil if a running server may have another.
	taken []byte
	// complaint is the last error that was logged.
	complaint string
}

// Prepare makes the copy. Call it before PostgreSQL starts. If that fails, an earlier copy stays.
func (c *mountedCertificate) Prepare() {
	content, changed, err := c.renew()
	c.report(err)
	if err == nil && !changed {
		c.taken = content
	}
}

// Follow renews the copy until ctx ends. After each change it calls reload, until that succeeds.
func (c *mountedCertificate) Follow(ctx context.Context, reload func() error) {
	for routines.Tick(ctx, certificateEvery) {
		content, _, err := c.renew()
		if err == nil && !bytes.Equal(content, c.taken) {
			if err = reload(); err == nil {
				c.taken = content
				c.Log.Info("the mounted certificate was reloaded", "dir", c.Dir)
			}
		}
		c.report(err)
	}
}

// renew returns the content of all files, and whether it has changed the copy.
func (c *mountedCertificate) renew() (content []byte, changed bool, err error) {
	cert, err1 := os.ReadFile(filepath.Join(c.Dir, "tls.crt"))
	key, err2 := os.ReadFile(filepath.Join(c.Dir, "tls.key"))
	if err := errors.Join(err1, err2); err != nil {
		return nil, false, err
	}
	authority, _ := os.ReadFile(filepath.Join(c.Dir, "ca.crt")) // it is optional
	pair := slices.Concat(cert, []byte("\n"), key)
	if content = slices.Concat(pair, authority); !bytes.Equal(content, c.taken) {
		if _, err := tls.X509KeyPair(cert, key); err != nil {
			return nil, false, fmt.Errorf("check tls.crt and tls.key: %w", err)
		}
	}
	changed, err = atomicfile.Update(c.Copy, pair, 0o600)
	return content, changed, err
}

func (c *mountedCertificate) report(err error) {
	if err != nil && err.Error() != c.complaint {
		c.Log.Error("the mounted certificate can't be used; the current one stays", "dir", c.Dir, "err", err)
	}
	c.complaint = fmt.Sprint(err)
}
