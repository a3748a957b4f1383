package config

import "strings"

// promise is a setting that promises safety and that this release can't keep. It is an
// error wherever it asks for something: going on without would mean that an operator
// relies on a protection which isn't there (architecture, section 9).
type promise struct {
	path string
	// shared: a key of /config and bootstrap.dcs; otherwise one of the local file.
	// Keys of the postgresql section count in both.
	shared bool
	// asks reports whether the value, which is never null, asks for the protection.
	asks func(*tree) bool
	// why completes "is not implemented in this release: …".
	why  string
	hint string
}

// promises is the whole list. To implement one of them, delete its row and set the
// key's status in keys_*.go to honoured; partly, if some values are still refused.
func promises() []promise {
	return []promise{
		{"citus", false, hasContent, "Citus clusters are out of scope", "remove the section"},
	}
}

func hasContent(t *tree) bool {
	switch t.kind {
	case kindMap:
		return len(t.keys) > 0
	case kindList:
		return len(t.list) > 0
	default:
		b, ok := readBool(t)
		return t.text != "" && (b || !ok)
	}
}

// checkPromises reports every promise of t that can't be kept.
func checkPromises(t *tree, prefix string, shared bool) []Problem {
	var problems []Problem
	for _, p := range promises() {
		if p.shared != shared && !(p.shared && strings.HasPrefix(p.path, "postgresql.")) {
			continue
		}
		v := t.at(p.path)
		if v.isNull() || !p.asks(v) {
			continue
		}
		problem := problemAt(v.pos, Error, prefix+p.path, "is not implemented in this release: "+p.why, p.hint)
		if v.kind < kindList {
			problem.Value = v.display()
		}
		if row, ok := localIndex.row(p.path); ok && row.typ == tSecret {
			problem.Value = hidden
		}
		problems = append(problems, problem)
	}
	return problems
}
