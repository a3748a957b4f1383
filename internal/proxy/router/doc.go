// Package router forwards the connections of applications to the primary, and those of a second address to the standbys.
// It learns the members' roles from package link, and follows four rules:
//
//  1. A member serves: clients are connected to it.
//  2. It says that it doesn't, or its server doesn't answer a new connection: new clients wait.
//  3. Another member serves: the sessions on the former one are closed.
//  4. An agent is unreachable: nothing changes. The keeper fences a primary; the router doesn't.
//
// The router reads only a client's first message, which has no password and no SQL. It can send that to another server
// until one answers. From then on it copies bytes, so TLS and logins pass through.
//
//	router.go    the listeners, the limit, and reloads
//	routes.go    the four rules: which session goes where, and which must end
//	session.go   one client, from its first message to its end
//	checks.go    which standbys may get reads, and which hosts are dead
package router
