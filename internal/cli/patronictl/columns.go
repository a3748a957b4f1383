package patronictl

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/session"
)

// column is one column of list.
type column struct {
	// name in machine formats.
	name string
	// head in tables, when it differs.
	head  string
	right bool
	// optional columns are shown only when some member has a value.
	optional bool
	// cell returns null or "" for an empty one.
	cell func(c session.Cluster, m session.Member) pyjson.Value
	// pretty is the cell's text in tables, when it differs.
	pretty func(m session.Member) string
}

// columnsOf lists the columns to show; legacy: those of 3.0.4.
func columnsOf(c session.Cluster, extended, legacy bool) []column {
	var out []column
	if slices.ContainsFunc(c.All, func(m session.Member) bool { return m.Site != "" }) {
		out = append(out, column{name: "Site", cell: siteCell})
	}
	for _, col := range allColumns(legacy) {
		if !col.optional || extended || anyValue(c, col) {
			out = append(out, col)
		}
	}
	return out
}

func anyValue(c session.Cluster, col column) bool {
	return slices.ContainsFunc(c.All, func(m session.Member) bool { return m.Host != "" && !isEmpty(col.cell(c, m)) })
}

func allColumns(legacy bool) []column {
	cols := []column{
		{name: "Member", cell: func(_ session.Cluster, m session.Member) pyjson.Value { return pyjson.String(string(m.Name)) }},
		{name: "Host", cell: hostCell},
		{name: "Role", cell: func(c session.Cluster, m session.Member) pyjson.Value { return pyjson.String(c.Role(m)) }},
		{name: "State", cell: func(c session.Cluster, m session.Member) pyjson.Value { return pyjson.String(c.State(m)) }},
		{name: "TL", right: true, cell: timelineCell},
	}
	if legacy {
		cols = append(cols, column{name: "Lag in MB", right: true, cell: legacyLag})
	} else {
		cols = append(cols,
			column{name: "Receive LSN", right: true, cell: lsnCell("receive_lsn")},
			column{name: "Receive Lag", head: "Lag", right: true, cell: lagCell("receive_lsn")},
			column{name: "Replay LSN", right: true, cell: lsnCell("replay_lsn")},
			column{name: "Replay Lag", head: "Lag", right: true, cell: lagCell("replay_lsn")},
		)
	}
	cols = append(cols, column{name: "Pending restart", optional: true, cell: pendingCell})
	if !legacy {
		cols = append(cols, column{name: "Pending restart reason", optional: true, cell: reasonCell, pretty: prettyReason})
	}
	return append(cols,
		column{name: "Scheduled restart", optional: true, cell: func(_ session.Cluster, m session.Member) pyjson.Value {
			return pyjson.String(m.RestartSchedule())
		}},
		column{name: "Tags", optional: true, cell: tagsCell, pretty: prettyTags},
	)
}

func siteCell(_ session.Cluster, m session.Member) pyjson.Value { return pyjson.String(string(m.Site)) }

func hostCell(c session.Cluster, m session.Member) pyjson.Value {
	if m.Host != "" && duplicateHosts(c.All) {
		return pyjson.String(m.Address())
	}
	return pyjson.String(m.Host)
}

func timelineCell(_ session.Cluster, m session.Member) pyjson.Value {
	if m.Timeline == 0 {
		return pyjson.Value{}
	}
	return pyjson.Uint(uint64(m.Timeline))
}

// legacyLag is the lag column of 3.0.4. It is empty for the leader, and unknown for a member that publishes no
// position.
func legacyLag(c session.Cluster, m session.Member) pyjson.Value {
	switch {
	case m.Name == c.Leader.Name:
		return pyjson.Value{}
	case m.XLogLocation == 0:
		return pyjson.String("unknown")
	default:
		return c.LagMB(m.XLogLocation)
	}
}

func lsnCell(field string) func(session.Cluster, session.Member) pyjson.Value {
	return func(c session.Cluster, m session.Member) pyjson.Value {
		at := m.LSN(field)
		switch {
		case m.Name == c.Leader.Name:
			return pyjson.Value{}
		case at == 0:
			return pyjson.String("unknown")
		default:
			return pyjson.String(at.String())
		}
	}
}

func lagCell(field string) func(session.Cluster, session.Member) pyjson.Value {
	return func(c session.Cluster, m session.Member) pyjson.Value {
		at := m.LSN(field)
		if m.Name == c.Leader.Name || at == 0 {
			return pyjson.Value{}
		}
		return c.LagMB(at)
	}
}

func pendingCell(_ session.Cluster, m session.Member) pyjson.Value {
	if m.PendingRestart {
		return pyjson.String("*")
	}
	return pyjson.Value{}
}

func reasonCell(_ session.Cluster, m session.Member) pyjson.Value {
	return pyjson.String(strings.Join(m.PendingReasons(), "\n"))
}

// prettyReason hides values that would make the table unreadable.
func prettyReason(m session.Member) string {
	lines := m.PendingReasons()
	for i, line := range lines {
		if name, _, ok := strings.Cut(line, ": "); ok && len([]rune(line)) > 50 {
			lines[i] = name + ": [hidden - too long]"
		}
	}
	return strings.Join(lines, "\n")
}

func tagsCell(_ session.Cluster, m session.Member) pyjson.Value {
	if tags := m.Doc.Get("tags"); tags.IsObject() && len(tags.Keys()) > 0 {
		return tags
	}
	return pyjson.Value{}
}

func prettyTags(m session.Member) string {
	tags := tagsCell(session.Cluster{}, m)
	if isEmpty(tags) {
		return ""
	}
	return strings.TrimSpace(pyfmt.YAML(tags))
}

// flow puts a mapping on one line.
func flow(v pyjson.Value) pyjson.Value {
	if isEmpty(v) {
		return v
	}
	return pyjson.String(pyfmt.Flow(v))
}

func cellText(v pyjson.Value) string {
	if isEmpty(v) {
		return ""
	}
	return v.Text()
}

func isEmpty(v pyjson.Value) bool { return v.IsNull() || v.IsString() && v.Str() == "" }
