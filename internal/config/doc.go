// Package config reads the settings of one member: an unchanged patroni.yml, overridden by the PATRONI_* environment,
// and the dynamic configuration in the DCS.
//
//	FILE or DIRECTORY ─ YAML 1.1 ─┐
//	PATRONI_* environment ────────┴▶ tree ─▶ key table ─▶ Problems (Validate)
//	                                  │
//	                                  └────▶ Config ──┐
//	/config in the store ── JSON ───▶ Dynamic ────────┴▶ Effective ─▶ PostgreSQL's settings
//
// One table of keys (keys_*.go) gives each setting's type, default, variable and description, and says whether this
// release supports it. The checks, the list of unsupported settings, "did you mean" and the reference page all come
// from that table. A setting that asks for safety which this release can't give stops the agent at its start, because
// ignoring it would be worse. Package yamltree parses the texts.
//
// The package is pure, except that Load reads the given files and CheckHost inspects the host. It never reads the
// process's environment, changes no global and starts no goroutine. A reload is therefore just a second Load and a
// Diff.
package config
