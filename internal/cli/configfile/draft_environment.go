package configfile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/config"
)

// externalStores are the sections that take the place of raft.
var externalStores = []string{"etcd3", "etcd", "consul", "kubernetes", "zookeeper", "exhibitor"}

// takeVariables keeps the settings of the PATRONI_* variables, except for those that an option or the running server decides.
func (d *draft) takeVariables(g generation, environ []string) (err error) {
	var decided []string
	if g.Scope != "" {
		decided = append(decided, "SCOPE")
	}
	if len(g.Partners) > 0 {
		decided = append(append(decided, "RAFT_SELF_ADDR", "RAFT_PARTNER_ADDRS"), externalStores...)
	}
	if d.running {
		decided = append(decided, "POSTGRESQL_DATA_DIR", "POSTGRESQL_CONFIG_DIR", "POSTGRESQL_BIN_DIR", "POSTGRESQL_LISTEN", "SUPERUSER_")
	}
	environ = slices.DeleteFunc(slices.Clone(environ), func(pair string) bool {
		return slices.ContainsFunc(decided, func(name string) bool { return strings.HasPrefix(pair, "PATRONI_"+strings.ToUpper(name)) })
	})
	d.given, err = pyfmt.Parse(config.FromEnvironment(environ))
	return err
}

func (d draft) hasExternalStore() bool { return slices.ContainsFunc(externalStores, d.given.Has) }

// overlay returns base with the values of top, at any depth.
func overlay(base, top pyjson.Value) pyjson.Value {
	switch {
	case top.IsNull():
		return base
	case !base.IsObject() || !top.IsObject():
		return top
	}
	out := pyjson.Object()
	for _, key := range slices.Concat(base.Keys(), top.Keys()) {
		out.Set(key, overlay(base.Get(key), top.Get(key)))
	}
	return out
}

// loginOptions returns how a connection was secured, by its parameters or libpq's variables. The agent needs the same to log in.
func loginOptions(params pgclient.Params, variable func(string) string) pyjson.Value {
	out := pyjson.Object()
	for key := range strings.FieldsSeq("sslmode sslcert sslkey sslpassword sslrootcert sslcrl sslcrldir gssencmode channel_binding " +
		"sslnegotiation") {
		out.SetText(key, cmp.Or(params[key], variable("PG"+strings.ToUpper(strings.ReplaceAll(key, "_", "")))))
	}
	return out
}
