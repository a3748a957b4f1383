package pgmgr

import (
	"maps"
	"slices"
	"strings"
)

// Own holds the settings that apply to only one role.
type Own struct {
	// Parameters are merged over the common ones.
	Parameters map[string]string
	// PgHBA and PgIdent, if not empty, replace the common ones.
	PgHBA, PgIdent []string
}

func (o Own) empty() bool { return len(o.Parameters)+len(o.PgHBA)+len(o.PgIdent) == 0 }

// DiffersByRole reports whether a server that changes its role needs another configuration.
func (c Config) DiffersByRole() bool { return !c.Primary.empty() || !c.Replica.empty() }

// OfRole returns the configuration of a server in that role. The role's own recovery settings override the common
// recovery_conf.
func (c Config) OfRole(role Role) Config { return c.withOwn(role).withHeldParameters() }

func (c Config) withOwn(role Role) Config {
	own := c.Replica
	if role == RolePrimary {
		own = c.Primary
	}
	c.Primary, c.Replica = Own{}, Own{}
	if len(own.PgHBA) > 0 {
		c.PgHBA = own.PgHBA
	}
	if len(own.PgIdent) > 0 {
		c.PgIdent = own.PgIdent
	}
	if len(own.Parameters) == 0 {
		return c
	}
	without := func(all map[string]string) map[string]string {
		all = maps.Clone(all)
		maps.DeleteFunc(all, func(name, _ string) bool {
			return slices.ContainsFunc(slices.Collect(maps.Keys(own.Parameters)), func(o string) bool { return strings.EqualFold(o, name) })
		})
		return all
	}
	c.RecoveryConf = without(c.RecoveryConf)
	if c.Parameters = without(c.Parameters); c.Parameters == nil {
		c.Parameters = map[string]string{}
	}
	maps.Copy(c.Parameters, own.Parameters)
	return c
}

// Role is what the generated configuration is written for.
type Role string

// The roles.
const (
	RolePrimary Role = "primary"
	RoleReplica Role = "replica"
)

// heldParameters are those that a held server gets, whatever is configured.
func (c Config) heldParameters() map[string]string {
	held := map[string]string{"archive_command": ""}
	if c.DataVersion() >= 15 {
		held["archive_library"] = ""
	}
	return held
}

func (c Config) withHeldParameters() Config {
	if !c.Held {
		return c
	}
	params := c.heldParameters()
	for name, value := range c.Parameters {
		if _, forced := params[strings.ToLower(name)]; !forced {
			params[name] = value
		}
	}
	c.Parameters = params
	return c
}
