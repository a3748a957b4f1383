package install

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

// asClient is a run on an application's host that has joined before, up to the comparison of its files.
func (h host) asClient(catalog plan.Catalog, s plan.Secrets) *join {
	h.Helper()
	j := &join{host: h.tree, Recovered: true}
	j.For, j.Cluster, j.Secrets = plan.Clients, plan.New("shop", "id"), s
	j.Cluster.Pool, j.Secrets.Application = true, "first"
	j.before, j.Cluster.Catalog = &joined{Cluster: j.Cluster}, catalog
	files, err := plan.Render(j.Bundle, j.facts, "/")
	if err == nil {
		j.record, err = readRecord(h.tree)
	}
	if err == nil {
		j.steps, err = j.record.compare(h.tree, files)
	}
	if err != nil {
		h.Fatal(err)
	}
	return j
}

func TestAFormerUsersFilesAreRemoved(t *testing.T) {
	h, dir := newHost(t), plan.DatabasesDir("shop")
	for _, c := range []struct {
		databases   []plan.Database
		stays, goes string
	}{
		{[]plan.Database{{Name: "blog", Readers: []string{"stats"}}}, "/blog/stats/uri", "/shop"},
		{[]plan.Database{{Name: "blog"}}, "/blog/blog/uri", "/blog/stats"},
		{nil, "/../uri", ""},
	} {
		j := h.asClient(plan.Catalog{Databases: c.databases}, plan.Secrets{})
		if err := j.record.apply(h.tree, j.steps); err != nil {
			t.Fatal(err)
		}
		if err := j.removeFormerLogins(); err != nil || !exists(h.path(dir+c.stays)) || exists(h.path(dir+c.goes)) || j.formerLogins() != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestARecoveredPlanDropsNoUserOfThePool(t *testing.T) {
	h, s := newHost(t), plan.Secrets{PoolUsers: map[string]string{`re"ports`: "hush", "b": "x"}}
	j := h.asClient(plan.Catalog{}, s)
	if err := j.record.apply(h.tree, j.steps); err != nil {
		t.Fatal(err)
	}
	delete(s.PoolUsers, `re"ports`)
	if said := fmt.Sprint(h.asClient(plan.Catalog{}, s).barFormerUsers()); !strings.Contains(said, `users re"ports, who`) {
		t.Error(said)
	}
	s.PoolUsers[`re"ports`] = "another"
	if err := h.asClient(plan.Catalog{}, s).barFormerUsers(); err != nil {
		t.Error(err)
	}
}

func TestAUserWhoLeavesThePoolKeepsALineWithAnotherPassword(t *testing.T) {
	h, path := newHost(t), plan.ClientFile("shop", "userlist.txt")
	var texts []string
	for _, users := range []map[string]string{{"kim": "hush"}, nil, nil, {"kim": "back"}} {
		j := h.asClient(plan.Catalog{}, plan.Secrets{PoolUsers: users})
		j.Recovered = false
		err := j.barFormerUsers()
		text := rendered(j.Bundle, j.facts, path)
		if err = errors.Join(err, h.join(path+"="+string(text))); err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(text))
	}
	if !strings.Contains(texts[1], `"kim" "not-in-the-plan-`) || texts[2] != texts[1] || !strings.Contains(texts[3], `"kim" "back"`) {
		t.Error(texts)
	}
}
