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
)

// Change is what a new bundle changes on some hosts. It has no secrets.
type Change struct {
	Hosts, Lines, TakenAway []string
}

// note adds what differs between two bundles of a host, and reports whether anything does.
func (r *Result) note(old, now Bundle) bool {
	if now.Files[CertFile] == nil { // the host keeps its certificate
		delete(old.Files, CertFile)
		delete(old.Files, KeyFile)
	}
	before, errOld := Render(old, factsToCompare(old.Cluster, now.Cluster), "/")
	after, errNow := Render(now, factsToCompare(old.Cluster, now.Cluster), "/")
	if errOld != nil || errNow != nil {
		return true
	}
	c, texts := Change{Hosts: []string{now.For}}, map[string][]byte{}
	for _, f := range before {
		texts[f.Path] = f.Text
	}
	if now.IsMember() {
		c.Lines, c.TakenAway = DynamicDifferences(Dynamic(old.Cluster, nil, nil), Dynamic(now.Cluster, nil, nil))
	}
	if len(c.Lines) > 0 {
		c.Lines = slices.Insert(c.Lines, 0, "the dynamic configuration")
	}
	if !bytes.Equal(Encode("", old.Cluster.Catalog), Encode("", now.Cluster.Catalog)) && now.IsMember() {
		c.Lines = append(c.Lines, "the databases and users")
	}
	for _, f := range after {
		if !bytes.Equal(texts[f.Path], f.Text) {
			c.Lines = append(c.Lines, f.Path)
		}
		if texts[f.Path] == nil && strings.HasSuffix(f.Path, ".ini") { // all of a new pool's settings would be listed
			continue
		}
		for _, d := range CompareFiles(f.Path, texts[f.Path], f.Text) {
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
	for _, name := range Without(old.Cluster.Names, now.Cluster.Names) {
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
func checkDynamic(c Cluster) (err error) {
	defaults, planned := Defaults(c).JSON(), Dynamic(c, nil, nil).JSON()
	dynamic, _ := config.ParseDynamic(planned)
	_, adjusted := dynamic.Timings(config.TimingRule{})
	for _, p := range append(config.Introduced(defaults, planned), adjusted...) {
		at := "dynamic." + p.Path
		if strings.HasPrefix(p.Path, Parameters+".") {
			at = p.Path
		}
		if p.Path != HBA && (p.Severity == config.Error || p.Severity == config.Warning || p.Idle()) {
			if strings.HasPrefix(p.Message, "is refused") { // no default is used
				p.Message, _, _ = strings.Cut(p.Message, ";")
			}
			err = errors.Join(err, fmt.Errorf("%s: %s %s", clusterFile, at, strings.TrimSuffix(p.Message+" — "+p.Hint, " — ")))
		}
	}
	for _, key := range c.Dynamic.Keys() {
		name := strings.SplitN(key, ".", 3)
		isParameter := len(name) == 3 && strings.HasPrefix(key, Parameters)
		switch text := c.Dynamic.Text(key); {
		case strings.HasPrefix(key, HBA):
			err = errors.Join(err, fmt.Errorf("%s: dynamic.%s would replace the plan's rules: use %s", clusterFile, key, HBA))
		case Hide("", text) != text || isParameter && !IsShared(Value{Name: name[2], Text: text}):
			err = errors.Join(err, fmt.Errorf("%s: dynamic.%s may hold a secret, and anybody can read the dynamic configuration", clusterFile, key))
		}
	}
	return cmp.Or(err, config.Meaningless(defaults, planned))
}

// factsToCompare describe a host on which every difference between two plans shows. To set a default explicitly changes
// only a host with former defaults, and the router's settings only one with a router.
func factsToCompare(old, now Cluster) (f Facts) {
	f.Shares, f.First = true, "{}"
	for i, pair := range [][2]*bool{
		{old.LimitMemberSlots, now.LimitMemberSlots}, {old.OneStandby, now.OneStandby}, {old.BothLoopbacks, now.BothLoopbacks},
	} {
		f.FormerDefaults = f.FormerDefaults || pair[0] == nil && pair[1] != nil
		if ofRouter := i > 0; ofRouter && !reflect.DeepEqual(pair[0], pair[1]) {
			f.Router = DefaultRouter
		}
	}
	return f
}

// shown replaces a default that only the host knows.
func shown(b Bundle, key string, values []string) []string {
	if len(values) > 0 && Sized(key) && !b.Settings().Sets(key) {
		return []string{"(sized for the host)"}
	}
	return values
}

// checkAsAgent refuses a setting that has no effect, or on which the member's agent would remark.
func checkAsAgent(b Bundle) error {
	settings := b.Settings().All()
	if len(settings) == 0 {
		return nil
	}
	files, err := Render(b, Facts{DataDir: "/data", SocketDir: "/tmp"}, "/")
	if err != nil {
		return err
	}
	c, err := config.Parse(MemberFile, files[len(files)-1].Text)
	if err != nil {
		return err
	}
	var errs []error
	byKey := map[string]Value{}
	for _, v := range settings {
		byKey[v.Key()] = v
		if why := b.Cluster.WhyIdle(b.Host(), v); why != "" {
			errs = append(errs, v.Refused(why))
		}
	}
	for _, p := range config.Validate(c, stores.Support()) {
		if v, ours := byKey[p.Path]; ours && v.Section != HBA {
			errs = append(errs, v.Refused(strings.TrimSuffix(p.Message+" — "+p.Hint, " — ")))
		}
	}
	return errors.Join(errs[:min(len(errs), MostProblems)]...)
}
