package config

import (
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// PgBouncer is the pooler on this host that follows the primary. Without one it is zero.
type PgBouncer struct {
	// Admin has the console of each of its processes. A Host that begins with a slash is a socket's directory.
	Admin    []Address
	Username string
	Password Secret
	// File is written for pgbouncer.ini to include.
	File      string
	Databases []PooledDatabase
	// Members are the REST APIs to contact first, as scheme://host:port.
	Members                    []string
	DrainTimeout, PauseTimeout time.Duration
	// Ephemeral is set if the members are not to miss the sidecar after a clean stop.
	Ephemeral bool
}

// PooledDatabase is a line of PgBouncer's section [databases], without host and port.
type PooledDatabase struct{ Name, Options string }

const pgbouncerSection = "regent.pgbouncer"

// SidecarUser is the name that goes with regent.sidecar_password.
const SidecarUser = "sidecar"

func pgbouncerKeys() []key {
	return []key{
		{path: "regent.sidecar_password", typ: tSecret, doc: "On a member: a password of the user `sidecar` for the REST API. " +
			"It lets a PgBouncer's sidecar hear of planned changes, and allows nothing else. The sidecar has it in `ctl.authentication`."},
		{path: "regent.pgbouncer", typ: tSection, fatal: true,
			doc: "A PgBouncer on this host, which the agent or [`regent pgbouncer`](cli.md#regent-pgbouncer) points to the primary and pauses " +
				"for planned changes."},
		{path: "regent.pgbouncer.admin", typ: tStrings, fatal: true, def: "127.0.0.1:6432",
			doc: "Its admin console, as `host:port` or `/socket/directory:port`. List one for each process that includes the file. " +
				"Processes that share a port (`so_reuseport`) must be given by their sockets."},
		{
			path: "regent.pgbouncer.username", typ: tString, fatal: true, def: "pgbouncer",
			doc: "One of its `admin_users`. `pgbouncer` needs no password on the socket, for the user that PgBouncer runs as.",
		},
		{path: "regent.pgbouncer.password", typ: tSecret, fatal: true, doc: "That user's password."},
		{path: "regent.pgbouncer.file", typ: tPath, fatal: true, doc: "The file that Regent writes. Its directory must be writable, " +
			"and `pgbouncer.ini` must have `%include FILE` under `[databases]`. Required."},
		{path: "regent.pgbouncer.databases", typ: tStrings, fatal: true, doc: "The database entries, without host and port, " +
			"such as `app` or `reports = dbname=app pool_size=5`. With `\"*\"` the whole PgBouncer is paused. Required."},
		{
			path: "regent.pgbouncer.members", typ: tStrings, fatal: true, def: "this member",
			doc: "The REST APIs of some members, as `host:port` or URLs. The other members are discovered. " +
				"Credentials and TLS come from the section `ctl`.",
		},
		{path: "regent.pgbouncer.drain_timeout", typ: tSeconds, fatal: true, def: "3", limits: between(0.1,
			600), doc: "How long a planned change waits for open transactions, at most `regent.stop_wait`. After that they fail. " +
			"New transactions wait meanwhile."},
		{
			path: "regent.pgbouncer.pause_timeout", typ: tSeconds, fatal: true, def: "30",
			limits: between(0.2, 3600), doc: "After this long pools are resumed, whether or not there is a primary.",
		},
		{path: "regent.pgbouncer.ephemeral", typ: tBool, def: "false", doc: "For hosts or containers that come and go: after a clean " +
			"stop, the members [don't report the sidecar as missing](../connect.md#retire-a-pgbouncer)."},
	}
}

var (
	pooledForm     = regexp.MustCompile(`^(\*|\w[\w.-]*)(?:[ \t]*=|[ \t]|$)((?:[ \t]*\w+[ \t]*=[ \t]*(?:(?:'[^'\r\n]*')+|[^\s']+))*)$`)
	pooledReserved = regexp.MustCompile(`(?:^|\s)(host|port|password)\s*=`)
)

// decodePgBouncer decodes the section. It calls wrong for each value that it leaves out, with the key inside the
// section.
func decodePgBouncer(root *yamltree.Node, wrong func(key, message, hint string)) (p PgBouncer) {
	t := root.At(pgbouncerSection)
	if t.IsNull() {
		return p
	}
	r := reader{localIndex, t, pgbouncerSection}
	p.Username, p.Password, p.File = r.text("username"), secret(t.Get("password")), r.text("file")
	p.DrainTimeout, p.PauseTimeout = r.seconds("drain_timeout"), r.seconds("pause_timeout")
	p.Ephemeral = r.boolean("ephemeral")
	if !filepath.IsAbs(p.File) {
		wrong("file", "is not an absolute path", "name the file that pgbouncer.ini includes, for example /var/lib/regent/databases.ini")
	}
	if p.PauseTimeout <= p.DrainTimeout {
		wrong("pause_timeout", "is not above drain_timeout", "leave time for the change itself")
	}
	consoles := stringsOf(t.Get("admin"))
	if len(consoles) == 0 {
		consoles = []string{r.row("admin").def}
	}
	for _, text := range consoles {
		host, port, ok := splitPort(text, 6432)
		if at := (Address{Host: unbracket(host), Port: port}); !ok || host == "" ||
			strings.ContainsAny(host, "=@") || strings.Contains(text, "://") {
			wrong("admin", "is not an address",
				"write 127.0.0.1:6432 or /var/run/postgresql:6432; username and password have keys of their own")
		} else if !slices.Contains(p.Admin, at) {
			p.Admin = append(p.Admin, at)
		}
	}
	p.Members = decodeMembers(t, wrong)
	p.Databases = decodePooled(stringsOf(t.Get("databases")), func(message, hint string) { wrong("databases", message, hint) })
	return p
}

func decodeMembers(section *yamltree.Node, wrong func(key, message, hint string)) (all []string) {
	for _, text := range stringsOf(section.Get("members")) {
		if at, ok := readMemberURL(text); ok {
			all = append(all, at)
		} else {
			wrong("members", "has an entry that is not the address of a REST API",
				"write 10.0.0.11:8008 or https://pg1:8008; credentials belong in ctl.authentication")
		}
	}
	return all
}

func readMemberURL(text string) (string, bool) {
	if !strings.Contains(text, "://") {
		at, ok := readAddress(text, 8008)
		if !ok {
			return "", false
		}
		text = "http://" + at.String()
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return "", false
	}
	return u.Scheme + "://" + u.Host, true
}

func decodePooled(lines []string, wrong func(message, hint string)) (all []PooledDatabase) {
	if len(lines) == 0 {
		wrong("names no database", "for example `databases: [app]`")
	}
	for i, line := range lines {
		part := pooledForm.FindStringSubmatch(strings.TrimSpace(line))
		switch {
		case part == nil:
			wrong(fmt.Sprintf("can't be read at entry %d", i+1), "write `NAME` or `NAME = key=value key=value`")
		case pooledReserved.MatchString(part[2]):
			wrong("gives "+part[1]+" a host, port or password",
				"host and port are the primary's, and passwords belong in PgBouncer's auth_file")
		case part[1] == "pgbouncer":
			wrong("names pgbouncer, which is the admin console", "leave it out")
		case slices.ContainsFunc(all, func(d PooledDatabase) bool { return d.Name == part[1] }):
			wrong("names "+part[1]+" twice", "leave one out")
		default:
			all = append(all, PooledDatabase{Name: part[1], Options: strings.TrimSpace(part[2])})
		}
	}
	return all
}

// wrongIn returns a function that reports an invalid key of a section.
func (v *validator) wrongIn(section string) func(key, message, hint string) {
	return func(key, message, hint string) {
		p := v.problem(Error, yamltree.JoinPath(section, key), message, hint)
		p.Value = "" // the invalid value may contain a password
		v.append(p)
	}
}
