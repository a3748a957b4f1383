package servertest

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// unknowns each make one input of a deletion or rewind unknown. keepsDataDespite undoes them.
type unknowns map[string]func(n *node, up *events.Upstream)

func commonUnknowns() unknowns {
	return unknowns{
		"the primary does not answer": func(n *node, up *events.Upstream) { up.Port = pgtest.FreePort(n.t) },
		"the login is refused": func(n *node, _ *events.Upstream) {
			n.with(func(c *pgmgr.Config) { c.Replication = pgmgr.Credentials{Username: "nobody"} })
		},
		"the control file can't be read": func(n *node, _ *events.Upstream) { n.wrapped("pg_controldata", "exit 1") },
		"the WAL can't be read":          func(n *node, _ *events.Upstream) { n.must("lock pg_wal", os.Chmod(n.Config().WALPath(""), 0)) },
		"a marker can't be read": func(n *node, _ *events.Upstream) {
			n.must("damage the marker", os.WriteFile(n.MarkerPath(), []byte("{"), 0o600))
		},
	}
}

// keepsDataDespite requires that the act fails under each unknown, changes nothing, and does not blame the data.
func (n *node) keepsDataDespite(cases unknowns, of *node, act func(events.Upstream) error) {
	n.t.Helper()
	cfg := n.Config()
	before, err := os.ReadFile(cfg.DataPath(pgmgr.LiveControl))
	n.must("read the control file", err)
	for name, spoil := range cases {
		up := of.upstream()
		spoil(n, &up)
		n.ForgetControl()
		err := act(up)
		after, _ := os.ReadFile(cfg.DataPath(pgmgr.LiveControl))
		if err == nil || errors.Is(err, pgmgr.ErrUnusable) || !bytes.Equal(before, after) {
			n.t.Fatalf("%s, and the data was changed or blamed: %v", name, err)
		}
		n.must("undo", errors.Join(n.Reconfigure(cfg), os.Chmod(cfg.WALPath(""), 0o700), n.Unmark()))
	}
}

func (n *node) replacing(cause events.ReplaceCause) func(events.Upstream) error {
	return func(up events.Upstream) error {
		return n.Clone(n.ctx(), up, pgmgr.CloneOptions{Replace: true, Cause: cause})
	}
}

func TestDivergedDataIsKeptWhileAnInputIsUnknown(t *testing.T) {
	t.Parallel()
	a, b := crashedWithExtraWAL(t)
	asItIs := unknowns{"the data does not show the cause": func(*node, *events.Upstream) {}}
	rewinding := func(up events.Upstream) error { return a.Rewind(a.ctx(), up) }
	a.keepsDataDespite(commonUnknowns(), b, rewinding)
	a.keepsDataDespite(commonUnknowns(), b, a.replacing(events.ReplaceDiverged))
	a.keepsDataDespite(asItIs, b, a.replacing(events.ReplaceWALRemoved))
	a.keepsDataDespite(asItIs, b, a.replacing("a cause of another release"))
	a.keepsDataDespite(unknowns{"the verdict is to wait": func(*node, *events.Upstream) {}}, replicaOf(t, "c", b),
		a.replacing(events.ReplaceDiverged))
	a.must("check", a.CheckClone(a.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true, Cause: events.ReplaceDiverged}))

	a.must("rewind", rewinding(b.upstream()))
	a.keepsDataDespite(asItIs, b, a.replacing(events.ReplaceDiverged))
	a.keepsDataDespite(commonUnknowns(), b, a.replacing(events.ReplaceRewound))
	a.must("replace", a.replacing(events.ReplaceRewound)(b.upstream()))
	for _, cause := range []events.ReplaceCause{events.ReplaceDiverged, events.ReplaceRewound, events.ReplaceWALRemoved} {
		a.keepsDataDespite(asItIs, b, a.replacing(cause))
	}
}

func TestOldDataIsKeptWhileAnInputIsUnknown(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, archive := forgetfulPrimary(t)
	b := replicaOf(t, "b", a)
	b.stop()
	needed := a.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	a.removesWAL(archive)
	b.restoresBy("test %f != " + needed + " && cp " + archive + "/%f %p")
	cases := commonUnknowns()
	cases["the archive is down"] = func(n *node, _ *events.Upstream) { n.restoresBy("false") }
	cases["the archive has the WAL by now"] = func(n *node, _ *events.Upstream) { n.restoresBy("cp " + archive + "/%f %p") }
	b.keepsDataDespite(cases, a, b.replacing(events.ReplaceWALRemoved))
	b.must("replace", b.replacing(events.ReplaceWALRemoved)(a.upstream()))
	b.rejoin(a)
}
