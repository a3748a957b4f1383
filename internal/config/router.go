package config

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Router has the settings of `regent router`. Without the section it is zero.
type Router struct {
	// Members are the REST APIs to contact first, as scheme://host:port.
	Members []string
	// ListenReads and ListenMetrics are zero if they are not wanted.
	Listen, ListenReads, ListenMetrics Address
	// ReadCheck is the path and query of the health check that a standby must pass.
	ReadCheck                 string
	Wait, ServerTimeout       time.Duration
	MaxConnections            int
	Ephemeral                 bool
	OneStandby, BothLoopbacks bool
}

const routerSection = "regent.router"

// standbyChecks are the health checks that a standby can pass.
var standbyChecks = []string{"/replica", "/sync", "/synchronous", "/quorum", "/async", "/asynchronous"}

func routerKeys() []key {
	return []key{
		{path: "regent.router", typ: tSection, fatal: true,
			doc: "The settings of [`regent router`](../connect.md#the-router). An agent does not use them."},
		{path: "regent.router.members", typ: tStrings, fatal: true,
			doc: "The REST APIs of some members, as `host:port` or URLs. The other members are discovered. " +
				"TLS comes from the section `ctl`. Required."},
		{path: "regent.router.listen", typ: tAddr, fatal: true, def: "127.0.0.1:5000",
			doc: "The address that leads to the primary. PostgreSQL takes all its clients for clients on the router's host."},
		{path: "regent.router.listen_reads", typ: tAddr, fatal: true,
			doc: "The address that leads to the standbys, or to the primary if no standby passes `read_check`."},
		{path: "regent.router.listen_metrics", typ: tAddr, fatal: true, doc: "The address of `GET /metrics`, without TLS or a password."},
		{path: "regent.router.both_loopbacks", typ: tBool, def: "false",
			doc: "Where `listen` or `listen_reads` is on 127.0.0.1, also listen on ::1 if possible, since some drivers try only that for " +
				"`localhost`. It applies from the next start."},
		{path: "regent.router.one_standby", typ: tBool, def: "false",
			doc: "Send all readers to one standby, chosen at random, so that encrypted cancel requests reach their statements. " +
				"Otherwise each goes to the standby with the fewest sessions."},
		{path: "regent.router.read_check", typ: tString, fatal: true, def: "/replica",
			doc: "The health check that a standby must pass to get new sessions, such as `/replica?lag=10MB&tag_use=reports`."},
		{path: "regent.router.wait", typ: tSeconds, fatal: true, def: "60", limits: between(1, 86400),
			doc: "How long a new connection waits for a server."},
		{path: "regent.router.server_timeout", typ: tSeconds, fatal: true, def: "20", limits: between(5, 86400),
			doc: "The sessions on a member are closed when neither its agent nor its host has answered for this long. " +
				"Those on a replaced primary are closed at once."},
		{path: "regent.router.max_connections", typ: tInt, fatal: true, def: "10000", limits: between(1, 1000000),
			doc: "The limit on the clients of both addresses together, including those that wait."},
		{path: "regent.router.ephemeral", typ: tBool, def: "false",
			doc: "For hosts or containers that vanish without a clean stop: the members never report this router as missing."},
	}
}

// decodeRouter decodes the section. It calls wrong for what the types of the keys don't rule out.
func decodeRouter(root *yamltree.Node, wrong func(key, message, hint string)) Router {
	t := root.At(routerSection)
	if t.IsNull() {
		return Router{}
	}
	r := reader{localIndex, t, routerSection}
	taken := map[Address]string{}
	address := func(key string) Address {
		at, ok := readAddress(r.text(key), 0)
		if ok && taken[at] != "" {
			wrong(key, "is the same address as "+taken[at], "choose another port")
		}
		taken[at] = key
		return at
	}
	out := Router{
		Members: decodeMembers(t, wrong), ReadCheck: r.text("read_check"),
		Listen: address("listen"), ListenReads: address("listen_reads"), ListenMetrics: address("listen_metrics"),
		Wait: r.seconds("wait"), ServerTimeout: r.seconds("server_timeout"),
		MaxConnections: int(r.number("max_connections")), Ephemeral: r.boolean("ephemeral"),
		OneStandby: r.boolean("one_standby"), BothLoopbacks: r.boolean("both_loopbacks"),
	}
	if len(stringsOf(t.Get("members"))) == 0 {
		wrong("members", "is not defined", "name the members' REST APIs, for example [10.0.0.11:8008, 10.0.0.12:8008]")
	}
	path, query, _ := strings.Cut(out.ReadCheck, "?")
	params, err := url.ParseQuery(query)
	if err != nil || !slices.Contains(standbyChecks, path) || strings.ContainsAny(query, " \t\r\n#") {
		wrong("read_check", "is not a health check for standbys", "write /replica, /sync, /quorum or /async, for example /replica?lag=10MB")
	}
	if _, ok := pgconf.ParseBytes(params.Get("lag")); !ok && params.Has("lag") { // a member would ignore it
		wrong("read_check", "has a lag that is not a size", "write it like 10MB")
	}
	return out
}
