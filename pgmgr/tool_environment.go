package pgmgr

import (
	"os"
	"regexp"
	"slices"
	"strings"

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
	arenaVariables  = regexp.MustCompile(`^(PG_)?MALLOC_ARENA_MAX$`)
	// messageVariables choose the language of messages.
	messageVariables = regexp.MustCompile(`^(LC_ALL|LC_MESSAGES|LANGUAGE)$`)
)

// envWithout is env without the variables whose names match.
func envWithout(env []string, names ...*regexp.Regexp) []string {
	return slices.DeleteFunc(env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.ContainsFunc(names, func(re *regexp.Regexp) bool { return re.MatchString(name) })
	})
}

// cleanEnv is what PostgreSQL and its archive and restore commands see of this process's environment.
func cleanEnv() []string { return envWithout(os.Environ(), agentVariables, replicationVariables) }

// oomFile sets how readily the kernel kills this process when memory runs out.
const oomFile = "/proc/self/oom_score_adj"

// serverEnv returns the postmaster's environment. A service manager may protect the agent and the keeper from the OOM
// killer. The postmaster should inherit that protection, but its backends should not. So it is told to reset their
// score (PostgreSQL's manual, section 19.4.4), unless the user has set those variables.
func serverEnv(oomScoreAdj string) []string {
	env := cleanEnv()
	if arenas, set := os.LookupEnv("PG_MALLOC_ARENA_MAX"); set { // Patroni's unit limits the agent's arenas, and lifts that for PostgreSQL
		env = append(envWithout(env, arenaVariables), "MALLOC_ARENA_MAX="+arenas)
	}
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
func (t Tool) environment(options string) []string {
	env := cleanEnv()
	if t.Name != "postgres" { // postgres as a tool opens no connection, but may run restore_command
		env = envWithout(env, clientVariables)
	}
	if t.cLocale || t.Name == "pg_controldata" || t.Name == "pg_waldump" { // the agent parses their dates too
		env = append(envWithout(env, localeVariables), "LC_ALL=C")
	} else {
		env = inEnglish(env)
	}
	for _, kv := range t.Env {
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
	env = envWithout(env, messageVariables)
	if all := os.Getenv("LC_ALL"); all != "" { // it would win over LC_MESSAGES
		env = append(envWithout(env, localeVariables), "LANG="+all)
	}
	return append(env, "LC_MESSAGES=C")
}
