package plan

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/render"
	"github.com/pgregent/regent/internal/provision/spec"
)

// Change is what a new bundle changes on some hosts. It has no secrets.
type Change struct {
	Hosts, Lines, TakenAway []string
}

// note adds what differs between two bundles of a host, and reports whether anything does.
func (r *Result) note(old, now spec.Bundle) bool {
	if now.Files[spec.CertFile] == nil { // the host keeps its certificate
		delete(old.Files, spec.CertFile)
		delete(old.Files, spec.KeyFile)
	}
	before, errOld := render.Files(old, factsToCompare(old.Cluster, now.Cluster), "/")
	after, errNow := render.Files(now, factsToCompare(old.Cluster, now.Cluster), "/")
	if errOld != nil || errNow != nil {
		return true
	}
	c, texts := Change{Hosts: []string{now.For}}, map[string][]byte{}
	for _, f := range before {
		texts[f.Path] = f.Text
	}
	if now.IsMember() {
		c.Lines, c.TakenAway = render.Differences(render.Dynamic(old.Cluster, nil, nil), render.Dynamic(now.Cluster, nil, nil))
	}
	if len(c.Lines) > 0 {
		c.Lines = slices.Insert(c.Lines, 0, "the dynamic configuration")
	}
	if !bytes.Equal(spec.Encode("", old.Cluster.Catalog), spec.Encode("", now.Cluster.Catalog)) && now.IsMember() {
		c.Lines = append(c.Lines, "the databases and users")
	}
	for _, f := range after {
		if !bytes.Equal(texts[f.Path], f.Text) {
			c.Lines = append(c.Lines, f.Path)
		}
		if texts[f.Path] == nil && strings.HasSuffix(f.Path, ".ini") { // all of a new pool's settings would be listed
			continue
		}
		for _, d := range spec.CompareFiles(f.Path, texts[f.Path], f.Text) {
			d.Old, d.New = shown(old, d.Key, d.Old), shown(now, d.Key, d.New)
			for _, line := range d.Lines() {
				c.Lines = append(c.Lines, "  "+line)
			}
			c.TakenAway = append(c.TakenAway, d.TakenAway()...)
		}
		delete(texts, f.Path)
	}
	for _, path := range slices.Sorted(maps.Keys(texts)) {
		c.Lines, c.TakenAway = append(c.Lines, path+" is no longer planned"), append(c.TakenAway, path)
	}
	for _, name := range spec.Without(old.Cluster.Names, now.Cluster.Names) {
		if now.IsMember() {
			c.TakenAway = append(c.TakenAway, "the name "+name+" in the certificate")
		}
	}
	if i := slices.IndexFunc(r.Changes, func(other Change) bool { return slices.Equal(other.Lines, c.Lines) }); i >= 0 {
		r.Changes[i].Hosts = append(r.Changes[i].Hosts, now.For)
	} else if len(c.Lines) > 0 {
		r.Changes = append(r.Changes, c)
	}
	return len(c.Lines) > 0
}

// checkDynamic refuses what an agent would ignore, or replace with another value.
func checkDynamic(c spec.Cluster) (err error) {
	defaults, planned := render.Defaults(c).JSON(), render.Dynamic(c, nil, nil).JSON()
	dynamic, _ := config.ParseDynamic(planned)
	_, adjusted := dynamic.Timings(config.TimingRule{})
	for _, p := range append(config.Introduced(defaults, planned), adjusted...) {
		at := "dynamic." + p.Path
		if strings.HasPrefix(p.Path, spec.Parameters+".") {
			at = p.Path
		}
		if p.Path != spec.HBA && (p.Severity == config.Error || p.Severity == config.Warning || p.Idle()) {
			if strings.HasPrefix(p.Message, "is refused") { // no default is used
				p.Message, _, _ = strings.Cut(p.Message, ";")
			}
			err = errors.Join(err, fmt.Errorf("%s: %s %s", clusterFile, at, strings.TrimSuffix(p.Message+" — "+p.Hint, " — ")))
		}
	}
	for _, key := range c.Dynamic.Keys() {
		name := strings.SplitN(key, ".", 3)
		isParameter := len(name) == 3 && strings.HasPrefix(key, spec.Parameters)
		switch text := c.Dynamic.Text(key); {
		case strings.HasPrefix(key, spec.HBA):
			err = errors.Join(err, fmt.Errorf("%s: dynamic.%s would replace the plan's rules: use %s", clusterFile, key, spec.HBA))
		case spec.Hide("", text) != text || isParameter && !render.IsShared(spec.Value{Name: name[2], Text: text}):
			err = errors.Join(err, fmt.Errorf("%s: dynamic.%s may hold a secret, and anybody can read the dynamic configuration", clusterFile, key))
		}
	}
	return cmp.Or(err, config.Meaningless(defaults, planned))
}

// factsToCompare describe a host on which every difference between two plans shows. To set a default explicitly changes
// only a host with former defaults, and the router's settings only one with a router.
func factsToCompare(old, now spec.Cluster) (f render.Facts) {
	f.Shares, f.First = true, "{}"
	for i, pair := range [][2]*bool{
		{old.LimitMemberSlots, now.LimitMemberSlots}, {old.OneStandby, now.OneStandby}, {old.BothLoopbacks, now.BothLoopbacks},
	} {
		f.FormerDefaults = f.FormerDefaults || pair[0] == nil && pair[1] != nil
		if ofRouter := i > 0; ofRouter && !reflect.DeepEqual(pair[0], pair[1]) {
			f.Router = render.DefaultRouter
		}
	}
	return f
}

// shown replaces a default that only the host knows.
func shown(b spec.Bundle, key string, values []string) []string {
	if len(values) > 0 && render.Sized(key) && !b.Settings().Sets(key) {
		return []string{"(sized for the host)"}
	}
	return values
}

// checkAsAgent refuses a setting that has no effect, or on which the member's agent would remark.
func checkAsAgent(b spec.Bundle) error {
	settings := b.Settings().All()
	if len(settings) == 0 {
		return nil
	}
	files, err := render.Files(b, render.Facts{DataDir: "/data", SocketDir: "/tmp"}, "/")
	if err != nil {
		return err
	}
	c, err := config.Parse(render.MemberFile, files[len(files)-1].Text)
	if err != nil {
		return err
	}
	var errs []error
	byKey := map[string]spec.Value{}
	for _, v := range settings {
		byKey[v.Key()] = v
		if why := b.Cluster.WhyIdle(b.Host(), v); why != "" {
			errs = append(errs, v.Refused(why))
		}
	}
	for _, p := range config.Validate(c, stores.Support()) {
		if v, ours := byKey[p.Path]; ours && v.Section != spec.HBA {
			errs = append(errs, v.Refused(strings.TrimSuffix(p.Message+" — "+p.Hint, " — ")))
		}
	}
	return errors.Join(errs[:min(len(errs), spec.MostProblems)]...)
}
