// Package manual has only tests. They follow the manual (docs/*.md) line by line on simulated hosts, and install the
// packages as users do.
//
// A page's instructions are in fenced blocks. The first word after the fence is the language, for syntax highlighting.
// The remaining words are for the tests, and are not rendered:
//
//	```sh on pg1 pg2       run as root on each of these hosts, one after the other
//	```sh on pg1 until     the same, repeated until it succeeds and prints what the next block shows
//	```yaml at pg1:/path   a file to write; several places may be named, and ~ is root's home
//	```yaml into pg1 pg2   settings to merge into the member's file on these hosts; a list that begins with … is extended
//	```yaml into pg1 without raft a.b   the same, after removing these keys
//	```yaml into admin     settings to merge into the plan in shop; a list with one host is merged into that host's entry
//	```text                the previous command's output; … matches anything, numbers and widths may differ
//
// Readers don't see these words, so the prose must name the host and the path too. HTML comments do what the prose
// tells readers to do:
//
//	<!-- test two-stream -->             a check or wait that only the test needs: see unwritten_test.go
//	<!-- unplug pg3 -->                  a power failure; the next pg3 is a new host
//	<!-- again by-hand on pg3 -->        run that page's three steps for all members on this one; "by-hand 2": the first two
//	<!-- carry pg3 app -->               copy the bundles of `regent init` from admin to these hosts
//	<!-- apply -->                       run `regent apply shop` on admin
//	<!-- join pg1 pg2 -->                run `regent init` again, carry the bundles, and join on these members
//	<!-- follow hosts#add-a-host -->     follow that place now
//	<!-- lead pg2 -->                    make this member the leader of a cluster in quorum mode
//	<!-- old-server pg4 -->              start a PostgreSQL with a database to import
//	<!-- join-clients app -->            join with clients.tar
//	<!-- move-directory pg1 -->          replace the cluster's directory on admin with this host's
//	<!-- copy FILE from pg1 on app -->   copy a file of root's home
//	<!-- catch-up connect on pg3 -->     repeat on this host what this tour has run of these pages on all members
//	<!-- download consul on pg1 -->      put the binary of scripts/consul-server.sh into root's home; also etcd, "postgres 19", pgbackrest
//
// A page shows only what a reader types. The tests answer the question of `regent apply` by adding --yes, and those of other
// commands by adding --force. standIns has their other changes of a page's commands.
// admin reaches all hosts by ssh, as ssh_test.go describes.
//
// A YAML block without "at" is a fragment of a member's file. The tests check it with `regent config validate`.
//
// The commands of helm.md and helm-changes.md name no host. Package chaos/e2e/chart runs them. Package chaos/e2e/lostrows runs
// those of lost-rows.md, and package pgmgr those of large-databases.md.
//
// A tour is a list of pages that one test follows. A new page needs a line in tours, such as "install PAGE".
// PAGE#HEADING is the part of a page up to the next heading, and PAGE#FROM..BEFORE that between two.
// A plain `go test` follows the first tours, and `make test-all` all of them. To follow one now:
//
//	go test ./chaos/e2e/manual -v -run Followed -follow "install PAGE" [-show] [-mend] [-bare DIR] [-dist DIR]
package manual
