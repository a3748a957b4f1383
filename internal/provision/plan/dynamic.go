package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// Tree is a dynamic configuration, or a part of one. It has each setting's value as JSON, by its dotted path.
type Tree map[string]string

// RecordKey is where the dynamic configuration has the plan that was applied last.
const RecordKey = "regent.plan"

var (
	// stateKey matches what commands and agents write, and no plan has.
	stateKey = regexp.MustCompile(`^(pause|standby_cluster|regent\.(move|declared|plan))(\.|$)`)
	// dottedName matches the path of a parameter, whose name may have dots.
	dottedName = regexp.MustCompile(`^postgresql\.(parameters\w*|recovery_conf)\.`)
	// wholeKey matches a mapping that counts as one value.
	wholeKey = regexp.MustCompile(`^(slots\.[^.]+|standby_cluster|regent\.(move|declared))$`)
)

// TreeOf reads a dynamic configuration. Names of parameters get lower case.
func TreeOf(raw []byte) (Tree, error) {
	n, err := yamltree.ParseJSON(raw)
	if err != nil || !n.IsMap() {
		return nil, config.ErrNoMapping
	}
	t := Tree{}
	walk("", n, func(path string, leaf *yamltree.Node) {
		t[path] = string(leaf.JSON())
		if leaf.IsNull() && strings.HasPrefix(path, "slots.") { // both are a physical slot
			t[path] = "{}"
		}
	})
	return t, nil
}

func walk(path string, n *yamltree.Node, visit func(string, *yamltree.Node)) {
	switch {
	case wholeKey.MatchString(path):
		visit(path, n)
	case n.IsMap():
		for _, e := range n.Keys {
			walk(yamltree.JoinPath(path, e.Key), e.Value, visit)
		}
	case n.IsNull():
	case dottedName.MatchString(path):
		visit(strings.ToLower(path), n)
	default:
		visit(path, n)
	}
}

// Keys are sorted, and include those of the others.
func (t Tree) Keys(others ...Tree) []string {
	keys := slices.Collect(maps.Keys(t))
	for _, other := range others {
		keys = slices.AppendSeq(keys, maps.Keys(other))
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// Split separates the settings from the cluster's state, such as maintenance mode.
func (t Tree) Split() (settings, state Tree) {
	settings, state = Tree{}, Tree{}
	for key, value := range t {
		if stateKey.MatchString(key) {
			state[key] = value
		} else {
			settings[key] = value
		}
	}
	return settings, state
}

// Set gives a key a value that JSON can encode.
func (t Tree) Set(key string, value any) {
	text, _ := json.Marshal(value) // callers pass texts, numbers and lists of them
	n, _ := yamltree.ParseJSON(text)
	t[key] = string(n.JSON())
}

// Texts returns a key's value, or each item of its list, as a person would write it. A boolean is on or off.
func (t Tree) Texts(key string) (texts []string) {
	n, err := yamltree.ParseJSON([]byte(t[key]))
	if err != nil {
		return nil
	}
	items := n.List
	if len(items) == 0 {
		items = []*yamltree.Node{n}
	}
	for _, item := range items {
		text := string(item.JSON())
		if item.Kind == yamltree.String {
			text = item.Text
		}
		if word, is := map[string]string{"true": "on", "false": "off"}[text]; is && item.Kind == yamltree.Bool {
			text = word
		}
		texts = append(texts, text)
	}
	return texts
}

// Text is Texts for a single value. It is empty for a missing key.
func (t Tree) Text(key string) string { return strings.Join(t.Texts(key), ", ") }

// Same reports whether both trees have the same value for a key, or none.
func (t Tree) Same(other Tree, key string) bool {
	return t[key] == other[key] || slices.Equal(t.Texts(key), other.Texts(key))
}

// JSON is the tree as the DCS stores it.
func (t Tree) JSON() []byte {
	root := yamltree.NewMap(yamltree.Pos{})
	for _, key := range t.Keys() {
		path := strings.Split(key, ".")
		if dottedName.MatchString(key) {
			path = strings.SplitN(key, ".", 3)
		}
		parent := root
		for _, name := range path[:len(path)-1] {
			if below := parent.Get(name); !below.IsMap() {
				parent.Set(name, yamltree.Pos{}, yamltree.NewMap(yamltree.Pos{}))
			}
			parent = parent.Get(name)
		}
		value, _ := yamltree.ParseJSON([]byte(t[key])) // only this file makes values
		parent.Set(path[len(path)-1], yamltree.Pos{}, value)
	}
	return root.JSON()
}

// MarshalYAML writes nested mappings.
func (t Tree) MarshalYAML() (any, error) {
	var nested any
	err := yaml.Unmarshal(t.JSON(), &nested)
	return nested, err
}

// UnmarshalYAML is like that of Values.
func (t *Tree) UnmarshalYAML(n *yaml.Node) error { return Decode(Encode("", n), t) }

func (d *decoder) tree(path string, n *yamltree.Node, t *Tree) {
	walk("", n, func(key string, leaf *yamltree.Node) {
		if *t == nil {
			*t = Tree{}
		}
		switch at := yamltree.JoinPath(path, shownKey(key)); {
		case stateKey.MatchString(key):
			d.add(leaf.Pos, at, "is no setting, but a state of the cluster", "commands such as `regent pause` change it")
		case key == HBA || strings.HasPrefix(key, Parameters+"."):
			d.add(leaf.Pos, at, "is in the wrong place", "write "+shownKey(key)+" at the left margin")
		case config.IsParameter(key):
			d.add(leaf.Pos, at, "is a parameter of PostgreSQL", "write it below "+Parameters+", at the left margin")
		case leaf.IsNull():
			d.add(leaf.Pos, at, "has no value", "write {} for a physical slot")
		case leaf.Kind == yamltree.Int && octal.MatchString(leaf.Text):
			d.add(leaf.Pos, at, "is invalid", "write a whole number without a leading zero")
		case d.once(at, leaf.Pos):
			(*t)[key] = string(leaf.JSON())
		}
	})
}

// checkDynamic leaves the values to package plan, which sees them together with the defaults.
func (c Cluster) checkDynamic() (err error) {
	if c.Creation.Async && c.Dynamic["synchronous_mode"] != "" {
		err = errors.New("cluster.yml has both creation.async and dynamic.synchronous_mode: delete one")
	}
	if c.TakeoverAfter != 0 && c.Dynamic["regent.takeover_after"] != "" {
		err = errors.Join(err, errors.New("cluster.yml has both takeover_after and dynamic.regent.takeover_after: delete one"))
	}
	for _, address := range c.ShutOut {
		if ip, bad := netip.ParseAddr(address); bad != nil || ip.Zone() != "" || !ip.IsGlobalUnicast() {
			err = errors.Join(err, fmt.Errorf("shut_out: %.60q is not the IP address of a host", address))
		}
	}
	return err
}
