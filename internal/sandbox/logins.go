package sandbox

import (
	"fmt"
	"path/filepath"
)

// Logins says how the agents log in to PostgreSQL. Except with OpenLogins, pg_hba admits each role only for its purpose,
// and this package's connection strings name a second superuser, dba, that the agents don't know.
type Logins string

// The ways to log in.
const (
	// OpenLogins admits every role from everywhere, with the passwords in patroni.yml.
	OpenLogins Logins = ""
	// PeerLogins admits the superuser only by peer on the Unix socket, which has no rule for replication.
	PeerLogins Logins = "peer"
	// PasswordFileLogins has the passwords only in ~/.pgpass.
	PasswordFileLogins Logins = "pgpass"
	// CertificateLogins has no passwords, but client certificates and sslmode verify-full.
	CertificateLogins Logins = "certs"
)

func (l Logins) client() string {
	if l == OpenLogins {
		return "postgres"
	}
	return "dba"
}

// role is a role of the agents, with its key in postgresql.authentication and its database in pg_hba.
type role struct{ name, key, database string }

func (s Setup) roles() []role {
	roles := []role{{"postgres", "superuser", "all"}, {"replicator", "replication", "replication"}}
	if s.Rejoin == RewindAsOwnRole {
		roles = append(roles, role{"rewinder", "rewind", "postgres"})
	}
	return roles
}

// certificateOf returns the file with a role's certificate and its key.
func (c *Cluster) certificateOf(r role) string { return filepath.Join(c.opt.Dir, r.name+".pem") }

// loginSettings returns pg_hba and authentication for the postgresql section.
func (n *Node) loginSettings() string {
	o, from := n.c.opt, n.machine.Clients()
	if n.listensEverywhere() {
		from = "all"
	}
	var logins, rules string
	for _, r := range o.roles() {
		proof, rule := fmt.Sprintf(", password: %q", n.c.secret), fmt.Sprintf("- host %s %s %s scram-sha-256\n", r.database, r.name, from)
		switch {
		case o.Logins == PeerLogins && r.key == "superuser" && o.Debian: // Debian's sample file has no password for it
			proof, rule = "", ""
		case o.Logins == PeerLogins && r.key == "superuser":
			rule = ""
		case o.Logins == PasswordFileLogins:
			proof = ""
		case o.Logins == CertificateLogins:
			proof = fmt.Sprintf(", sslmode: verify-full, sslrootcert: %s, sslcert: %s, sslkey: %[2]s", n.c.authorityFile(), n.c.certificateOf(r))
			rule = fmt.Sprintf("- hostssl %s %s %s cert\n", r.database, r.name, from)
		}
		logins += fmt.Sprintf("  %s: {username: %s%s}\n", r.key, r.name, proof)
		rules += rule
	}
	if o.Logins == OpenLogins {
		rules = fmt.Sprintf("- local all all scram-sha-256\n- host all all %s scram-sha-256\n- host replication all %[1]s scram-sha-256\n", from)
	} else {
		// The map takes any name, because a sandbox runs as any user. Only that user can reach the socket's directory.
		rules += fmt.Sprintf("- host all dba %s scram-sha-256\n- host replication dba %[1]s scram-sha-256\n", from) +
			"- local all postgres peer map=owner\npg_ident:\n- owner /.* postgres\n"
	}
	if o.Logins == PeerLogins {
		rules += "use_unix_socket: true\n"
	}
	return indented(2, "pg_hba:\n"+rules+"authentication:\n"+logins)
}

func (n *Node) sslParameters() string {
	if n.c.opt.Logins != CertificateLogins {
		return ""
	}
	return indented(4, fmt.Sprintf("ssl: 'on'\nssl_ca_file: %s\nssl_cert_file: %s\nssl_key_file: %[2]s",
		n.c.authorityFile(), n.certificateFile()))
}

// createRoles returns a post_bootstrap script that creates the roles whose passwords are not in patroni.yml.
func (n *Node) createRoles() string {
	sql := fmt.Sprintf("SET password_encryption = 'scram-sha-256'; CREATE USER dba SUPERUSER PASSWORD '%s';", n.c.secret)
	if n.c.opt.Logins == PasswordFileLogins {
		for _, r := range n.c.opt.roles()[1:] {
			sql += fmt.Sprintf(" CREATE USER %s PASSWORD '%s';", r.name, n.c.secret)
		}
	}
	return fmt.Sprintf("#!/bin/sh\nexec '%s/psql' -Xwq -d \"$1\" -c \"%s\"\n", n.c.opt.PGBin, sql)
}

func (n *Node) passwordFile() (lines string) {
	for _, r := range n.c.opt.roles() {
		lines += "*:*:*:" + r.name + ":" + n.c.secret + "\n"
	}
	return lines
}

// HomeDir holds the node's .pgpass. Before PostgreSQL 15, libpq ignores HOME, so the caller has to name this directory in
// /etc/passwd of the node's host.
func (n *Node) HomeDir() string { return filepath.Join(n.dir, "home") }

func (n *Node) homeVariable() []string {
	if n.c.opt.Logins != PasswordFileLogins {
		return nil
	}
	return []string{"HOME=" + n.HomeDir()}
}
