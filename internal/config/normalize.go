package config

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Old key names are replaced by the current ones before anything else reads a tree, so no other code needs to know
// them. The positions remain those of the old names.

// rename moves old to new in a mapping. keepNew decides who wins when both are there.
func rename(t *yamltree.Node, old, name string, keepNew bool) {
	v := t.Get(old)
	if v == nil {
		return
	}
	at := t.KeyPos(old)
	if t.Get(name) == nil {
		t.Rename(old, name)
		return
	}
	t.Remove(old)
	if !keepNew {
		t.Set(name, at, v)
		t.SetWrittenAs(name, old)
	}
}

// normalizeLocal returns a copy of a local configuration with current key names. bootstrap.dcs is unchanged, because it
// is written to the store as it is.
func normalizeLocal(t *yamltree.Node) *yamltree.Node {
	t = t.Clone()
	if pg := t.Get("postgresql"); pg.IsMap() {
		if t.Get("name") == nil && pg.Get("name").IsScalar() {
			t.Set("name", pg.KeyPos("name"), pg.Get("name"))
			t.SetWrittenAs("name", "postgresql.name")
		}
		pg.Remove("name")
		liftCredentials(pg)
		normalizePostgresql(pg)
	}
	for _, section := range []string{"restapi", "ctl"} {
		splitAuth(t.Get(section))
	}
	rename(t.Get("bootstrap"), "post_init", "post_bootstrap", true)
	for _, section := range []string{"etcd", "etcd3"} {
		rename(t.Get(section), "discovery_srv", "srv", true)
		rename(t.Get(section), "srv_domain", "srv", true)
	}
	if zk := t.Get("zookeeper"); zk.IsMap() && zk.Get("exhibitor") != nil && t.Get("exhibitor") == nil {
		t.Set("exhibitor", zk.KeyPos("exhibitor"), zk.Get("exhibitor"))
		zk.Remove("exhibitor")
	}
	return t
}

// liftCredentials moves postgresql.superuser and similar keys under authentication. The old name of the rewind role
// also turned pg_rewind on.
func liftCredentials(pg *yamltree.Node) {
	if pg.Get("authentication") != nil {
		return
	}
	auth := yamltree.NewMap(pg.Pos)
	for _, r := range []struct{ old, name string }{{"superuser", "superuser"}, {"replication", "replication"}, {"pg_rewind", "rewind"}} {
		v := pg.Get(r.old)
		if !v.IsMap() {
			continue
		}
		auth.Set(r.name, pg.KeyPos(r.old), v)
		auth.SetWrittenAs(r.name, r.old)
		pg.Remove(r.old)
		if r.old == "pg_rewind" && pg.Get("use_pg_rewind") == nil {
			pg.Set("use_pg_rewind", v.Pos, yamltree.NewBool(true, v.Pos))
		}
	}
	if len(auth.Keys) > 0 {
		pg.Set("authentication", auth.Keys[0].Pos, auth)
		pg.SetWrittenAs("authentication", yamltree.NotWritten)
	}
}

// splitAuth turns `auth: user:password` into an authentication section.
func splitAuth(section *yamltree.Node) {
	if !section.IsMap() || !section.Get("auth").IsScalar() || section.Get("authentication") != nil {
		return
	}
	auth := section.Get("auth")
	user, password, ok := strings.Cut(auth.Text, ":")
	if !ok {
		return
	}
	m := yamltree.NewMap(auth.Pos)
	m.Set("username", auth.Pos, yamltree.NewString(user, auth.Pos))
	m.Set("password", auth.Pos, yamltree.NewString(password, auth.Pos))
	m.SetWrittenAs("username", yamltree.NotWritten)
	m.SetWrittenAs("password", yamltree.NotWritten)
	section.Set("authentication", section.KeyPos("auth"), m)
	section.SetWrittenAs("authentication", "auth")
	section.Remove("auth")
}

// normalizePostgresql renames inside a postgresql section, local or shared, in place.
func normalizePostgresql(pg *yamltree.Node) {
	rename(pg, "create_replica_method", "create_replica_methods", true)
}

// normalizeDynamic returns a copy of a dynamic configuration with current key names.
func normalizeDynamic(t *yamltree.Node) *yamltree.Node {
	t = t.Clone()
	rename(t, "master_start_timeout", "primary_start_timeout", true)
	rename(t, "master_stop_timeout", "primary_stop_timeout", true)
	if v := t.Get("standby_cluster"); v != nil && slices.Contains([]string{"false", `""`, "0", "[]"}, string(v.JSON())) {
		t.Remove("standby_cluster") // as in Python, these mean none
	}
	// With several spellings of slots the longest name wins.
	rename(t, "permanent_slots", "slots", false)
	rename(t, "permanent_replication_slots", "slots", false)
	normalizePostgresql(t.Get("postgresql"))
	return t
}
