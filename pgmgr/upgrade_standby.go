package pgmgr

import (
	"context"
	"errors"
	"io"
	"path/filepath"

	"github.com/pgregent/regent/events"
)

// These checks let a standby find out, before the outage, how it is going to get its new data.

// checkReuse warns if this standby is going to be copied, which takes hours where reusing its files takes seconds.
func (m *Manager) checkReuse(ctx context.Context, f *events.Findings) {
	cfg := m.config()
	if delay, err := m.askIn(ctx, cfg.database(), "SHOW recovery_min_apply_delay"); err == nil && len(delay) == 1 && delay[0] != "0" {
		f.Note("A FULL COPY IS NEEDED for a delayed replica: it won't have replayed everything at the stop, so it can't reuse its files")
	}
	conninfo, err := cfg.written("primary_conninfo")
	up := upstreamOf(conninfo)
	if err != nil || up == nil {
		return // it has no upstream to ask
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.stallTimeout())
	defer cancel()
	who := cfg.rewindCredentials()
	conn, err := cfg.upstreamSession(*up, who, false).connect(ctx)
	if err == nil {
		defer hangUp(conn)
		_, err = io.ReadAll(openRemote(ctx, conn, "PG_VERSION", cfg.stallTimeout()))
	}
	if err != nil {
		f.Note("A FULL COPY IS NEEDED unless the standby can read files of the primary as %s: admit that user in pg_hba.conf, "+
			"or configure postgresql.authentication.rewind (%v)", who.Username, err)
	}
}

// checkOwnCertificates warns if a standby's TLS files are in the data directory. A new copy brings the primary's files,
// and no symbolic links.
func (t *trial) checkOwnCertificates(ctx context.Context, f *events.Findings) error {
	on, err := t.ask(ctx, "ssl")
	if err != nil || on != "on" {
		return err
	}
	cert, err := t.ask(ctx, "ssl_cert_file")
	key, unknown := t.ask(ctx, "ssl_key_file")
	if err := errors.Join(err, unknown); err != nil {
		return err
	}
	for _, path := range []string{cert, key} {
		if !filepath.IsAbs(path) || t.moved(path) != path {
			f.Note("%s is in the data directory, so a standby that is copied gets the primary's, or none if that is a symbolic "+
				"link: if members have their own, keep them outside of the data directory", path)
		}
	}
	return nil
}
