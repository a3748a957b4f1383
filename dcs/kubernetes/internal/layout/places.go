package layout

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/pgregent/regent/dcs"
)

// Home is one of a cluster's four objects.
type Home string

// The objects. Leader has the leader lock and the ledger.
const (
	Leader   Home = "leader"
	Config   Home = "config"
	Sync     Home = "sync"
	Failover Home = "failover"
)

// Cluster says how a cluster's objects are named.
type Cluster struct {
	Scope     string
	Endpoints bool
}

// Resource returns the resource of the four objects.
func (c Cluster) Resource() string {
	if c.Endpoints {
		return "endpoints"
	}
	return "configmaps"
}

// Name returns an object's name. The leader's Endpoints have the name of the Service that clients use.
func (c Cluster) Name(h Home) string {
	if h == Leader && c.Endpoints {
		return c.Scope
	}
	return c.Scope + "-" + string(h)
}

// A place is where Patroni keeps a key.
type place struct {
	home Home
	// names are the annotations. A single one holds the whole value. Several hold the fields of a JSON mapping.
	names []string
	// raw are the fields that are JSON texts, and not plain strings.
	raw []string
	// recurs is set if a former value often returns, as after a pause and a resume. An unchanged value then doesn't
	// show that the key wasn't written, so every other program's write of the object counts as a write of the key.
	// readHome exempts the sync key under a Regent leader.
	recurs bool
}

// places has Patroni's keys, except the leader key and the members' keys. All other keys are only in the ledger.
var places = map[string]place{
	dcs.KeyStatus:     {home: Leader, names: []string{"optime", "slots", "retain_slots"}, raw: []string{"optime", "slots", "retain_slots"}},
	dcs.KeyFailsafe:   {home: Leader, names: []string{"failsafe"}},
	dcs.KeyInitialize: {home: Config, names: []string{"initialize"}},
	dcs.KeyHistory:    {home: Config, names: []string{"history"}},
	dcs.KeyConfig:     {home: Config, names: []string{"config"}, recurs: true},
	dcs.KeySync:       {home: Sync, names: []string{"leader", "quorum", "sync_standby"}, raw: []string{"quorum"}, recurs: true},
	dcs.KeyFailover:   {home: Failover, names: []string{"leader", "member", "scheduled_at"}, recurs: true},
}

// Elsewhere reports whether the leader object alone is not enough to read a key.
func Elsewhere(key string) bool {
	p, ok := places[key]
	return ok && p.home != Leader || key == dcs.KeyTerm
}

// pick returns the key's annotations among an object's.
func (p place) pick(all map[string]string) map[string]string {
	out := map[string]string{}
	for _, name := range p.names {
		if text, ok := all[name]; ok {
			out[name] = text
		}
	}
	return out
}

// replace makes these the key's only annotations.
func (p place) replace(e Edits, annotations map[string]string) {
	for _, name := range p.names {
		e[name] = nil
		if text, ok := annotations[name]; ok {
			e[name] = &text
		}
	}
}

// annotate returns what Patroni is shown of a value.
func (p place) annotate(value []byte) map[string]string {
	valid := strings.ToValidUTF8(string(value), "?")
	if len(p.names) == 1 {
		return map[string]string{p.names[0]: valid}
	}
	var fields map[string]json.RawMessage
	_ = json.Unmarshal([]byte(valid), &fields) // anything but a mapping has no fields
	out := map[string]string{}
	for _, name := range p.names {
		var text string
		if json.Unmarshal(fields[name], &text) != nil {
			text = string(fields[name])
		}
		if text != "" {
			out[name] = text
		}
	}
	return out
}

// value is the inverse of annotate, as far as Patroni knows the value's fields.
func (p place) value(annotations map[string]string) []byte {
	if len(p.names) == 1 {
		return []byte(annotations[p.names[0]])
	}
	var fields [][]byte
	for _, name := range p.names {
		text, ok := annotations[name]
		if !ok {
			continue
		}
		field := []byte(text)
		if !slices.Contains(p.raw, name) || !json.Valid(field) {
			field, _ = json.Marshal(text) // a string always encodes
		}
		fields = append(fields, append([]byte(`"`+name+`":`), field...))
	}
	return slices.Concat([]byte("{"), bytes.Join(fields, []byte(",")), []byte("}"))
}

// InUse reports whether an object holds a cluster's state, or a Service's addresses.
func (o Object) InUse() bool {
	for _, p := range places {
		if len(p.pick(o.Annotations)) > 0 {
			return true
		}
	}
	return o.Annotations[ledgerName] != "" || len(o.Subsets) > 0
}
