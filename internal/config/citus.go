package config

import "github.com/pgregent/regent/internal/config/yamltree"

func hasContent(t *yamltree.Node) bool {
	switch t.Kind {
	case yamltree.Map:
		return len(t.Keys) > 0
	case yamltree.List:
		return len(t.List) > 0
	default:
		b, ok := readBool(t)
		return t.Text != "" && (b || !ok)
	}
}

// CitusGroup returns citus.group from a Patroni file, or "" if there is none.
func (c *Config) CitusGroup() string {
	if t := c.root.At("citus.group"); !t.IsNull() {
		return t.Text
	}
	return ""
}

// checkCitus refuses a citus section with any content. Ignoring it would let an operator rely on a feature that is
// missing.
func checkCitus(t *yamltree.Node) []Problem {
	v := t.At("citus")
	if v.IsNull() || !hasContent(v) {
		return nil
	}
	return []Problem{
		problemAt(v.Pos, Error, "citus", "is not implemented in this release: Citus clusters are out of scope", "remove the section"),
	}
}
