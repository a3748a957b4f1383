package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// configuration writes a node's patroni.yml. It sets what a sandbox needs and leaves the
// rest, durability above all, at PostgreSQL's defaults.
func (n *Node) configuration(store, target string) string {
	o := n.c.opt
	if store == "" {
		store = n.RaftSection()
	}
	if target != "" {
		target = "  dcs_target:\n    " + strings.ReplaceAll(strings.TrimSpace(target), "\n", "\n    ") + "\n"
	}
	return fmt.Sprintf(`scope: %s
name: %s
%s
restapi:
  listen: %s
  connect_address: %s
%s
%s

%s%s
%s
regent:
  run_dir: %s
  journal:
    dir: %s
%s`,
		o.Scope, n.name, o.siteSetting(n.name), n.listensAt(n.restPort), n.knownAs(n.restPort), n.tlsSettings(), strings.TrimSpace(store),
		n.watchdogSection(), n.bootstrapSection(), n.postgresSection(), n.RunDir(), n.JournalDir(), target)
}

func (n *Node) bootstrapSection() string {
	o := n.c.opt
	return fmt.Sprintf(`bootstrap:
%s  dcs:
    ttl: %s
    loop_wait: %s
    retry_timeout: %s
    maximum_lag_on_failover: 1048576
%s    postgresql:
      use_pg_rewind: %t
      use_slots: %t
      remove_data_directory_on_rewind_failure: %[8]t
      remove_data_directory_on_diverged_timelines: %[8]t
      parameters:
        shared_buffers: %dMB
        max_wal_size: 256MB  # recycled WAL is kept up to this, and a rewind copies all of it
        dynamic_shared_memory_type: mmap  # a killed server leaves nothing in /dev/shm
        log_line_prefix: '%%m [%%p] '
%s  initdb:
  - encoding: UTF8
  - locale: C
  - data-checksums
%s`,
		n.bootstrapScripts(), seconds(o.TTL), seconds(o.LoopWait), seconds(o.RetryTimeout), o.syncSetting()+o.sharedSetting(),
		o.Rejoin.rewinds(), !o.NoSlots, o.Rejoin.removes(), cmp.Or(o.SharedBuffers, 32), o.parameters(), n.walSetting())
}

func (n *Node) postgresSection() string {
	o := n.c.opt
	return fmt.Sprintf(`postgresql:
  listen: %s
  connect_address: %s
  data_dir: %s
  bin_dir: %s
%s  parameters:
    unix_socket_directories: %s
%s`,
		n.listensAt(n.port), n.knownAs(n.port), n.DataDir(), o.PGBin, n.layoutSetting()+n.loginSettings(), n.RunDir(),
		n.sslParameters()+n.patroniSettings()+n.copySetting()+indented(2, o.Postgres))
}

// indented returns the lines of a text, moved to the right, or nothing if it has none.
func indented(by int, text string) (lines string) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		lines += strings.Repeat(" ", by) + strings.TrimSuffix(line, "\n") + "\n"
	}
	return lines
}

func (n *Node) listensAt(port int) string {
	if n.listensEverywhere() {
		return fmt.Sprintf("0.0.0.0:%d", port)
	}
	return at(n.machine, port)
}

// listensEverywhere is never true on the real host, whose other interfaces a sandbox must not use.
func (n *Node) listensEverywhere() bool { return n.c.opt.ListenEverywhere && n.machine != here{} }

// knownAs returns the address at which the other members reach a port of the node.
func (n *Node) knownAs(port int) string {
	if n.c.opt.Domain == "" {
		return at(n.machine, port)
	}
	return fmt.Sprintf("%s.%s:%d", n.name, n.c.opt.Domain, port)
}

// siteSetting returns the line that names the site of a node or witness, or nothing if it has none.
func (o Options) siteSetting(name string) string {
	if o.Sites[name] == "" {
		return ""
	}
	return "site: " + o.Sites[name] + "\n"
}

// syncSetting returns the setting for synchronous mode, or nothing if that is off.
func (o Options) syncSetting() string {
	if !o.Sync {
		return ""
	}
	return "    synchronous_mode: true\n"
}

func (o Options) parameters() (lines string) {
	for _, p := range o.Parameters {
		lines += "        " + p + "\n"
	}
	return lines
}

// walSetting returns the initdb options that put the WAL on its own disk, with segments small enough for it.
// copySetting does the same for a base backup.
func (n *Node) walSetting() string {
	switch {
	case n.walDir != "":
		return "  - wal-segsize: '1'\n  - waldir: " + n.walDir + "\n"
	case n.c.opt.SmallSegments:
		return "  - wal-segsize: '1'\n" // Patroni takes only a string
	default:
		return ""
	}
}

func (n *Node) copySetting() string {
	if n.walDir == "" {
		return ""
	}
	return "  basebackup:\n  - waldir: " + n.walDir + "\n"
}

// NameStores rewrites the node's file with these sections for the store and for the target of a DCS migration. An empty
// store means the embedded one, and an empty target means none.
func (n *Node) NameStores(store, target string) error {
	if err := os.WriteFile(n.ConfigFile(), []byte(n.configuration(store, target)), 0o600); err != nil {
		return fmt.Errorf("write the file of %s: %w", n.name, err)
	}
	return nil
}

// RaftSection returns the section that makes all nodes and witnesses voters of one embedded store.
func (n *Node) RaftSection() string {
	self := at(n.machine, n.raftPort)
	return fmt.Sprintf("raft:\n  self_addr: %s\n  partner_addrs: [%s]\n  data_dir: %s\n  password: \"%s\"\n",
		self, n.c.partnersOf(self), n.RaftDir(), n.c.secret)
}

// partnersOf lists the addresses of all other voters.
func (c *Cluster) partnersOf(self string) string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, at(n.machine, n.raftPort))
	}
	for _, w := range c.witnesses {
		all = append(all, w.addr())
	}
	return strings.Join(slices.DeleteFunc(all, func(addr string) bool { return addr == self }), ", ")
}

func seconds(d time.Duration) string { return strconv.FormatFloat(d.Seconds(), 'g', -1, 64) }
