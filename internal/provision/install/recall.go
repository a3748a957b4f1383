package install

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Recall returns the plan of this member's cluster, as far as the member and the others know it. It warns of what it can't find.
func Recall(ctx context.Context, a *session.App, cluster string) (b plan.Bundle, version int, err error) {
	if os.Geteuid() != 0 {
		return b, 0, errors.New("run `regent init --from-member` as root: it reads the member's passwords")
	}
	if b, err = recallOwn(tree{root: "/"}, cluster); err != nil {
		return b, 0, err
	}
	if b.Secrets.Application == "" {
		a.Errorf("Warning: this member lacks the application's password. Add it to secrets.yml as `application`. "+
			"An application's host has it in %s/uri.\n", plan.ClientDir(cluster))
	}
	c, err := config.Load(plan.MemberFile, nil) // recallOwn has refused a foreign link
	if err != nil {
		return b, 0, err
	}
	cached, _ := nolink.Read(filepath.Join(c.Postgres.DataDir, "patroni.dynamic.json")) // the DCS may have it
	w := &watch{join: &join{app: a}, config: c}
	defer w.close()
	view, err := w.view(ctx)
	if err == nil {
		cached = view.Config.Raw
	}
	dynamic, _ := plan.TreeOf(cached) // an earlier release has left no record anyway
	if r, found := plan.AppliedIn(dynamic, b.Cluster); found {
		b.Cluster, version = withApplied(b.Cluster, r.Cluster()), r.Version
	}
	if err != nil {
		a.Errorf("Warning: the other members cannot be found (%v). Check that cluster.yml has all hosts, with their own settings.\n", err)
		return b, version, nil
	}
	for _, warning := range addOthers(&b, view.Members, func(m events.Member) (plan.Planned, error) { return plannedOn(ctx, c, m) }) {
		a.Errorf("Warning: %s\n", warning)
	}
	return b, version, nil
}

// withApplied returns the description that the cluster has got last, with what only the member's own has.
func withApplied(own, last plan.Cluster) plan.Cluster {
	shared := last.PostgreSQL
	shared.Parameters = append(shared.Parameters, slices.DeleteFunc(own.PostgreSQL.Parameters, plan.IsShared)...)
	if !plan.SharesRules(own) {
		shared.HBA = own.PostgreSQL.HBA
	}
	last.Settings = own.Settings
	last.PostgreSQL = shared
	for i, h := range last.Hosts {
		known, _ := own.Host(h.Name)
		last.Hosts[i].Settings = known.Settings
	}
	for i, u := range last.Users {
		if at := slices.IndexFunc(own.Users, func(known plan.User) bool { return known.Name == u.Name }); at >= 0 {
			last.Users[i].Settings = append(u.Settings, slices.DeleteFunc(own.Users[at].Settings, plan.IsShared)...)
		}
	}
	return last
}

// recallOwn takes the secrets from the member's files, because the record has none.
func recallOwn(t tree, cluster string) (b plan.Bundle, err error) {
	r, err := readRecord(t)
	switch {
	case err != nil:
		return b, err
	case r.Host == nil || r.Host.Facts.DataDir == "":
		return b, errors.New("`regent join` has set up no member on this host: run the command on a member, and not on a witness")
	case r.Host.Cluster.Name != cluster:
		return b, fmt.Errorf("this host is a member of %s, not of %s", r.Host.Cluster.Name, cluster)
	}
	b = plan.Bundle{For: r.Host.For, Made: r.Host.Made, Cluster: r.Host.Cluster, Files: map[string][]byte{}}
	values, paths := map[string][]string{}, []string{plan.MemberFile}
	if b.Cluster.Backups.To != "" {
		paths = append(paths, plan.PgBackRestFile(cluster))
	}
	for _, path := range paths {
		text, errRead := nolink.Read(t.path(path))
		d, errParse := plan.ParseDocument(path, text)
		if errRead != nil || errParse != nil {
			return b, fmt.Errorf("read %s: %w\nUse another member", path, errors.Join(errRead, errParse))
		}
		maps.Copy(values, d.Values)
	}
	for key, secret := range secretsByKey(&b) {
		*secret = strings.Join(values[key], "")
	}
	b.Secrets.RaftAccepted = ""
	if sidecar := strings.Join(values[plan.SidecarKeys[0]], ""); len(sidecar) == len(rand.Text()) { // or else it was derived
		b.Secrets.Sidecar = sidecar
	}
	if err := plan.RecallLogins(func(path string) ([]byte, error) {
		if !exists(t.path(path)) {
			return nil, nil
		}
		return nolink.Read(t.path(path))
	}, &b.Secrets); err != nil {
		return b, err
	}
	if b.Cluster.Store() != "raft" {
		b.Secrets.Raft = rand.Text() // no host has it
	}
	for _, name := range []string{plan.CAFile, plan.CertFile, plan.S3CAFile, plan.StoreCAFile, plan.StoreCertFile, plan.StoreKeyFile} {
		if path := plan.TLSDir + "/" + name; r.Files[path] != nil {
			if b.Files[name], err = nolink.Read(t.path(path)); err != nil {
				return b, err
			}
		}
	}
	return b, nil
}

// addOthers completes the description. A member doesn't join again when a host without a vote is added, moved or removed,
// and its bundle has no other member's settings.
func addOthers(b *plan.Bundle, members []events.Member, plannedOn func(events.Member) (plan.Planned, error)) (warnings []string) {
	c := &b.Cluster
	for _, h := range c.Members() {
		if h.Name != b.For && !slices.ContainsFunc(members, func(m events.Member) bool { return string(m.Name) == h.Name }) {
			warnings = append(warnings, fmt.Sprintf("%[1]s is not in the cluster now. If it is gone for good, give --remove %[1]s next time. "+
				"Otherwise cluster.yml lacks its own settings, which `regent join --check` shows there.", h.Name))
		}
	}
	for _, m := range members {
		at, known := m.Upstream()
		if string(m.Name) == b.For || !known {
			continue
		}
		i := slices.IndexFunc(c.Hosts, func(h plan.Host) bool { return h.Name == string(m.Name) })
		if i < 0 {
			i, c.Hosts = len(c.Hosts), append(c.Hosts, plan.Host{Name: string(m.Name)})
		}
		c.Hosts[i].Address, c.Hosts[i].Site = at.Host, string(m.Site)
		p, err := plannedOn(m)
		c.Hosts[i].Settings = p.Own
		switch {
		case err != nil:
			warnings = append(warnings, fmt.Sprintf("cluster.yml lacks the settings that only %s has (%v). `regent join --check` shows them there.",
				m.Name, err))
		case p.Made.After(b.Made) && !bytes.Equal(inFiles(p.Shared), inFiles(c.Settings)):
			warnings = append(warnings, fmt.Sprintf("%s has later settings than this member. To get those, run the command there instead.", m.Name))
		}
	}
	return warnings
}

// inFiles leaves out the settings that may change without a join.
func inFiles(s plan.Settings) []byte {
	s.PostgreSQL.HBA, s.PostgreSQL.Parameters = nil, slices.DeleteFunc(slices.Clone(s.PostgreSQL.Parameters), plan.IsShared)
	return plan.Encode("", s)
}

// plannedOn reads a member's plan through its PostgreSQL. A release without that file had no settings either.
func plannedOn(ctx context.Context, c *config.Config, m events.Member) (p plan.Planned, err error) {
	at, _ := m.Upstream() // the caller has checked it
	text, err := askPostgres(ctx, c, at,
		"SELECT COALESCE(pg_catalog.pg_read_file("+pgconf.QuoteLiteral(plan.PlannedFile)+", 0::int8, 1000000::int8, true), '')")
	if err != nil {
		return p, err
	}
	err = yaml.Unmarshal([]byte(text), &p)
	return p, err
}

// askPostgres returns one value from a member's server, as the superuser.
func askPostgres(ctx context.Context, c *config.Config, at events.Upstream, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return pgmgr.Inspect(ctx, c.Postgres.ForInspection(), &at, sql)
}
