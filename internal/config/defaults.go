package config

import (
	"encoding/json"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// reader reads the settings of a section, or of the whole tree if the section is empty. A value that is missing,
// malformed or out of bounds gets the default from the table, which is the only place for defaults.
type reader struct {
	index   *keyIndex
	tree    *yamltree.Node
	section string
}

func (r reader) row(path string) key {
	row, _ := r.index.row(yamltree.JoinPath(r.section, path))
	return row
}

func (r reader) text(path string) string {
	return str(r.tree.At(path), r.row(path).def)
}

func (r reader) seconds(path string) time.Duration {
	row := r.row(path)
	if d, ok := readSeconds(r.tree.At(path)); ok && row.limits.allow(d.Seconds()) {
		return d
	}
	def, _ := readSeconds(yamltree.NewString(row.def, yamltree.Pos{}))
	return def
}

// number reads a size in bytes, or any other integer.
func (r reader) number(path string) int64 {
	row := r.row(path)
	if n, ok := readSize(r.tree.At(path)); ok && row.limits.allow(float64(n)) {
		return n
	}
	def, _ := readSize(yamltree.NewString(row.def, yamltree.Pos{}))
	return def
}

func (r reader) boolean(path string) bool {
	return boolean(r.tree.At(path), r.row(path).def == "true")
}

// word reads a value of an enumeration.
func (r reader) word(path string) string {
	row := r.row(path)
	if w, ok := readEnum(row, r.tree.At(path)); ok {
		return w
	}
	return row.def
}

// raw returns a mapping or list as JSON, or nil if there is none.
func (r reader) raw(path string) json.RawMessage {
	if v := r.tree.At(path); !v.IsNull() && v.Kind >= yamltree.List {
		return v.JSON()
	}
	return nil
}
