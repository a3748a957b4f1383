package config

import (
	"slices"
	"strings"
)

// targetPath is the section of the store that the cluster is to be moved to.
const targetPath = "regent.dcs_target"

// Target returns this configuration with its store replaced by regent.dcs_target. It returns false if the file names no
// target.
func (c *Config) Target() (*Config, bool) {
	t := c.root.At(targetPath)
	if !t.IsMap() || len(t.Keys) == 0 {
		return nil, false
	}
	root := c.root.Clone()
	for _, name := range storeNames() {
		root.Remove(name)
	}
	for _, e := range t.Keys {
		root.Set(e.Key, e.Pos, e.Value)
	}
	root.Get("regent").Remove("dcs_target")
	return decodeConfig(c.Source, normalizeLocal(root), c.displacedRunDir), true
}

// target validates the target's section like that of an active store.
func (v *validator) target(s Support) {
	c, ok := v.c.Target()
	if !ok {
		return
	}
	if len(c.Stores) != 1 || !slices.Contains(s.Stores, c.Stores[0]) {
		v.add(Error, targetPath, "must hold the section of exactly one store that is built in", "for example `etcd3: {hosts: [...]}`")
		return
	}
	if v.c.Store == "kubernetes" || c.Store == "kubernetes" {
		v.add(Error, targetPath, "can't be used from or to Kubernetes, because the Service follows the primary only on that store",
			"move the data with a standby cluster")
		return
	}
	inner := validator{c: c, root: c.root}
	inner.store(s)
	for _, p := range inner.problems {
		if p.Severity == Error {
			p.Path = targetPath + "." + p.Path
			v.append(p)
		}
	}
}

// targetKeys are the rows of the stores' sections below regent.dcs_target.
func targetKeys() []key {
	rows := []key{{
		path: targetPath, typ: tSection,
		doc: "The DCS to migrate to, in the same form as the file's own DCS section. " +
			"See [the migration](../by-hand-operate.md#migrate-to-another-dcs).",
	}}
	for _, k := range storeKeys() {
		if section, _, _ := strings.Cut(k.path, "."); !slices.Contains([]string{"raft", "etcd3", "consul"}, section) {
			continue
		}
		if k.status == moot {
			continue
		}
		if k.typ != tSection {
			k.doc = "As `" + k.path + "`."
		}
		k.path, k.env, k.restart = targetPath+"."+k.path, "", false
		rows = append(rows, k)
	}
	return rows
}
