package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr"
)

// Standby is the section standby_cluster, as it applies to one member.
type Standby struct {
	// Remote has no host where WAL comes from an archive alone.
	Remote events.Upstream
	Slot   string
	// Recovery are settings of PostgreSQL for all members.
	Recovery map[string]string
	// Methods make the first copy; there is at least one.
	Methods []pgmgr.Method
}

func standbyKeys() []key {
	return []key{
		{
			path: "standby_cluster", typ: tSection,
			doc: "Makes the whole cluster follow a remote primary. Setting `host`, `port` or `restore_command` turns this on.",
		},
		{
			path: "standby_cluster.host",
			typ:  tString, fatal: true, doc: "The remote's host, or several with commas: the one that takes writes is followed.",
		},
		{path: "standby_cluster.port", typ: tScalar, def: "5432", fatal: true, doc: "Its port, or one for each host with commas."},
		{
			path: "standby_cluster.primary_slot_name",
			typ:  tString, fatal: true,
			doc: "The slot to stream through. The remote has to have it. The name is converted like a member's, so `DC-2` means `dc_2`.",
		},
		{
			path: "standby_cluster.restore_command",
			typ:  tString, fatal: true, doc: "Fetches the remote's WAL from an archive, on every member.",
		},
		{path: "standby_cluster.archive_cleanup_command", typ: tString, fatal: true, doc: "PostgreSQL's setting, on every member."},
		{
			path: "standby_cluster.recovery_min_apply_delay",
			typ:  tScalar, fatal: true, doc: "How long every member delays replay, in milliseconds or with a unit.",
		},
		{
			path: "standby_cluster.create_replica_methods", typ: tStrings, def: "basebackup",
			doc: "Methods to create any member, tried in order. They replace the members' own. Their sections are under `postgresql`.",
		},
	}
}

// followsRemote reports whether this is a standby cluster. That needs host, port or restore_command; the other keys
// alone have no effect.
func followsRemote(shared *yamltree.Node) bool {
	return events.SaysStandby(fmt.Appendf(nil, `{"standby_cluster":%s}`, shared.Get("standby_cluster").JSON()))
}

// decodeStandby is nil for a cluster with a primary of its own. pg is the member's merged section postgresql.
func decodeStandby(shared, pg *yamltree.Node) (*Standby, []Problem) {
	if !followsRemote(shared) {
		return nil, nil
	}
	t := shared.Get("standby_cluster")
	slot := events.SlotName(events.NodeName(scalarText(t.Get("primary_slot_name")))) // Patroni converts it like a member's name
	s := &Standby{Slot: slot, Recovery: map[string]string{}}
	s.Remote, _ = readRemote(t, "") // checkStandby has reported the problems
	for _, name := range []string{"restore_command", "archive_cleanup_command", "recovery_min_apply_delay"} {
		if v := scalarText(t.Get(name)); v != "" {
			s.Recovery[name] = v
		}
	}
	pg = pg.Clone()
	pg.Remove("create_replica_methods")
	var problems []Problem
	if list := t.Get("create_replica_methods"); !list.IsNull() {
		pg.Set("create_replica_methods", list.Pos, list)
		for _, name := range stringsOf(list) {
			if name != builtinCopy && pg.Get(name).IsNull() {
				problems = append(problems, problemAt(list.Pos, Warning, "standby_cluster.create_replica_methods",
					"names "+name+", which has no section and is left out", "write `"+name+":` with `command:` below postgresql"))
			}
		}
	}
	s.Methods = decodeCopyMethods(pg)
	return s, problems
}

func scalarText(t *yamltree.Node) string {
	if !t.IsScalar() {
		return ""
	}
	return settingText(t)
}

var (
	remoteHost = regexp.MustCompile(`^([\pL\pN_.-]+|/[^\n:]*)$`)
	applyDelay = regexp.MustCompile(`^(\d+(?:\.\d+)?) *(|us|ms|s|min|h|d)$`)
)

func standbyError(section *yamltree.Node, prefix, name, message, hint string) []Problem {
	return []Problem{problemWith(section.Get(name), Error, prefix+"standby_cluster."+name, message, hint)}
}

// readRemote pairs hosts with ports, as libpq does.
func readRemote(t *yamltree.Node, prefix string) (events.Upstream, []Problem) {
	up := events.Upstream{Name: events.RemoteName, Remote: true, Recovering: true}
	host, port := scalarText(t.Get("host")), scalarText(t.Get("port"))
	if host == "" && port == "" {
		return up, nil
	}
	hosts, ports := strings.Split(cmp.Or(host, "localhost"), ","), strings.Split(cmp.Or(port, "5432"), ",")
	if len(ports) != 1 && len(ports) != len(hosts) {
		return up, standbyError(t, prefix, "port",
			fmt.Sprintf("names %d ports, and host names %d", len(ports), len(hosts)), "write one port, or one for each host")
	}
	for i, h := range hosts {
		h = strings.Trim(strings.TrimSpace(h), "[]")
		if _, err := netip.ParseAddr(h); err != nil && !remoteHost.MatchString(h) {
			return up, standbyError(t, prefix, "host", "is not of the form host[,host...]",
				"write names or addresses alone; ports belong in `port`")
		}
		n, err := strconv.ParseUint(strings.TrimSpace(ports[i%len(ports)]), 10, 16)
		if err != nil || n == 0 {
			return up, standbyError(t, prefix, "port", "is not a port", "write a number between 1 and 65535")
		}
		up = up.Or(h, int(n))
	}
	return up, nil
}

// checkStandby refuses what PostgreSQL would not start with, and warns of a section that leaves the cluster writable.
func checkStandby(shared *yamltree.Node, prefix string) []Problem {
	t := shared.Get("standby_cluster")
	if !t.IsMap() || len(t.Keys) == 0 {
		return nil
	}
	if !followsRemote(shared) {
		return []Problem{problemAt(t.Pos, Warning, prefix+"standby_cluster",
			"has no host, port or restore_command, so this cluster takes writes",
			"name what it is to follow, or remove the section")}
	}
	_, problems := readRemote(t, prefix)
	if scalarText(t.Get("primary_slot_name")) != "" && !decodeDynamic(shared).UseSlots {
		problems = append(problems, problemAt(t.KeyPos("primary_slot_name"), Notice, prefix+"standby_cluster.primary_slot_name",
			"is used although postgresql.use_slots is false, unlike with Patroni", "remove it unless the remote has that slot"))
	}
	if delay := scalarText(t.Get("recovery_min_apply_delay")); delay != "" && !isApplyDelay(delay) {
		problems = append(problems, standbyError(t, prefix, "recovery_min_apply_delay", "is not a time of at most 24 days",
			"write milliseconds, or a number with ms, s, min, h, d")...)
	}
	return problems
}

func isApplyDelay(text string) bool {
	m := applyDelay.FindStringSubmatch(text)
	if m == nil {
		return false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	return err == nil && n*map[string]float64{"us": 1e-3, "": 1, "ms": 1, "s": 1e3, "min": 6e4, "h": 36e5, "d": 864e5}[m[2]] <= 1<<31-1
}

// RemoteOf returns the servers that a section standby_cluster, given as JSON, names. It has no Host if the section names
// none, or is invalid.
func RemoteOf(section []byte) events.Upstream {
	if t, err := yamltree.ParseJSON(section); err == nil {
		if up, problems := readRemote(t, ""); len(problems) == 0 {
			return up
		}
	}
	return events.Upstream{}
}
