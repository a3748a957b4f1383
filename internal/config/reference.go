package config

import (
	"cmp"
	"fmt"
	"strings"
)

// Reference returns the reference of all settings as Markdown. It is generated from the tables that the agent itself
// uses.
func Reference() string {
	var b strings.Builder
	b.WriteString("# Settings\n\n" +
		"Generated from the tables in internal/config; change them there.\n\n" +
		"A member reads the same `patroni.yml` as Patroni. It can also read a directory of such files, which are merged in the order\n" +
		"of their names. `PATRONI_…` environment variables override the file.\n\n" +
		"Settings that all members share are in the dynamic configuration, the key `/config` in the DCS. Change them with\n" +
		"`regent edit-config` or `PATCH /config`. The section `bootstrap.dcs` holds their first values. `regent config explain KEY`\n" +
		"shows where a setting's value comes from.\n\n" +
		"Like Patroni, Regent reads YAML 1.1. Unless they are quoted, `on`, `off`, `yes` and `no` are booleans, `0644` is 420, and\n" +
		"`1:30` is 90. Times are in seconds, with fractions allowed, or have a unit (`us ms s min h d`). Sizes are in bytes, or have\n" +
		"a unit (`B kB MB GB TB`). The agent logs unknown keys in one line.\n\n" +
		"Save the file as UTF-8. A byte order mark and Windows line endings are accepted, and so is UTF-16 with a byte order mark.\n\n" +
		"The column *Works* says whether Regent supports a setting:\n\n" +
		"* **yes**\n" +
		"* **no, with a warning**: it is ignored. `regent config validate` fails, and the agent warns when it starts.\n" +
		"* **refused unless off**: it promises safety that Regent cannot give, so the agent does not start with it.\n" +
		"* **no meaning here**: it tunes Patroni's Python runtime.\n\n")
	b.WriteString("## The file of a member\n\n")
	writeTable(&b, localIndex, "")
	b.WriteString("\n" +
		"A key marked ↻ needs [a restart of the agent](../by-hand-operate.md#settings-that-need-a-restart-of-the-agent).\n" +
		"All others take effect on a reload (SIGHUP or `POST /reload`).\n")
	b.WriteString("\n## Shared by all members: `/config`\n\n")
	b.WriteString(
		"Keys under `postgresql` can be set here too, except for addresses, paths and credentials. A member's own value overrides them.\n\n")
	writeTable(&b, dynamicIndex, "postgresql.")
	b.WriteString("\n## Parameters that all members agree on\n\n")
	b.WriteString("Taken from `postgresql.parameters` of `/config` only, and given to PostgreSQL on its command line.\n\n")
	b.WriteString("| Parameter | Default | Accepted |\n|---|---|---|\n")
	b.WriteString("| `listen_addresses`, `port` | from `postgresql.listen` | never set by hand |\n")
	b.WriteString("| `cluster_name` | `scope` | never set by hand |\n")
	for _, c := range controlledParameters() {
		fmt.Fprintf(&b, "| `%s` | `%s` | %s |\n", c.name, c.def, c.wants)
	}
	b.WriteString("| `wal_keep_size` | `128MB` | at least 16MB; `wal_keep_segments` means the same in segments of 16MB |\n")
	b.WriteString("\nWith PostgreSQL 19 and later the default of `max_locks_per_transaction` is `128`, as in PostgreSQL itself.\n")
	return b.String()
}

// writeTable prints the rows of an index, except those under skip.
func writeTable(b *strings.Builder, x *keyIndex, skip string) {
	b.WriteString("| Key | Type | Default | Variable | Works | Meaning |\n|---|---|---|---|---|---|\n")
	for _, k := range x.rows {
		if skip != "" && strings.HasPrefix(k.path, skip) && k.path != "postgresql.use_slots" {
			continue
		}
		section, _, below := strings.Cut(k.path, ".")
		foreign := wayFrom(section) != "" // a store that only Patroni supports, so its keys are not listed
		if foreign && below {
			continue
		}
		name, env, kind := "`"+k.path+"`", "", k.typ.String()
		if k.restart && k.typ != tSection {
			name += " ↻"
		}
		if k.env != "" {
			env = "`" + envPrefix + k.env + "`"
		}
		if k.typ == tEnum {
			kind = strings.Join(k.enum, ", ")
		}
		if k.limits != nil {
			kind += limitNote(*k.limits)
		}
		works := k.status.String()
		if k.typ == tSection {
			works = ""
		}
		if foreign {
			works = "no, refused: [change the store](../from-patroni.md#from-another-store)"
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s | %s |\n", name, kind, escapeCell(cmp.Or(k.defFrom, k.def)), env, works, escapeCell(k.doc))
	}
}

func limitNote(l limits) string {
	switch {
	case l.hi >= 1<<62 && l.lo <= 0.001:
		return ""
	case l.hi >= 1<<62:
		return fmt.Sprintf(", from %.0f", l.lo)
	default:
		return fmt.Sprintf(", %s to %s", plainNumber(l.lo), plainNumber(l.hi))
	}
}

func escapeCell(s string) string { return strings.ReplaceAll(s, "|", `\|`) }
