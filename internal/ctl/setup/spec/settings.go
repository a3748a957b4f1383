package spec

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Settings are passed through to the members' files, each in the words of the program that reads it.
type Settings struct {
	PostgreSQL struct {
		Parameters Values `yaml:"parameters,omitempty"`
		HBA        Rules  `yaml:"pg_hba,omitempty"`
	} `yaml:"postgresql,omitempty"`
	Tags     Values `yaml:"tags,omitempty"`
	Watchdog Values `yaml:"watchdog,omitempty"`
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
		Backup: &s.Regent.Backup, PgBackRest: &s.PgBackRest, Timer: &s.Timer,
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
			*values = append(*values, v)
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

// UnmarshalYAML keeps the spelling and the line of each value.
func (vs *Values) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return fmt.Errorf("line %d: write `name: value` lines here", n.Line)
	}
	for pair := range slices.Chunk(n.Content, 2) {
		if vs.Has(pair[0].Value) {
			return fmt.Errorf("line %d: %s is set twice", pair[0].Line, pair[0].Value)
		}
		if err := vs.read(pair[0].Value, pair[1]); err != nil {
			return err
		}
	}
	return nil
}

func (vs *Values) read(name string, n *yaml.Node) error {
	items := []*yaml.Node{n}
	if n = cmp.Or(n.Alias, n); n.Kind == yaml.SequenceNode && len(n.Content) > 0 {
		items = n.Content
	}
	for _, item := range items {
		item = cmp.Or(item.Alias, item)
		tagged := item.Style&yaml.TaggedStyle != 0 && item.Tag != "!!str"
		if item.Kind != yaml.ScalarNode || item.Tag == "!!null" || tagged {
			return fmt.Errorf("line %d: %s has no plain value: write one, in quotes if it is empty or has signs", item.Line, cmp.Or(name, "a rule"))
		}
		*vs = append(*vs, Value{Name: name, Text: strings.TrimSuffix(item.Value, "\n"), Line: item.Line}) // a block ends with a line break
	}
	return nil
}

// MarshalYAML quotes whatever would not be read back as the same text.
func (vs Values) MarshalYAML() (any, error) {
	all := &yaml.Node{Kind: yaml.MappingNode}
	for i, v := range vs {
		if vs[:i].Has(v.Name) {
			continue
		}
		value := list(slices.DeleteFunc(slices.Clone(vs), func(other Value) bool { return other.Name != v.Name }))
		if len(value.Content) == 1 {
			value = value.Content[0]
		}
		all.Content = append(all.Content, scalar(v.Name), value)
	}
	return all, nil
}

// UnmarshalYAML keeps the line of each rule.
func (r *Rules) UnmarshalYAML(n *yaml.Node) error {
	switch {
	case n.Kind != yaml.SequenceNode:
		return fmt.Errorf("line %d: pg_hba is a list: begin each rule with a dash", n.Line)
	case len(n.Content) == 0:
		return nil
	}
	return (*Values)(r).read("", n)
}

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
