package config

import (
	"net/netip"
	"regexp"
	"strings"
)

// Unsafe reports whether the problem allows unauthorized access. It is only a Notice, because such a file works, as it
// does with Patroni.
func (p Problem) Unsafe() bool { return p.kind == exposed }

// placeholder matches what samples and manuals have in the place of a password.
var placeholder = regexp.MustCompile(
	`(?i)^\W*(?:fix[-_ ]?me|todo|(?:change|replace)[-_ ]?(?:me|it|this)|x{3,}|(?:your|my)?[-_ ]?password|secret|zalando|rep-pass)[\W\d_]*$`)

// A raft.password needs this many characters, and this many different ones.
const (
	raftPasswordLength  = 16
	raftPasswordVariety = 6
)

// exposure reports an open REST port and passwords that can be guessed.
func (v *validator) exposure() {
	add := func(path, message, hint string) {
		p := v.problem(Notice, path, message, hint)
		p.kind = exposed
		v.append(p)
	}
	if v.c.REST.open() && !v.root.At("restapi.listen").IsNull() {
		add("restapi.listen",
			"accepts changes from the network without authentication: anybody who reaches it can run commands on all members",
			"set the same restapi.authentication on all members, or restapi.allowlist, or restapi.verify_client")
	}
	const random = "use a random one, for example from `openssl rand -hex 16`"
	for _, path := range []string{
		"restapi.authentication.password", "raft.password", "postgresql.authentication.superuser.password",
		"postgresql.authentication.replication.password", "postgresql.authentication.rewind.password",
	} {
		switch password := str(v.root.At(path), ""); {
		case password == "" || path == "raft.password" && (v.c.Store != "raft" || v.c.Raft.CertFile != ""):
		case placeholder.MatchString(password):
			add(path, "is a placeholder that anybody can guess", random)
		case path == "raft.password" && weak(password):
			add(path, "is weak: whoever guesses it can join the store and choose the leader",
				random+"; docs/security.md says how to change it")
		}
	}
	if users := v.root.At("bootstrap.users"); users != nil {
		for _, e := range users.Keys {
			if password := str(e.Value.Get("password"), ""); placeholder.MatchString(password) || password == "admin" {
				p := problemAt(e.Pos, Notice, "bootstrap.users."+e.Key, "has a password that anybody can guess, and a new cluster gets that role",
					"use another one, or delete a sample's entry, which Patroni 4 ignores; if the cluster has the role, change it there too")
				p.kind = exposed
				v.append(p)
			}
		}
	}
}

// open reports whether other hosts can make changes without authentication.
func (r REST) open() bool {
	addr, err := netip.ParseAddr(r.Listen.Host)
	if err == nil && addr.IsLoopback() || strings.EqualFold(r.Listen.Host, "localhost") {
		return false
	}
	limited := len(r.Allowlist) > 0 || r.AllowMembers
	for _, entry := range r.Allowlist {
		limited = limited && !strings.HasSuffix(entry, "/0")
	}
	return !limited && (r.Auth.Username == "" || r.Auth.Password.Reveal() == "") && (r.CertFile == "" || r.VerifyClient == "none")
}

func weak(password string) bool {
	different := map[rune]bool{}
	for _, r := range password {
		different[r] = true
	}
	return len(password) < raftPasswordLength || len(different) < raftPasswordVariety
}
