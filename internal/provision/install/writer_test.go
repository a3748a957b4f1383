package install

import (
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/plan"
)

// withData returns the run of a member that has data, and has had these backups.
func withData(t *testing.T, former plan.Backups) *join {
	h := newHost(t)
	h.put("/data/PG_VERSION", "15")
	j := &join{host: h.tree, before: new(joined)}
	j.before.Facts.DataDir, j.before.Cluster.Backups = h.path("/data"), former
	return j
}

func TestAMemberJoinsAFilledRepositoryOnlyIfItsClusterArchivesThere(t *testing.T) {
	const planned, down = "/srv/backup", "down"
	for name, c := range map[string]struct {
		// own and other are where this member and another one archive.
		own, other, stanza    string
		empty, isNew, refused bool
	}{
		"the first to add backups":     {empty: true},
		"another cluster's":            {refused: true},
		"the other has begun":          {other: planned},
		"the other archives elsewhere": {other: "/srv/other", refused: true},
		"the other is down":            {other: down, refused: true},
		"its own":                      {own: planned, other: down},
		"shared on purpose":            {stanza: "first"},
		"a new member":                 {isNew: true, other: planned},
		"a new member, and another's":  {isNew: true, refused: true},
	} {
		j := withData(t, plan.Backups{To: c.own})
		if c.isNew {
			j.before, j.peers.created = nil, true
		}
		j.Cluster, j.repository.filled = plan.New("shop", "id"), !c.empty
		theirs := j.Bundle
		j.Cluster.Backups, theirs.Cluster.Backups = plan.Backups{To: planned, Stanza: c.stanza}, plan.Backups{To: c.other}
		other := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(health.Report{Member: "pg2", Plan: &health.Plan{Parts: partsOf(theirs, false)}})
		}))
		defer other.Close()
		if c.other == down {
			other.Close()
		}
		j.Cluster.Hosts, j.Cluster.Ports.REST = []plan.Host{{Name: "pg2", Address: "127.0.0.1"}}, other.Listener.Addr().(*net.TCPAddr).Port
		j.Files = map[string][]byte{plan.CAFile: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw})}
		if err := j.checkUse(t.Context()); (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "already has backups") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestANewEndpointMustHaveTheBackups(t *testing.T) {
	for _, c := range []struct {
		to, endpoint    string
		filled, refused bool
	}{
		{to: "s3://b/db", endpoint: "second", refused: true},
		{to: "s3://b/db", endpoint: "second", filled: true},
		{to: "s3://b/db", endpoint: "first"},     // the repository is not read
		{to: "s3://b/other", endpoint: "second"}, // a move
	} {
		j := withData(t, plan.Backups{To: "s3://b/db", Endpoint: "first"})
		j.Cluster.Backups, j.repository.filled = plan.Backups{To: c.to, Endpoint: c.endpoint}, c.filled
		if err := j.checkRepository(); (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "at the new endpoint") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
