package config

import "github.com/pgregent/regent/internal/config/yamltree"

// Container is the section regent.container: what the agent does where no service manager and no operator do it.
type Container struct {
	// EchoPostgresLog copies PostgreSQL's output to the agent's stderr.
	EchoPostgresLog bool
	// TLSDir has tls.crt and tls.key, and TLSCopy is the file that gets both. Either both are set, or none.
	TLSDir, TLSCopy string
}

const containerSection = "regent.container"

func containerKeys() []key {
	return []key{
		{path: containerSection, typ: tSection, doc: "For an agent in a container. The Helm chart sets these."},
		{path: "regent.container.echo_postgres_log", typ: tBool, def: "false", restart: true,
			doc: "Copy the new lines of `RUN_DIR/postgresql.log` to the agent's stderr, each second. Secrets in them are not hidden."},
		{path: "regent.container.tls_dir", typ: tPath, restart: true,
			doc: "A directory with `tls.crt`, `tls.key` and optionally `ca.crt`, such as a mounted Secret. Within 5 s of a change, " +
				"the agent renews `tls_copy`, and reloads its configuration and PostgreSQL. It ignores a certificate that doesn't match its key."},
		{path: "regent.container.tls_copy", typ: tPath, restart: true,
			doc: "The file in which the agent keeps that certificate and key, with mode 0600. Name it in `ssl_cert_file` and " +
				"`ssl_key_file`, because PostgreSQL may refuse the permissions of a mounted key."},
	}
}

func decodeContainer(root *yamltree.Node, wrong func(key, message, hint string)) Container {
	r := reader{localIndex, root.At(containerSection), containerSection}
	c := Container{EchoPostgresLog: r.boolean("echo_postgres_log"), TLSDir: r.text("tls_dir"), TLSCopy: r.text("tls_copy")}
	switch {
	case c.TLSDir != "" && c.TLSCopy == "":
		wrong("tls_dir", "needs tls_copy too", "name a file in a directory that the agent can write")
	case c.TLSDir == "" && c.TLSCopy != "":
		wrong("tls_copy", "needs tls_dir too", "name the directory with tls.crt and tls.key")
	}
	return c
}
