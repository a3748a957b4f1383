package config

import (
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// controlled is a parameter that must be equal on all members. It is taken only from /config.
type controlled struct {
	name, def string
	// accept returns the value in its usual form, or false.
	accept func(*yamltree.Node) (string, bool)
	// wants completes "must be …".
	wants string
}

// controlledParameters returns them in the order of the command line. They follow listen_addresses, port and
// cluster_name, which are not configurable as parameters.
func controlledParameters() []controlled {
	return []controlled{
		{"wal_level", "replica", acceptWALLevel, "replica or logical"},
		{"hot_standby", "on", acceptOn, "on"},
		{"max_connections", "100", acceptFrom(25), "a number from 25"},
		{"max_wal_senders", "10", acceptFrom(3), "a number from 3"},
		{"max_prepared_transactions", "0", acceptFrom(0), "a number from 0"},
		{"max_locks_per_transaction", "64", acceptFrom(32), "a number from 32"},
		{"track_commit_timestamp", "off", acceptBool, "on or off"},
		{"max_replication_slots", "10", acceptFrom(4), "a number from 4"},
		{"max_worker_processes", "8", acceptFrom(2), "a number from 2"},
		{"wal_log_hints", "on", acceptBool, "on or off"},
	}
}

func acceptFrom(lo int64) func(*yamltree.Node) (string, bool) {
	return func(t *yamltree.Node) (string, bool) {
		n, ok := readInt(t)
		return strconv.FormatInt(n, 10), ok && n >= lo
	}
}

func acceptBool(t *yamltree.Node) (string, bool) {
	b, ok := readBool(t)
	if b {
		return "on", ok
	}
	return "off", ok
}

func acceptOn(t *yamltree.Node) (string, bool) {
	b, ok := readBool(t)
	return "on", ok && b
}

func acceptWALLevel(t *yamltree.Node) (string, bool) {
	s, _ := readText(t)
	switch strings.ToLower(s) {
	case "hot_standby", "replica":
		return "replica", true
	case "logical":
		return "logical", true
	}
	return "", false
}

// parameterMerge assigns each parameter to the file, the command line or the recovery settings, or drops it.
type parameterMerge struct {
	path           string // of the parameters, for messages
	version        int
	file, recovery map[string]string
	spelling       map[string]string         // lower case → key in file
	command        map[string]*yamltree.Node // lower case → shared value, wal_keep_* included
	problems       []Problem
}

func newParameterMerge(path string, version int) *parameterMerge {
	return &parameterMerge{
		path: path, version: version,
		file: map[string]string{}, recovery: map[string]string{},
		spelling: map[string]string{}, command: map[string]*yamltree.Node{},
	}
}

func (m *parameterMerge) note(at yamltree.Pos, sev Severity, name, value, message, hint string) {
	p := problemAt(at, sev, m.path+"."+name, message, hint)
	p.Value = value
	m.problems = append(m.problems, p)
}

func (m *parameterMerge) refuse(t *yamltree.Node, name, why, instead string) {
	m.note(t.Pos, Warning, name, t.Display(), "is refused, "+why+instead, "")
	m.problems[len(m.problems)-1].Refusal = why
}

// add takes one mapping of parameters, the shared one first.
func (m *parameterMerge) add(t *yamltree.Node, shared bool) {
	for _, e := range t.Entries() {
		name := strings.ToLower(e.Key)
		if e.Value.Kind >= yamltree.List {
			continue
		}
		value := ""
		if !e.Value.IsNull() {
			value = settingText(e.Value)
		}
		switch bad := pgconf.BadParameter(e.Key, value); {
		case bad != "":
			p := problemAt(e.Pos, Warning, m.path+"."+strconv.Quote(e.Key), bad+"; it is left out",
				"remove it, or write it as PostgreSQL's manual does")
			p.kind = unwritable
			m.problems = append(m.problems, p)
		case name == "listen_addresses" || name == "port":
			m.note(e.Pos, Notice, e.Key, e.Value.Display(), "has no effect, postgresql.listen of each member decides", "remove it")
		case name == "cluster_name":
			m.note(e.Pos, Notice, e.Key, e.Value.Display(), "has no effect, it is always the scope", "remove it")
		case isControlled(name):
			if shared {
				m.command[name] = e.Value
				continue
			}
			hint := "set it with edit-config"
			if strings.Contains(m.path, ".parameters_") {
				hint += ", under postgresql.parameters"
			}
			m.note(e.Pos, Notice, e.Key, e.Value.Display(), "has no effect here, all members must agree on it", hint)
		case isRecovery(name):
			m.addRecovery(name, e)
		default:
			m.addFile(e.Key, name, e.Value)
		}
	}
}

func (m *parameterMerge) addFile(written, name string, val *yamltree.Node) {
	if old, ok := m.spelling[name]; ok {
		delete(m.file, old)
	}
	m.spelling[name] = written
	if !val.IsNull() {
		m.file[written] = settingText(val)
	}
}

func isControlled(name string) bool {
	if name == "wal_keep_segments" || name == "wal_keep_size" {
		return true
	}
	return slices.ContainsFunc(controlledParameters(), func(c controlled) bool { return c.name == name })
}

// isRecovery reports whether a parameter used to be in recovery.conf.
func isRecovery(name string) bool {
	switch name {
	case "restore_command", "archive_cleanup_command", "recovery_end_command", "recovery_min_apply_delay",
		"promote_trigger_file", "trigger_file":
		return true
	}
	return refusedRecovery(name)
}

// refusedRecovery reports whether the agent controls a recovery setting. A member always follows the primary, on its
// latest timeline, without a target.
func refusedRecovery(name string) bool {
	switch name {
	case "standby_mode", "primary_conninfo", "primary_slot_name":
		return true
	}
	return name == "recovery_target" || strings.HasPrefix(name, "recovery_target_")
}

func (m *parameterMerge) addRecovery(name string, e yamltree.Entry) {
	value := e.Value.Display()
	if name == "primary_conninfo" {
		value = hidden
	}
	if refusedRecovery(name) {
		m.note(e.Pos, Notice, e.Key, value, "has no effect, a member always follows the primary on its latest timeline", "remove it")
		return
	}
	if name == "trigger_file" {
		name = "promote_trigger_file"
	}
	if _, ok := m.recovery[name]; ok || e.Value.IsNull() {
		return // recovery_conf wins
	}
	m.recovery[name] = settingText(e.Value)
}

// addRecoveryConf adds recovery_conf, without the settings that the agent controls.
func (m *parameterMerge) addRecoveryConf(settings map[string]string) {
	for name, value := range settings {
		name = strings.ToLower(name)
		if name == "trigger_file" {
			name = "promote_trigger_file"
		}
		if !refusedRecovery(name) {
			m.recovery[name] = value
		}
	}
}

func (m *parameterMerge) commandLine() []Param {
	var params []Param
	for _, c := range controlledParameters() {
		value := c.def
		if t := m.command[c.name]; !t.IsNull() {
			if v, ok := c.accept(t); ok {
				value = v
			} else {
				m.refuse(t, c.name, "it must be "+c.wants, "; "+c.def+" is used")
			}
		}
		params = append(params, Param{c.name, value})
	}
	return params
}

const walSegmentMB = 16

// keepWAL writes wal_keep_size or, before PostgreSQL 13, wal_keep_segments, converting
// the one that was given into the one that the server knows.
func (m *parameterMerge) keepWAL() {
	segments, okSegments := readInt(m.command["wal_keep_segments"])
	megabytes, okSize := readMegabytes(m.command["wal_keep_size"])
	okSegments = okSegments && segments >= 1
	okSize = okSize && megabytes >= walSegmentMB
	for _, given := range []struct {
		name string
		ok   bool
	}{{"wal_keep_segments", okSegments}, {"wal_keep_size", okSize}} {
		if t := m.command[given.name]; !t.IsNull() && !given.ok {
			m.refuse(t, given.name, "at least one segment (16MB) must be kept", "")
		}
	}
	if m.version > 0 && m.version < 130000 {
		switch {
		case okSegments:
		case okSize:
			segments = (megabytes + walSegmentMB - 1) / walSegmentMB
		default:
			segments = 8
		}
		m.file["wal_keep_segments"] = strconv.FormatInt(segments, 10)
		return
	}
	switch {
	case okSize:
	case okSegments && segments < 1<<40:
		megabytes = segments * walSegmentMB
	default:
		megabytes = 8 * walSegmentMB
	}
	m.file["wal_keep_size"] = strconv.FormatInt(megabytes, 10) + "MB"
}

// readMegabytes takes a size, or a bare number of megabytes, PostgreSQL's unit of
// wal_keep_size. Fractions of a megabyte are cut off.
func readMegabytes(t *yamltree.Node) (int64, bool) {
	if n, ok := readInt(t); ok {
		return n, true
	}
	n, ok := readSize(t)
	return n >> 20, ok
}

// Setter says who sets a PostgreSQL parameter.
type Setter int

// These are the possible setters.
const (
	SetByAgent Setter = iota
	SetByAll          // in /config
	SetByMember
)

// WhoSets returns who sets a PostgreSQL parameter.
func WhoSets(name string) Setter {
	name = strings.ToLower(name)
	switch name {
	case "listen_addresses", "port", "cluster_name", "data_directory", "config_file", "hba_file", "ident_file",
		"hot_standby":
		return SetByAgent
	}
	switch {
	case refusedRecovery(name):
		return SetByAgent
	case isControlled(name):
		return SetByAll
	}
	return SetByMember
}
