package install

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

// member is a host that a7e6c35 has joined.
type member struct {
	host
	plan.Bundle
}

func newMember(t *testing.T) *member {
	m := &member{host: newHost(t)}
	text, err := os.ReadFile("testdata/joined-a7e6c35")
	m.expect(err)
	m.put(recordFile, string(text))
	m.Bundle, err = readBundle("../testdata/a7e6c35/pg1.tar")
	m.expect(err)
	r, err := readRecord(m.tree)
	m.expect(err)
	r.Host.Facts.FormerDefaults = true
	files, err := plan.Render(m.Bundle, r.Host.Facts, "/")
	m.expect(err)
	for _, f := range files {
		_, text := plan.WithFormerComments(f.Text)
		m.put(f.Path, string(text))
		if checksum(text) != r.Files[f.Path][0] {
			t.Fatalf("%s is not as a7e6c35 wrote it, so a merge can't tell who has changed a password:\n%s", f.Path, text)
		}
	}
	return m
}

func (m *member) read(path string) string {
	text, err := os.ReadFile(m.path(path))
	m.expect(err)
	return string(text)
}

func (m *member) edit(path, old, with string) {
	m.Helper()
	m.has(path, old)
	m.put(path, strings.Replace(m.read(path), old, with, 1))
}

func (m *member) has(path string, texts ...string) {
	m.Helper()
	for _, text := range texts {
		if !strings.Contains(m.read(path), text) {
			m.Fatalf("%q is not in\n%s", text, m.read(path))
		}
	}
}

// rejoin installs the files, and returns the lines that it advises for cluster.yml.
func (m *member) rejoin() (advice string, err error) {
	r, err := readRecord(m.tree)
	m.expect(err)
	j := &join{Bundle: m.Bundle, host: m.tree, record: r, before: r.Host, facts: r.Host.Facts}
	if err := j.plan(); err != nil {
		return "", err
	}
	r.Host.Cluster = m.Cluster
	m.expect(r.apply(m.tree, j.steps))
	for _, s := range j.steps {
		_, lines, _ := strings.Cut(howToMove(s.Path, s.edits), "\n\n")
		advice += lines
	}
	return advice, j.asPlanned()
}

func TestEditsHoldBesideThePlanAndCanBeMoved(t *testing.T) {
	m, stanza := newMember(t), plan.PgBackRestFile("shop")
	m.edit(plan.MemberFile, "shared_buffers: 6025MB", "shared_buffers: 1GB # mine\n    log_file_mode: '0640'")
	m.edit(plan.MemberFile, "  pg_ident:", "    - hostssl a b all reject\n  pg_ident:")
	m.edit(stanza, "full=7", "full=30")
	m.Secrets.Replication, m.Cluster.Clients = "second", []string{"10.9.0.0/16"}
	m.Cluster.Add("pgbackrest.compress-type", "zst")
	advice, err := m.rejoin()
	m.expect(err)
	m.has(plan.MemberFile, "1GB # mine", "'0640'", `password: "second"`,
		"samehost scram-sha-256\n    - \"hostssl all all 10.9.0.0/16 scram-sha-256\"\n    - hostssl a b all reject\n  pg_ident")
	m.has(stanza, "full=30\n", "compress-type=zst\n")

	m.expect(plan.Decode([]byte(advice), &m.Cluster.Settings))
	if advice, err := m.rejoin(); advice != "" || err != nil {
		t.Errorf("after the move: %s, %v", advice, err)
	}
	m.has(plan.MemberFile, "1GB # mine")
	m.has(stanza, "from cluster.yml", "full=30\n")
}

func TestAMemberKeepsTheDefaultsOfItsFirstJoin(t *testing.T) {
	for name, change := range map[string]func(*member){
		"nothing":              func(*member) {},
		"an edit":              func(m *member) { m.edit(plan.MemberFile, "6025MB", "1GB") },
		"a password":           func(m *member) { m.Secrets.REST += "x" },
		"both":                 func(m *member) { m.edit(plan.MemberFile, "6025MB", "1GB"); m.Secrets.REST += "x" },
		"the file, moved away": func(m *member) { m.expect(os.Remove(m.path(plan.MemberFile))) },
	} {
		for _, switchedBy0eb5a2f := range []bool{false, true} {
			m := newMember(t)
			if switchedBy0eb5a2f {
				r, _ := readRecord(m.tree)
				m.expect(m.join(plan.MemberFile + "=" + string(rendered(m.Bundle, r.Host.Facts, plan.MemberFile))))
			}
			change(m)
			limits := func(planned *bool) bool {
				m.Cluster.LimitMemberSlots = planned
				_, err := m.rejoin()
				m.expect(err)
				c, err := config.Parse(plan.MemberFile, []byte(m.read(plan.MemberFile)))
				m.expect(err)
				return c.Regent.LimitMemberSlots
			}
			got := []bool{limits(nil), limits(nil), limits(new(true)), limits(new(false))}
			if want := []bool{switchedBy0eb5a2f, switchedBy0eb5a2f, true, false}; !slices.Equal(got, want) {
				t.Errorf("after a change of %s: %v, want %v", name, got, want)
			}
		}
	}
}

func TestARouterKeepsTheDefaultsOfItsFirstJoin(t *testing.T) {
	file := plan.RouterFile("shop")
	for sample, on := range map[string]bool{"a7e6c35": false, "0eb5a2f": true, "a host that is added": true} {
		h := newHost(t)
		record, _ := os.ReadFile("testdata/joined-" + sample) // a new host has none
		if record != nil {
			h.put(recordFile, string(record))
		}
		b, err := readBundle("../testdata/" + map[bool]string{false: "a7e6c35", true: "0eb5a2f/shop"}[sample == "0eb5a2f"] + "/clients.tar")
		h.expect(err)
		for _, planned := range []*bool{nil, nil, new(!on)} {
			r, err := readRecord(h.tree)
			h.expect(err)
			b.Cluster.OneStandby = planned
			j := &join{Bundle: b, host: h.tree, record: r, before: r.of(b), facts: plan.Facts{Router: plan.DefaultRouter}}
			h.expect(j.plan())
			r.set(&joined{For: b.For, Cluster: b.Cluster, Facts: j.facts})
			h.expect(r.apply(h.tree, j.steps))
			text, err := os.ReadFile(h.path(file))
			h.expect(err)
			has := func(key string) bool { return strings.Contains(string(text), key+": true") }
			if has("both_loopbacks") != on || has("one_standby") != (on == (planned == nil)) {
				t.Errorf("%s, with a plan that sets one_standby: %v\n%s", sample, planned != nil, text)
			}
		}
	}
}

func TestAPasswordThatAnEarlierReleaseLeftBesideTheFileArrives(t *testing.T) {
	m := newMember(t)
	m.edit(plan.MemberFile, "6025MB", "1GB")
	m.Secrets.Superuser, m.Cluster.Clients = "second", []string{"10.0.0.0/24", "10.9.0.0/16"}
	r, _ := readRecord(m.tree)
	r.Host.Facts.FormerDefaults = true
	files, _ := plan.Render(m.Bundle, r.Host.Facts, "/")
	steps, err := r.compare(m.tree, files)
	r.Host.Cluster = m.Cluster
	m.expect(errors.Join(err, r.apply(m.tree, steps)))
	m.has(plan.MemberFile+newSuffix, `"second"`)
	_, err = m.rejoin()
	m.expect(err, plan.MemberFile+newSuffix+"=")
	m.has(plan.MemberFile, "1GB", `"second"`, "10.9.0.0/16")
}

func TestAHostThatIsNotAsPlannedFailsEachTime(t *testing.T) {
	for cause, change := range map[string]func(*member){
		"superuser.password": func(m *member) { m.edit(plan.MemberFile, m.Secrets.Superuser, "mine"); m.Secrets.REST = "second" },
		"NOT applied":        func(m *member) { m.edit(plan.MemberFile, "6025MB", "&mine 1GB"); m.Secrets.REST = "second" },
		"cut this host off":  func(m *member) { m.edit(plan.MemberFile, "6025MB", "mine"); m.Secrets.Raft = "second" },
		"ports cannot":       func(m *member) { m.edit(plan.MemberFile, "6025MB", "mine"); m.Cluster.Ports.REST++ },
		"leave a gap":        func(m *member) { m.edit(plan.MemberFile, "6025MB", "mine"); m.Cluster.Backups.To = "" },
	} {
		m := newMember(t)
		change(m)
		for range 2 {
			if _, err := m.rejoin(); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("want %q: %v", cause, err)
			}
		}
		m.has(plan.MemberFile, "mine")
	}
}

func TestANewHostDeletesNoBackupByDefault(t *testing.T) {
	j := &join{repository: repository{full: 11}}
	refusal := j.checkRetention()
	j.Cluster.Add("pgbackrest.repo1-retention-full", "7")
	if err := j.checkRetention(); refusal == nil || err != nil {
		t.Errorf("by default: %v; as asked for: %v", refusal, err)
	}
}

func TestAWorkingURIStays(t *testing.T) {
	m := newMember(t)
	m.put(plan.ClientDir("shop")+"/uri", "works")
	j := &join{Bundle: m.Bundle, host: m.tree, before: &joined{Cluster: m.Cluster}}
	j.For, j.Cluster.Creation.User = plan.Clients, "blog"
	if err := j.checkLogin(); err == nil || !strings.Contains(err.Error(), "--user shop") {
		t.Error(err)
	}
}

func TestOnlyAResizedHostGetsNewSizes(t *testing.T) {
	for now, want := range map[int]int{7990: 8000, 16000: 16000, 4000: 4000} {
		if got := resized(plan.Facts{MemoryMB: 8000}, now, 2).MemoryMB; got != want {
			t.Errorf("%d MB count as %d", now, got)
		}
	}
}
