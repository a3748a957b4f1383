package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// Layer is what one source says of a setting.
type Layer struct {
	// Name is default, /config, file or variable. Place is the position in that source.
	Name, Place string
	// Value as written, *** for secrets; empty when the source says nothing.
	Value string
	// Counts is set on the value in effect. Note says why a value is not in effect, if that may be surprising.
	Counts bool
	Note   string

	given bool
}

// Explanation is where a setting's value comes from.
type Explanation struct {
	// Key is the setting's path, with current key names. Doc describes it.
	Key, Doc string
	// Shared is set if the setting can be in the dynamic configuration.
	Shared bool
	// Remark explains why the value in use differs from the layer that counts, if it does.
	Remark string
	// Layers are sorted by precedence, lowest first.
	Layers []Layer
}

// ErrNoSetting is wrapped by the error about a key that isn't known.
var ErrNoSetting = errors.New("there is no such setting")

// ErrSection is wrapped by the error for a key that is a section. The error names its settings.
var ErrSection = errors.New("is a section")

// Explain reports each source's value of one setting, and which of them applies. path and environ are as for Load, and
// must be acceptable to it. shared is the content of /config, or nil if that is unknown.
func Explain(path string, environ []string, shared json.RawMessage, key string) (Explanation, error) {
	s, err := findSetting(key)
	if err != nil {
		return Explanation{}, err
	}
	merged, err := Load(path, environ)
	if err != nil {
		return Explanation{}, err
	}
	file := merged
	if len(variables(environ)) > 0 && path != "" {
		if file, err = Load(path, nil); errors.Is(err, ErrEmpty) {
			file, err = merged, nil // there is none
		}
		if err != nil {
			return Explanation{}, err
		}
	}
	d, _ := ParseDynamic(shared)
	x := Explanation{Key: s.path, Doc: s.row.doc, Shared: s.shared}
	def := Layer{Name: "default", Value: cmp.Or(s.row.defFrom, s.row.def), given: true}
	if s.parameter != "" {
		def.Value, x.Doc = s.defaultParameter()
	}
	x.Layers = append(x.Layers, def)
	if s.shared {
		x.Layers = append(x.Layers, s.layer("/config", s.in(d.root)))
	}
	fromFile, top := s.layer("file", s.in(file.root)), s.layer("variable", s.in(merged.root))
	if strings.HasPrefix(fromFile.Place, envPrefix) {
		fromFile = Layer{Name: "file"}
	}
	if !strings.HasPrefix(top.Place, envPrefix) {
		top = Layer{Name: "variable"}
	}
	if first := file.root.At("bootstrap.dcs"); !s.local && !fromFile.given && first.IsMap() {
		if fromFile = s.layer("file", s.in(normalizeDynamic(first))); fromFile.given {
			fromFile.Note = "only the first value of a new cluster"
		}
	}
	x.Layers = append(x.Layers, fromFile)
	if s.row.env != "" {
		x.Layers = append(x.Layers, top)
	}
	s.choose(x.Layers)
	_, adjusted := d.Timings(TimingRule{Store: merged.Store})
	for _, p := range adjusted {
		if p.Path == s.path {
			x.Remark = strings.TrimSpace(p.Value + " " + p.Message)
		}
	}
	return x, nil
}

// setting is a key, and the sources that can set it.
type setting struct {
	path          string
	row           key
	parameter     string // set for a PostgreSQL parameter
	local, shared bool   // whether it applies in the file, and in /config
}

// findSetting accepts a path from a file or from /config, with old or current key names. The bare name of a PostgreSQL
// parameter works too.
func findSetting(path string) (setting, error) {
	inner, first := strings.CutPrefix(path, "bootstrap.dcs.")
	if !strings.Contains(path, ".") && isServerSetting(path) {
		inner = "postgresql.parameters." + path
	}
	if name, ok := strings.CutPrefix(inner, "postgresql.parameters."); ok && name != "" {
		s := setting{path: inner, parameter: strings.ToLower(name), shared: true, local: !isControlled(strings.ToLower(name))}
		s.row = key{path: inner, typ: tScalar}
		return s, nil
	}
	words := yamltree.NewMap(yamltree.Pos{})
	setPath(words, strings.Split(inner, "."), yamltree.NewString("", yamltree.Pos{}))
	shared, inShared := lookUp(dynamicIndex, normalizeDynamic(words))
	local, inFile := lookUp(localIndex, normalizeLocal(words))
	inFile = inFile && !first
	inShared = inShared &&
		!(strings.HasPrefix(inner, "postgresql.") && strings.Contains(localOnly, " "+strings.TrimPrefix(inner, "postgresql.")+" "))
	if local.path == "postgresql.use_slots" {
		inFile = false
	}
	s := setting{path: local.path, row: local, local: inFile, shared: inShared}
	if !inFile {
		s.path, s.row = shared.path, shared
	}
	switch {
	case !inFile && !inShared:
		c := checker{index: localIndex}
		parent, name := "", inner
		if i := strings.LastIndexByte(inner, '.'); i >= 0 {
			parent, name = inner[:i], inner[i+1:]
		}
		hint := c.suggest(parent, &yamltree.Entry{Key: name})
		c = (checker{index: dynamicIndex})
		if hint == "" {
			hint = c.suggest(parent, &yamltree.Entry{Key: name})
		}
		return s, fmt.Errorf("explain %s: %w; %s", path, ErrNoSetting, cmp.Or(hint, "docs/reference/configuration.md has them all"))
	case s.row.typ == tSection:
		return s, fmt.Errorf("explain %s: %w: name one of its settings: %s",
			path, ErrSection, strings.Join(localIndex.children(s.path), ", "))
	}
	return s, nil
}

// lookUp finds the row of a tree's only value.
func lookUp(x *keyIndex, t *yamltree.Node) (key, bool) {
	path, row, ok := "", key{}, false
	for t.IsMap() && len(t.Keys) == 1 {
		if row, ok = x.find(path, t.Keys[0].Key); !ok {
			return key{}, false
		}
		path, t = yamltree.JoinPath(path, t.Keys[0].Key), t.Keys[0].Value
		if row.typ == tSettings || row.typ == tFree {
			break
		}
	}
	row.path = path
	return row, ok
}

// in finds the setting in a tree. PostgreSQL's parameter names are case-insensitive.
func (s setting) in(t *yamltree.Node) *yamltree.Node {
	if s.parameter == "" {
		return t.At(s.path)
	}
	parameters := t.At("postgresql.parameters")
	var found *yamltree.Node
	for _, e := range parameters.Entries() {
		if strings.EqualFold(e.Key, s.parameter) {
			found = e.Value
		}
	}
	return found
}

func (s setting) layer(name string, t *yamltree.Node) Layer {
	l := Layer{Name: name}
	if t.IsNull() {
		return l
	}
	l.given, l.Place = true, t.Pos.Source
	if t.Pos.Line > 0 {
		l.Place = fmt.Sprintf("%s:%d", filepath.Base(t.Pos.Source), t.Pos.Line)
	}
	switch shown := hideSecrets(s.path, t); {
	case s.row.typ == tSecret, s.parameter == "primary_conninfo", strings.HasSuffix(s.path, "auth_data"), scrub.Names(s.parameter):
		l.Value = hidden
	case !shown.IsScalar():
		l.Value = string(shown.JSON())
	case s.parameter != "":
		l.Value = settingText(shown)
	default:
		l.Value = shown.Text
	}
	message, _ := conform(s.row, t)
	l.Note = strings.TrimPrefix(message, "is ")
	for _, c := range controlledParameters() {
		if _, ok := c.accept(t); c.name == s.parameter && !ok {
			l.Note = "must be " + c.wants
		}
	}
	return l
}

// hideLogin takes user and password out of URLs.
func hideLogin(s string) string {
	parts := strings.Split(s, "://")
	for i := 1; i < len(parts); i++ {
		end := strings.IndexAny(parts[i]+"/", "/\",")
		if at := strings.LastIndexByte(parts[i][:min(end, len(parts[i]))], '@'); at >= 0 {
			parts[i] = hidden + parts[i][at:]
		}
	}
	return strings.Join(parts, "://")
}

func (s setting) defaultParameter() (value, doc string) {
	for _, c := range controlledParameters() {
		if c.name == s.parameter && c.name == "max_locks_per_transaction" {
			return c.def, "All members agree on it. With PostgreSQL 19 and later the default is 128."
		}
		if c.name == s.parameter {
			return c.def, "All members agree on it."
		}
	}
	switch s.parameter {
	case "listen_addresses", "port":
		return "as postgresql.listen says", "Set by the agent."
	case "cluster_name":
		return "the scope", "Set by the agent."
	case "wal_keep_size":
		return "128MB", "All members agree on it."
	}
	return "PostgreSQL's own", "A setting of PostgreSQL."
}

// choose marks the layer that applies: the last one with a usable value.
func (s setting) choose(layers []Layer) {
	ours := slices.Contains([]string{"listen_addresses", "port", "cluster_name"}, s.parameter) || refusedRecovery(s.parameter)
	best := 0
	for i, l := range layers {
		usable := l.given && l.Note == ""
		switch {
		case i == 0:
		case l.given && ours:
			layers[i].Note = "the agent decides"
		case usable && !s.local && l.Name != "/config":
			layers[i].Note = "applies only in /config"
		case usable && s.path == "regent.fencing" && layers[best].Name == "/config":
			layers[i].Note = "the dynamic configuration wins"
		case usable:
			best = i
		}
	}
	layers[best].Counts = true
}
