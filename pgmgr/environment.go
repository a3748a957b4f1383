package pgmgr

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// PostgreSQL and the tools inherit the agent's environment, as they do under Patroni: archive and restore commands are
// often configured by it. This file has the exceptions.
var (
	// agentVariables are those that Patroni withholds too. They may hold secrets.
	agentVariables = regexp.MustCompile(`^(PATRONI_.*|KUBERNETES_.*|NOTIFY_SOCKET)$`)
	// replicationVariables would win over primary_conninfo and its password file, and so stop replication.
	replicationVariables = regexp.MustCompile(`^PG(PASSWORD|HOSTADDR|SERVICE|TARGETSESSIONATTRS)$`)
	// clientVariables tell libpq and PostgreSQL's client tools where and how to connect.
	clientVariables = regexp.MustCompile(`^PG(HOST|HOSTADDR|PORT|PORTOLD|PORTNEW|DATABASE|USER|PASSWORD|PASSFILE|SERVICE|SERVICEFILE|` +
		`SYSCONFDIR|OPTIONS|APPNAME|CONNECT_TIMEOUT|CLIENTENCODING|DATESTYLE|TZ|GEQO|TARGETSESSIONATTRS|LOADBALANCEHOSTS|` +
		`CHANNELBINDING|KRBSRVNAME|M(IN|AX)PROTOCOLVERSION|(SSL|GSS|REQUIRE|OAUTH)[A-Z]*|_COLORS?)$`)
	localeVariables = regexp.MustCompile(`^(LC_.*|LANG|LANGUAGE)$`)
	// messageVariables choose the language of messages.
	messageVariables = regexp.MustCompile(`^(LC_ALL|LC_MESSAGES|LANGUAGE)$`)
)

// without is env without the variables whose names match.
func without(env []string, names ...*regexp.Regexp) []string {
	return slices.DeleteFunc(env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.ContainsFunc(names, func(re *regexp.Regexp) bool { return re.MatchString(name) })
	})
}

// cleanEnv is what PostgreSQL and its archive and restore commands see of this process's environment.
func cleanEnv() []string { return without(os.Environ(), agentVariables, replicationVariables) }

// oomFile sets how readily the kernel kills this process when memory runs out.
const oomFile = "/proc/self/oom_score_adj"

// serverEnv returns the postmaster's environment. A service manager may protect the agent and the keeper from the OOM
// killer. The postmaster should inherit that protection, but its backends should not. So it is told to reset their
// score (PostgreSQL's manual, section 19.4.4), unless the user has set those variables.
func serverEnv(oomScoreAdj string) []string {
	env := cleanEnv()
	if strings.HasPrefix(oomScoreAdj, "-") {
		for _, s := range []pgconf.Setting{{Name: "PG_OOM_ADJUST_FILE", Value: oomFile}, {Name: "PG_OOM_ADJUST_VALUE", Value: "0"}} {
			if _, set := os.LookupEnv(s.Name); !set {
				env = append(env, s.Name+"="+s.Value)
			}
		}
	}
	return env
}

// environment returns the tool's environment. Messages are forced to English, because the agent parses them. options go
// into PGOPTIONS, before the tool's own.
func (t tool) environment(options string) []string {
	env := cleanEnv()
	if t.name != "postgres" { // postgres as a tool opens no connection, but may run restore_command
		env = without(env, clientVariables)
	}
	if t.cLocale || t.name == "pg_controldata" || t.name == "pg_waldump" { // the agent parses their dates too
		env = append(without(env, localeVariables), "LC_ALL=C")
	} else {
		env = inEnglish(env)
	}
	for _, kv := range t.env {
		if more, ok := strings.CutPrefix(kv, "PGOPTIONS="); ok {
			options += " " + more
		} else {
			env = append(env, kv)
		}
	}
	if options != "" {
		env = append(env, "PGOPTIONS="+options)
	}
	return env
}

// inEnglish changes the language of messages, and keeps the rest of the locale: initdb gives that to the new cluster.
func inEnglish(env []string) []string {
	env = without(env, messageVariables)
	if all := os.Getenv("LC_ALL"); all != "" { // it would win over LC_MESSAGES
		env = append(without(env, localeVariables), "LANG="+all)
	}
	return append(env, "LC_MESSAGES=C")
}

// libpqDefaults maps each variable that pgconn reads, and that an agent's session may leave unset, to its keyword and
// default value. PGUSER and PGPASSWORD are left out on purpose: as under Patroni, they supply what the configuration
// lacks.
var libpqDefaults = map[string]pgconf.Setting{
	"PGCONNECT_TIMEOUT": {Name: "connect_timeout", Value: "0"}, "PGTARGETSESSIONATTRS": {Name: "target_session_attrs", Value: "any"},
	"PGSSLCERT": {Name: "sslcert"}, "PGSSLKEY": {Name: "sslkey"}, "PGSSLPASSWORD": {Name: "sslpassword"},
	"PGSSLROOTCERT": {Name: "sslrootcert"}, "PGSSLCERTMODE": {Name: "sslcertmode", Value: "allow"}, "PGSSLSNI": {Name: "sslsni"},
	"PGSSLNEGOTIATION": {Name: "sslnegotiation"}, "PGCHANNELBINDING": {Name: "channel_binding"}, "PGREQUIREAUTH": {Name: "require_auth"},
	"PGMINPROTOCOLVERSION": {Name: "min_protocol_version"}, "PGMAXPROTOCOLVERSION": {Name: "max_protocol_version"},
}

// despiteEnvironment adds the keywords that keep libpq's variables out of a connection string. pgconn has no way to ignore
// them. Call done when the string has been parsed.
func despiteEnvironment(c pgconf.Conninfo) (info pgconf.Conninfo, done func(), err error) {
	for variable, def := range libpqDefaults {
		if _, set := os.LookupEnv(variable); set {
			info = append(info, def) // the later of two values wins
		}
	}
	info = append(info, c...)
	if os.Getenv("PGSERVICE") == "" {
		return info, func() {}, nil
	}
	// A service cannot be unset, only replaced. Use an empty one in an in-memory file.
	fd, err := unix.MemfdCreate("pg_service.conf", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, nil, fmt.Errorf("override PGSERVICE: %w", err)
	}
	done = func() { _ = unix.Close(fd) } // nothing of it is kept
	if _, err := unix.Write(fd, []byte("[regent]\n")); err != nil {
		done()
		return nil, nil, fmt.Errorf("override PGSERVICE: %w", err)
	}
	return info.Add("service", "regent").Add("servicefile", fmt.Sprintf("/proc/self/fd/%d", fd)), done, nil
}
