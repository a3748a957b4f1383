package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Container is the section regent.container: what the agent does where no service manager and no operator do it.
type Container struct {
	// EchoPostgresLog copies PostgreSQL's output to the agent's stderr.
	EchoPostgresLog bool
	// TLSDir has tls.crt and tls.key, and TLSCopy is the file that gets both. Either both are set, or none.
	TLSDir, TLSCopy string
	// PasswordsDir has files that override the passwords. See MountedPasswords.
	PasswordsDir string
	// Dynamic is the declared part of the dynamic configuration as JSON, or empty if the file has no declaration. See Declare.
	Dynamic string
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
		{path: "regent.container.passwords_dir", typ: tPath, restart: true,
			doc: "A directory with `superuser-password`, `replication-password` and `restapi-password`, such as a mounted Secret. " +
				"They override the file and the variables, and the agent reloads when they change. **A primary gives them to the two roles.**"},
		{path: declaredInFile, typ: tFree, restart: true,
			doc: "Settings of the dynamic configuration. When the agent starts, it applies [what has changed here]" +
				"(chart.md#the-dynamic-configuration). It refuses to start with an unknown key or an invalid value."},
	}
}

func decodeContainer(root *yamltree.Node, wrong func(key, message, hint string)) Container {
	r := reader{localIndex, root.At(containerSection), containerSection}
	c := Container{EchoPostgresLog: r.boolean("echo_postgres_log"), TLSDir: r.text("tls_dir"), TLSCopy: r.text("tls_copy")}
	c.PasswordsDir = r.text("passwords_dir")
	if declared := root.At(declaredInFile); declared.IsMap() {
		c.Dynamic = string(declared.JSON())
	}
	switch {
	case c.TLSDir != "" && c.TLSCopy == "":
		wrong("tls_dir", "needs tls_copy too", "name a file in a directory that the agent can write")
	case c.TLSDir == "" && c.TLSCopy != "":
		wrong("tls_copy", "needs tls_dir too", "name the directory with tls.crt and tls.key")
	}
	return c
}

// MountedPasswords reads regent.container.passwords_dir. The keys are the variables that the files override, without their
// prefix. A missing or empty file overrides nothing. As in a variable, white space at the ends will not count.
func MountedPasswords(dir string) (map[string]string, error) {
	passwords := map[string]string{}
	for _, f := range []struct{ name, variable string }{
		{"superuser-password", "SUPERUSER_PASSWORD"}, {"replication-password", "REPLICATION_PASSWORD"}, {"restapi-password", "RESTAPI_PASSWORD"},
	} {
		text, err := os.ReadFile(filepath.Join(dir, f.name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if len(text) > 0 {
			passwords[f.variable] = string(text)
		}
	}
	return passwords, nil
}

// HasPasswords reports whether the configuration has these MountedPasswords.
func (c *Config) HasPasswords(mounted map[string]string) bool {
	tree, _ := environmentTree(mounted)
	return !patchTree(c.root.Clone(), tree)
}
