package install

import (
	"crypto/x509"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/plan"
)

func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ownTree(t *testing.T) tree {
	own := &account{}
	own.Uid, own.Gid = uint32(os.Getuid()), uint32(os.Getgid())
	return tree{root: t.TempDir(), postgres: own}
}

// reportAfterJoin notes a member's current bundle on a new host, and reads that as its agent does.
func reportAfterJoin(t *testing.T, dir, name string, before *joined) (health.Report, *joined) {
	j := &join{Bundle: orPanic(plan.ReadBundle(orPanic(os.ReadFile(filepath.Join(dir, name+".tar"))))), host: ownTree(t), before: before}
	if err := j.notePlan(); err != nil {
		t.Fatal(err)
	}
	if err := (&record{}).save(j.host); err != nil {
		t.Fatal(err)
	}
	return health.Report{Member: events.NodeName(name), Plan: orPanic(config.ReadPlan(j.host.path(plan.MemberFile)))},
		&joined{Made: j.Made, Cluster: j.Cluster}
}

// pg1 joins after each change, and pg2 is forgotten.
func TestAForgottenMemberIsNamedIfItHadToJoin(t *testing.T) {
	const workMem = plan.Parameters + ".work_mem"
	options := func(change func(*plan.Cluster)) plan.Request { return plan.Request{Options: change} }
	for name, c := range map[string]struct {
		request plan.Request
		lacks   string
	}{
		"a network":           {options(func(c *plan.Cluster) { c.Clients = append(c.Clients, "10.9.0.0/16") }), "clients"},
		"a name":              {options(func(c *plan.Cluster) { c.Names = []string{"db.example.org"} }), "names"},
		"a parameter":         {options(func(c *plan.Cluster) { c.Add(plan.Parameters+".jit", "off") }), plan.Parameters + ".jit"},
		"a rule":              {options(func(c *plan.Cluster) { c.Add(plan.HBA, "hostssl a b all reject") }), "pg_hba"},
		"backups":             {options(func(c *plan.Cluster) { c.Backups.To = "/srv/backup" }), "backups"},
		"a rotation":          {plan.Request{Rotate: 1}, "authority, passwords"},
		"what pg2 overrides":  {options(func(c *plan.Cluster) { c.Add(workMem, "8MB") }), ""},
		"a setting of pg1":    {options(func(c *plan.Cluster) { c.Hosts[0].Add(workMem, "8MB") }), ""},
		"a renewal":           {plan.Request{Renew: true}, ""},
		"a host with no vote": {plan.Request{Hosts: []plan.Host{{Name: "pg4", Address: "10.0.0.14"}}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir, now := filepath.Join(t.TempDir(), "shop"), time.Now()
			orPanic(plan.Apply(plan.Request{Name: "shop", Dir: dir, Now: now, Options: func(c *plan.Cluster) {
				c.Clients = []string{"10.0.0.0/24"}
				c.Hosts[1].Add(workMem, "1MB")
				c.Hosts[1].Add(plan.HBA, "hostssl c d all reject")
			}, Hosts: []plan.Host{{Name: "pg1", Address: "10.0.0.11"}, {Name: "pg2", Address: "10.0.0.12"}, {Name: "pg3", Address: "10.0.0.13"}}}))
			_, before := reportAfterJoin(t, dir, "pg1", nil)
			forgotten, _ := reportAfterJoin(t, dir, "pg2", nil)
			r := c.request
			r.Name, r.Dir, r.Now = "shop", dir, now.Add(time.Hour)
			if r.Options == nil {
				r.Options = func(*plan.Cluster) {}
			}
			orPanic(plan.Apply(r))
			first, _ := reportAfterJoin(t, dir, "pg1", before)
			expect := func(other health.Report, lacks string) {
				t.Helper()
				found := health.OutdatedPlans("shop", []health.Report{first, other})
				if len(found) != min(len(lacks), 1) || lacks != "" && found[0].Cause != "it lacks the changes of "+lacks {
					t.Errorf("got %+v, want %q", found, lacks)
				}
			}
			expect(forgotten, c.lacks)
			forgotten.Plan.Parts = nil // as a former release has noted it
			if r.Rotate == 0 {         // a rotation shows only in the files
				expect(forgotten, c.lacks)
			}
			current, _ := reportAfterJoin(t, dir, "pg2", nil)
			expect(current, "")
		})
	}
}

func TestOnlyADroppedAuthorityIsNoted(t *testing.T) {
	var roots [2][]byte
	for i := range roots {
		roots[i], _, _ = plan.CreateAuthority("shop", time.Now())
	}
	former, next, both := roots[0], roots[1], slices.Concat(roots[0], roots[1])
	for name, c := range map[string]struct{ found, text, noted []byte }{
		"a new host": {nil, next, nil}, "round 1": {former, both, nil}, "round 3": {both, next, former}, "catching up": {former, next, former},
	} {
		j := &join{host: ownTree(t), steps: []step{{Path: caFile, Text: c.text, verdict: due, found: c.found}}}
		err := j.noteDistrust()
		if noted, _ := os.ReadFile(j.host.path(distrustedFile)); err != nil || !slices.Equal(noted, c.noted) {
			t.Errorf("%s: %v, %s", name, err, noted)
		}
	}
}

func TestALoginIsSparedOnlyForItsAddressOrANewCertificate(t *testing.T) {
	root := &x509.Certificate{}
	root.Subject.SerialNumber = "NEWNEW22"
	j := &join{}
	j.Cluster.Hosts = []plan.Host{{Name: "pg1", Address: "10.0.0.11"}, {Name: "w", Address: "10.0.0.12", Witness: true}}
	j.Cluster.StandbyOf = &plan.Remote{Addresses: []string{"fd00::1"}}
	hosts := j.plannedHosts(t.Context())
	for _, c := range []struct {
		from, cluster, serial string
		spared                bool
	}{
		{"10.0.0.11", "shop", "OLDOLD22", true}, {"::ffff:10.0.0.11", "shop", "OLDOLD22", true}, {"fd00::1", "shop", "OLDOLD22", true},
		{"10.0.0.13", "shop", "OLDOLD22", false}, {"10.0.0.12", "shop", "OLDOLD22", false}, {"10.0.0.13", "shop", "NEWNEW22", true},
		{"10.0.0.13", strings.Repeat("x", 11), "OLDOLD22", false}, {"10.0.0.13", strings.Repeat("x", 30), "OLDOLD22", false},
	} {
		issuer := "/O=Regent/CN=Authority of the cluster " + c.cluster + "/serialNumber=" + c.serial
		l := login{From: netip.MustParseAddr(c.from), Subject: "/CN=pg1", Issuer: issuer[:63]}
		if spared := hosts.have(l) || l.surelyFrom([]*x509.Certificate{root}); spared != c.spared {
			t.Errorf("%+v", c)
		}
	}
}

// The agent advises `regent apply` for a note that it can't read, so that must find something to do.
func TestADamagedNoteIsFoundAndReplaced(t *testing.T) {
	m := newMember(t)
	j := &join{Bundle: m.Bundle, host: m.tree}
	m.expect(j.host.write(plan.File{Path: plan.PlannedFile, Text: []byte("made: [")}))
	if _, damaged := j.readNote(); !damaged {
		t.Error("the damage is not noticed")
	}
	m.expect(j.notePlan())
	if note, damaged := j.readNote(); damaged || len(note.Summary.Parts) == 0 {
		t.Errorf("the note is %+v", note)
	}
}
