package plan

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config"
)

// explicit are the plan's defaults that cluster.yml has to override for a cluster that runs with the agent's own.
var explicit = strings.Fields("ttl loop_wait retry_timeout synchronous_mode synchronous_cross_site failsafe_mode postgresql.use_pg_rewind")

// AppliedLocal is what one member has beside the dynamic configuration.
type AppliedLocal struct {
	// Edits are those of its files, and System those of ALTER SYSTEM, which override them. Both are by their keys in cluster.yml.
	Edits, System map[string]string
	// Overrides are the keys of the parameters that its file has.
	Overrides []string
}

// Adopt puts into a description what has been set beside it, before the first `regent apply` that would undo that.
// members are by their names, and current may be nil. It returns lines for the user.
func (r Applied) Adopt(c *Cluster, current Tree, members map[string]AppliedLocal) (lines []string, err error) {
	a := adoption{c: c, planned: *c}
	c.Dynamic, c.Hosts = maps.Clone(c.Dynamic), slices.Clone(c.Hosts)
	own := map[string]map[string]string{} // by key and member
	for name, m := range members {
		for key, text := range m.Edits {
			setIn(own, key, name, text)
		}
		for key, text := range m.System {
			if config.WhoSets(strings.TrimPrefix(key, Parameters+".")) != config.SetByAll { // or else it has had no effect
				setIn(own, key, name, text)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(own)) {
		if err := a.ofMembers(key, own[key]); err != nil {
			return nil, err
		}
	}
	if current == nil {
		return a.lines, nil
	}
	planned := Dynamic(*c, r.Without, nil)
	for _, key := range current.Keys(planned) {
		overridden := len(members) > 0
		for _, m := range members {
			_, edited := m.Edits[key]
			overridden = overridden && slices.Contains(m.Overrides, key) && !edited
		}
		fromPlan := r.Settings != nil && current.Same(r.Settings, key)
		named := c.Sets(key) || c.Dynamic[key] != "" || key == "regent.takeover_after" && c.TakeoverAfter != 0
		if current.Same(planned, key) || key == HBA || overridden || fromPlan || named {
			continue
		}
		if err := a.ofCluster(key, current); err != nil {
			return nil, err
		}
	}
	return a.lines, nil
}

func setIn(all map[string]map[string]string, key, member, text string) {
	if all[key] == nil {
		all[key] = map[string]string{}
	}
	all[key][member] = text
}

type adoption struct {
	c *Cluster
	// planned is the description before the adoption.
	planned Cluster
	lines   []string
}

func (a *adoption) note(key, text, where string) {
	a.lines = append(a.lines, key+": "+Hide(key, text)+where)
}

// ofMembers takes a value for all, if all members have it.
func (a *adoption) ofMembers(key string, texts map[string]string) error {
	values := slices.Compact(slices.Sorted(maps.Values(texts)))
	common := len(values) == 1 && len(texts) == len(a.c.Members())
	for i, h := range a.c.Hosts {
		text, has := texts[h.Name]
		planned := a.planned.SettingsOf(h).All()
		at := slices.IndexFunc(planned, func(v Value) bool { return strings.EqualFold(v.Key(), key) })
		into, where := &a.c.Hosts[i].Settings, ", for "+h.Name
		if common {
			into, where = &a.c.Settings, ""
		}
		switch {
		case !has || at >= 0 && planned[at].Text == text:
		case at >= 0:
			return fmt.Errorf("%s has another value on %s than in cluster.yml, by ALTER SYSTEM or an edit: make the two agree", key, h.Name)
		case into.Sets(key):
		case !into.Add(key, text):
			return fmt.Errorf("%s was set on %s by ALTER SYSTEM, and cluster.yml cannot have it: run ALTER SYSTEM RESET there", key, h.Name)
		default:
			a.note(key, text, where)
		}
	}
	return nil
}

func (a *adoption) ofCluster(key string, current Tree) error {
	if current[key] == "" && slices.Contains(explicit, key) {
		current = Tree{key: config.DynamicDefault(key)}
	}
	text := current.Text(key)
	seconds, _ := strconv.Atoi(text) // anything else goes below dynamic
	switch {
	case current[key] == "": // the plan adds it
		return nil
	case strings.HasPrefix(key, Parameters+"."):
		if config.WhoSets(strings.TrimPrefix(key, Parameters+".")) == config.SetByAgent { // it has had no effect
			return nil
		}
		if !a.c.Add(key, text) {
			return fmt.Errorf("the dynamic configuration has %s, which cluster.yml cannot have: remove it with `regent edit-config`", key)
		}
	case key == "synchronous_mode" && (text == "off" || text == "quorum"):
		a.c.Creation.Async = text == "off"
		key, text = "creation.async", strconv.FormatBool(text == "off")
	case key == "regent.takeover_after" && seconds >= 2:
		a.c.TakeoverAfter, key = seconds, "takeover_after"
	default:
		a.c.Creation.Async = a.c.Creation.Async && key != "synchronous_mode"
		if a.c.Dynamic == nil {
			a.c.Dynamic = Tree{}
		}
		a.c.Dynamic[key], key = current[key], "dynamic."+key
	}
	a.note(key, text, "")
	return nil
}
