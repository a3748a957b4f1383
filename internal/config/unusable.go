package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pgregent/regent/events"
)

// maxRoleName is how many bytes of a role's name PostgreSQL keeps.
const maxRoleName = 63

// Unusable reports whether the problem is a name or password that can't be used everywhere it is needed. It is only a
// Notice, because an existing member must still be able to start.
func (p Problem) Unusable() bool { return p.kind == unusable }

// misfit is a value that would be altered somewhere it is sent to.
type misfit struct {
	path, why, hint string
	// shared is set if all members have the same value, so a joining member has no choice.
	shared bool
}

// RefuseUnusable returns an error if a new member must not start with its names or passwords. A new member has no data,
// and has never been in the cluster.
func RefuseUnusable(c *Config, clusterExists bool) error {
	var reasons []string
	for _, m := range c.misfits() {
		subject := m.path
		if m.path == "name" {
			subject = fmt.Sprintf("the member's name %q", c.Name)
		}
		if !m.shared || !clusterExists {
			reasons = append(reasons, fmt.Sprintf("%s %s; %s", subject, m.why, m.hint))
		}
	}
	if reasons == nil {
		return nil
	}
	return fmt.Errorf("%s (see docs/reference/limits.md)", strings.Join(reasons, ". "))
}

// unusable reports the misfits that have no other finding yet.
func (v *validator) unusable() {
	for _, m := range v.c.misfits() {
		if slices.ContainsFunc(v.problems, func(p Problem) bool { return p.Path == m.path && p.Severity > Notice }) {
			continue
		}
		who := "member"
		if m.shared {
			who = "cluster"
		}
		p := v.problem(Notice, m.path, m.why+"; a new "+who+" with it is refused", m.hint)
		p.kind = unusable
		v.append(p)
	}
}

func (c *Config) misfits() (all []misfit) {
	add := func(path, why, hint string, shared bool) {
		if why != "" {
			all = append(all, misfit{path, why, hint, shared})
		}
	}
	const plain = "use letters, digits, - and _"
	if why := events.WhyNeverSync(c.Name); why != "" {
		add("name", why+", so this member can't be a synchronous standby", "choose another name", false)
	}
	add("scope", c.whyNoKey(c.Scope), plain, true)
	add("namespace", c.whyNoKey(c.Namespace), plain, true)
	for _, role := range []string{"superuser", "replication", "rewind"} {
		path := "postgresql.authentication." + role
		add(path+".username", whyNoRole(str(c.root.At(path+".username"), "")), "choose another role", true)
		if strings.ContainsAny(str(c.root.At(path+".password"), ""), "\r\n\x00") {
			add(path+".password", "contains a line break or a zero byte, which a password file can't hold",
				"remove it; a YAML block (|) and most files end with a line break", false)
		}
	}
	return all
}

// whyNoKey checks a part of the path of the cluster's keys.
func (c *Config) whyNoKey(path string) string {
	isDots := func(part string) bool { return part == "." || part == ".." }
	switch {
	case !utf8.ValidString(path):
		return "is not valid UTF-8, which the REST API needs"
	case strings.ContainsFunc(path, unicode.IsControl):
		return "contains a control character, which can't be part of a key or a command line"
	case c.Store == "consul" && slices.ContainsFunc(strings.Split(path, "/"), isDots):
		return "has . or .. as a part, which means another path in Consul's URLs"
	}
	return ""
}

func whyNoRole(name string) string {
	switch {
	case strings.ContainsFunc(name, unicode.IsControl):
		return "contains a control character, which a password file or pg_hba.conf can't hold"
	case len(name) > maxRoleName:
		return fmt.Sprintf("has %d bytes, and PostgreSQL cuts a role's name after %d", len(name), maxRoleName)
	case strings.HasPrefix(name, "pg_") || name == "public" || name == "none":
		return "is a role name that PostgreSQL reserves"
	}
	return ""
}

// Idle reports whether the problem is a key that has no effect.
func (p Problem) Idle() bool {
	return p.kind == unknownKey || strings.Contains(p.Message, "has no effect")
}
