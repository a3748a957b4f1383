package plan

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Settings are passed through to the members' files, each in the words of the program that reads it.
type Settings struct {
	PostgreSQL struct {
		Parameters Values `yaml:"parameters,omitempty"`
		HBA        Rules  `yaml:"pg_hba,omitempty"`
	} `yaml:"postgresql,omitempty"`
	Tags     Values `yaml:"tags,omitempty"`
	Watchdog Values `yaml:"watchdog,omitempty"`
	Log      Values `yaml:"log,omitempty"`
	Regent   struct {
		Backup Values `yaml:"backup,omitempty"`
	} `yaml:"regent,omitempty"`
	PgBackRest Values `yaml:"pgbackrest,omitempty"`
	Timer      Values `yaml:"backup_timer,omitempty"`
}

// The sections of Settings.
const (
	Parameters = "postgresql.parameters"
	HBA        = "postgresql.pg_hba"
	Tags       = "tags"
	Watchdog   = "watchdog"
	Log        = "log"
	Backup     = "regent.backup"
	PgBackRest = "pgbackrest"
	Timer      = "backup_timer"
)

// Value is one setting, as it was written. A rule of pg_hba has no name.
type Value struct {
	// Section is set only by All.
	Section, Name, Text string
	Line                int
}

// Key is the setting's dotted path.
func (v Value) Key() string { return strings.TrimSuffix(v.Section+"."+v.Name, ".") }

// Values is a mapping in the order of its file. A name with a list appears once for each item.
type Values []Value

// Rules is a list.
type Rules []Value

func (s *Settings) sections() map[string]*Values {
	return map[string]*Values{
		Parameters: &s.PostgreSQL.Parameters, HBA: (*Values)(&s.PostgreSQL.HBA), Tags: &s.Tags, Watchdog: &s.Watchdog,
		Backup: &s.Regent.Backup, PgBackRest: &s.PgBackRest, Timer: &s.Timer, Log: &s.Log,
	}
}

// All returns the values of all sections.
func (s Settings) All() (all []Value) {
	sections := s.sections()
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		for _, v := range *sections[name] {
			v.Section = name
			all = append(all, v)
		}
	}
	return all
}

// Sets reports whether a value has this key.
func (s Settings) Sets(key string) bool {
	return slices.ContainsFunc(s.All(), func(v Value) bool { return strings.EqualFold(v.Key(), key) })
}

// Add adds a value, and reports whether a description can have it.
func (s *Settings) Add(key, text string) bool {
	for section, values := range s.sections() {
		name, below := strings.CutPrefix(key+".", section+".")
		if v := (Value{Section: section, Name: strings.TrimSuffix(name, "."), Text: text}); below && v.fault() == "" {
			*values = append(slices.Clip(*values), v)
			return true
		}
	}
	return false
}

// SettingsOf returns a member's own settings, and those of the cluster that they don't replace. Its own rules come first.
func (c Cluster) SettingsOf(h Host) (s Settings) {
	own, shared := h.sections(), c.sections()
	for section, values := range s.sections() {
		replaced := func(v Value) bool { return section != HBA && own[section].Has(v.Name) }
		*values = slices.Concat(*own[section], slices.DeleteFunc(slices.Clone(*shared[section]), replaced))
	}
	return s
}

// Has ignores case, as PostgreSQL does.
func (vs Values) Has(name string) bool {
	return slices.ContainsFunc(vs, func(v Value) bool { return strings.EqualFold(v.Name, name) })
}

// Get returns the first text of a name, or "".
func (vs Values) Get(name string) string {
	if i := slices.IndexFunc(vs, func(v Value) bool { return strings.EqualFold(v.Name, name) }); i >= 0 {
		return vs[i].Text
	}
	return ""
}

// UnmarshalYAML is for callers that read only a part of a file, with the YAML library.
func (vs *Values) UnmarshalYAML(n *yaml.Node) error { return Decode(Encode("", n), vs) }

// MarshalYAML quotes whatever would not be read back as the same text.
func (vs Values) MarshalYAML() (any, error) {
	all, byName := &yaml.Node{Kind: yaml.MappingNode}, map[string]Values{}
	for _, v := range vs {
		byName[strings.ToLower(v.Name)] = append(byName[strings.ToLower(v.Name)], v)
	}
	for _, v := range vs {
		value := list(byName[strings.ToLower(v.Name)])
		delete(byName, strings.ToLower(v.Name))
		if len(value.Content) == 1 {
			all.Content = append(all.Content, scalar(v.Name), value.Content[0])
		} else if len(value.Content) > 1 {
			all.Content = append(all.Content, scalar(v.Name), value)
		}
	}
	return all, nil
}

// UnmarshalYAML is like that of Values.
func (r *Rules) UnmarshalYAML(n *yaml.Node) error { return Decode(Encode("", n), r) }

// MarshalYAML writes the rules' texts.
func (r Rules) MarshalYAML() (any, error) { return list(r), nil }

func scalar(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
}

func list(values []Value) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	for _, v := range values {
		n.Content = append(n.Content, scalar(v.Text))
	}
	return n
}
