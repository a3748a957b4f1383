package config

import (
	"encoding/json"
	"log/slog"
	"regexp"
	"strings"

	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// Secret is a password or key. However it is printed, marshalled or logged, it shows
// ***; only Reveal gives the content. The zero value is "not set".
//
// The content sits behind a pointer so that even a print of a struct which holds a
// Secret in an unexported field, where no method is called, doesn't show it.
type Secret struct{ content *string }

// NewSecret wraps s. An empty s is a set, empty secret.
func NewSecret(s string) Secret { return Secret{content: &s} }

// IsSet reports whether the secret was given at all.
func (s Secret) IsSet() bool { return s.content != nil }

// Reveal returns the content, for the one place that hands it to the other side.
func (s Secret) Reveal() string {
	if s.content == nil {
		return ""
	}
	return *s.content
}

const hidden = "***"

// String returns ***, or nothing when the secret isn't set.
func (s Secret) String() string {
	if !s.IsSet() {
		return ""
	}
	return hidden
}

// GoString hides the content from %#v.
func (s Secret) GoString() string { return s.String() }

// MarshalJSON hides the content from JSON documents; an unset secret is null.
func (s Secret) MarshalJSON() ([]byte, error) {
	if !s.IsSet() {
		return []byte("null"), nil
	}
	return []byte(`"` + hidden + `"`), nil
}

// MarshalYAML hides the content from YAML documents.
func (s Secret) MarshalYAML() (any, error) { return s.String(), nil }

// LogValue hides the content from slog.
func (s Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// Shown returns the file, overridden by the variables, as JSON with current key names and without secrets.
func (c *Config) Shown() json.RawMessage {
	return hideSecrets("", c.root).JSON()
}

// Secrets are the values that Shown hides.
func (c *Config) Secrets() []string { return differing(c.root, hideSecrets("", c.root)) }

// Teach gives s the secrets of the file and its variables, and the names that must stay readable.
func (c *Config) Teach(s *scrub.Scrubber) {
	s.Keep(string(c.Name), c.Scope)
	if !c.root.IsNull() {
		s.Learn(c.Secrets()...)
		s.Study(c.root.JSON())
	}
}

// differing are the scalars of a tree that aren't in its shown copy, which may be nil.
func differing(t, shown *yamltree.Node) (out []string) {
	if t.IsNull() {
		return nil
	}
	if shown == nil {
		shown = &yamltree.Node{}
	}
	if t.IsScalar() && t.Text != shown.Text {
		return []string{t.Text}
	}
	for i, item := range t.List {
		var other *yamltree.Node
		if i < len(shown.List) {
			other = shown.List[i]
		}
		out = append(out, differing(item, other)...)
	}
	for _, e := range t.Keys {
		out = append(out, differing(e.Value, shown.Get(e.Key))...)
	}
	return out
}

// inlinePassword matches a password among other words, as in a line of regent.pgbouncer.databases. Tools disagree on
// where it ends, so the rest of the line is hidden too.
var inlinePassword = regexp.MustCompile(`(?is)(password\s*=\s*).+`)

func hideSecrets(path string, t *yamltree.Node) *yamltree.Node {
	switch {
	case t.IsScalar():
		if shown := scrub.Words(inlinePassword.ReplaceAllString(hideLogin(t.Text), "${1}"+hidden)); shown != t.Text {
			return yamltree.NewString(shown, t.Pos)
		}
		return t
	case t.IsNull():
		return t
	}
	path = path[max(len(path)-200, 0):] // no setting's path is that long, and it is repeated for each key
	out := &yamltree.Node{Kind: t.Kind, Pos: t.Pos}
	for _, item := range t.List {
		out.List = append(out.List, hideSecrets("", item))
	}
	for _, e := range t.Keys {
		full := yamltree.JoinPath(path, e.Key)
		val := hideSecrets(full, e.Value)
		if row, known := localIndex.find(path, e.Key); !e.Value.IsNull() && (known && row.typ == tSecret ||
			strings.HasSuffix(full, "auth_data") || strings.HasSuffix(strings.ToLower(e.Key), "password") ||
			!known && e.Value.IsScalar() && scrub.Holds(e.Key, e.Value.Text) || strings.EqualFold(e.Key, "primary_conninfo")) {
			val = yamltree.NewString(hidden, e.Value.Pos)
		}
		out.Set(e.Key, e.Pos, val)
	}
	return out
}
