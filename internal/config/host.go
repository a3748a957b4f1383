package config

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/keeper"
)

// HostOptions choose what CheckHost looks at.
type HostOptions struct {
	// IgnorePorts skips the check that the ports are free, as needed for a running member.
	IgnorePorts bool
	// Path is searched for binaries when bin_dir isn't set, like $PATH.
	Path string
	// Unfinished is set if an agent left the data directory incomplete. The agent handles that case.
	Unfinished bool
	// AnyContent makes unknown files in the data directory a warning. An agent stays up with them, to take a reinit.
	AnyContent bool
	// AnyUser is set if the caller may not be the agent's user, and so may have different permissions.
	AnyUser bool
}

// CheckHost checks that this host has what the configuration needs: binaries, directories, certificates, resolvable
// names and free ports. It is for an agent that is about to start PostgreSQL. An agent that finds a running server must
// manage it whatever else is wrong.
func CheckHost(c *Config, o HostOptions) []Problem {
	v := validator{c: c, root: c.root}
	v.programs(o.Path)
	v.scripts(true)
	v.dataDirectory(o)
	if dir := v.c.Postgres.ConfigDir; dir != v.c.Postgres.DataDir {
		v.creatable("postgresql.config_dir", filepath.Join(dir, "postgresql.conf"))
	}
	if o.AnyUser {
		v.append(CheckOwnDirectories(c)...)
	} else {
		v.ownDirectories(uint32(os.Geteuid()))
	}
	v.append(RunDirNotice(c)...)
	v.debianStart()
	v.resolvable()
	for _, f := range []struct{ path, file string }{
		{"restapi.certfile", c.REST.CertFile},
		{"restapi.keyfile", c.REST.KeyFile},
		{"restapi.cafile", c.REST.CAFile},
		{"ctl.cacert", str(c.root.At("ctl.cacert"), "")},
		{"ctl.certfile", c.Ctl.CertFile},
		{"ctl.keyfile", c.Ctl.KeyFile},
		{"postgresql.custom_conf", absolute(c.Postgres.CustomConf)},
	} {
		if f.file == "" {
			continue
		}
		if file, err := os.Open(f.file); err != nil {
			v.add(Error, f.path, "can't be opened: "+reason(err), "name a file that the agent's user may read")
		} else if err := file.Close(); err != nil {
			v.add(Warning, f.path, "can't be closed: "+reason(err), "")
		}
	}
	v.certificates()
	if !o.IgnorePorts {
		v.ports()
	}
	v.append(Unread(c)...)
	return ordered(v.problems)
}

// debianStart warns if Debian's start.conf starts the server at boot. A former primary would then accept writes
// alongside its successor.
func (v *validator) debianStart() {
	path := filepath.Join(v.c.Postgres.ConfigDir, "start.conf")
	text, _ := os.ReadFile(path) // only Debian's layout has one
	for line := range strings.Lines(string(text)) {
		if word, _, _ := strings.Cut(line, "#"); strings.TrimSpace(word) == "auto" {
			v.add(Warning, "postgresql.config_dir",
				"has a start.conf that says auto, so Debian starts PostgreSQL without the agent, also after a failover",
				"echo disabled > "+path)
		}
	}
}

// absolute returns "" for a relative path, which PostgreSQL resolves from its own directory.
func absolute(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return ""
}

// reason returns the system's error text without the path, which the message already has.
func reason(err error) string {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		return p.Err.Error()
	}
	return err.Error()
}

func (v *validator) programs(searchPath string) {
	pg := v.c.Postgres
	folders := filepath.SplitList(searchPath)
	where := "in $PATH"
	if pg.BinDir != "" {
		info, err := os.Stat(pg.BinDir)
		switch {
		case err != nil:
			v.add(Error, "postgresql.bin_dir", "can't be read: "+reason(err), "name the directory with postgres in it")
			return
		case !info.IsDir():
			v.add(Error, "postgresql.bin_dir", "is not a directory", "name the directory with postgres in it")
			return
		}
		folders, where = []string{pg.BinDir}, "in it"
	}
	var missing []string
	severity := Warning // a member can run without pg_ctl and pg_rewind
	for _, program := range []string{"postgres", "initdb", "pg_ctl", "pg_controldata", "pg_basebackup", "pg_rewind"} {
		name := program
		if other, ok := pg.BinName[program]; ok {
			name = other
		}
		if path := executableIn(folders, name); path == "" {
			missing = append(missing, name)
			if program != "pg_ctl" && program != "pg_rewind" {
				severity = Error
			}
		} else if real, err := filepath.EvalSymlinks(path); program == "postgres" &&
			err == nil && !keeper.IsServer(path) && !keeper.IsServer(real) {
			v.add(Error, "postgresql.bin_name.postgres", "is not a name by which the keeper can recognize the server's processes",
				"name the binary postgres, or a link to it: edb-postgres and postgres-15 will do too")
		}
	}
	if len(missing) > 0 {
		v.add(severity, "postgresql.bin_dir", "lacks "+strings.Join(missing, ", ")+": not found "+where,
			"install PostgreSQL's server package, or set bin_dir to its binaries")
	}
}

// executableIn returns the binary's path, or "" if it isn't found.
func executableIn(folders []string, name string) string {
	for _, dir := range folders {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		if err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return path
		}
	}
	return ""
}

// dataDirectory accepts a directory that is absent or empty, which the agent fills. It also accepts an existing data
// directory that PostgreSQL would accept.
func (v *validator) dataDirectory(o HostOptions) {
	const key = "postgresql.data_dir"
	dir := v.c.Postgres.DataDir
	if dir == "" {
		return
	}
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		v.creatable(key, dir)
		return
	case err != nil:
		v.add(Error, key, "can't be read: "+reason(err), "give it to the agent's user, who is PostgreSQL's: chown -R USER "+dir)
		return
	case o.Unfinished:
		return
	case len(entries) == 0:
		v.writable(key, dir)
		return
	}
	if _, err := os.Stat(filepath.Join(dir, "PG_VERSION")); err != nil {
		severity := Error
		if o.AnyContent {
			severity = Warning
		}
		v.add(severity, key, fmt.Sprintf("holds files (%s) but is not a data directory: it has no PG_VERSION", entries[0].Name()),
			"name an empty directory or a data directory; only `regent reinit` replaces files that the agent didn't write")
		return
	}
	info, err := os.Stat(dir)
	if err != nil {
		v.add(Error, key, "can't be looked at: "+reason(err), "")
		return
	}
	// These are PostgreSQL's own requirements (its manual, section 19.2). It reports them only in its log.
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() && !o.AnyUser {
		v.add(Error, key, fmt.Sprintf("belongs to user %d, and the agent is user %d", st.Uid, os.Geteuid()),
			fmt.Sprintf("run the agent as the data directory's owner, or change the owner: chown -R %d %s", os.Geteuid(), dir))
	}
	if mode := info.Mode().Perm(); mode&0o002 != 0 || mode&0o007 != 0 && mode&0o020 == 0 { // what an fsGroup does is not worth a warning
		v.add(Warning, key, fmt.Sprintf("has mode %04o; the agent changes that before it starts PostgreSQL", mode), "chmod 0700 "+dir)
	}
}

// creatable checks that the nearest existing parent directory is writable.
func (v *validator) creatable(key, path string) {
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		_, err := os.Stat(dir)
		if err == nil {
			v.writable(key, dir)
			return
		}
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			v.add(Error, key, "can't be made: "+dir+": "+reason(err), "make it for the agent's user, or name another")
			return
		}
	}
}

func (v *validator) writable(key, dir string) {
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		v.add(Error, key, "can't be made or filled: "+dir+": "+err.Error(), "make it for the agent's user, or name another")
	}
}

type addressAt struct {
	path string
	addr Address
}

// resolveWithin bounds all look-ups of names together.
const resolveWithin = 3 * time.Second

// resolvable warns about names that don't resolve. That is not an error: they may resolve later, or on other hosts.
func (v *validator) resolvable() {
	ctx, cancel := context.WithTimeout(context.Background(), resolveWithin)
	defer cancel()
	names := []addressAt{
		{"restapi.connect_address", v.c.REST.ConnectAddress},
		{"postgresql.connect_address", v.c.Postgres.ConnectAddress},
		{"raft.self_addr", v.c.Raft.SelfAddr},
	}
	for _, a := range v.c.Raft.PartnerAddrs {
		names = append(names, addressAt{"raft.partner_addrs", a})
	}
	for _, n := range names {
		if host := n.addr.Host; host == "" || host == "*" || net.ParseIP(host) != nil {
			continue
		}
		if _, err := net.DefaultResolver.LookupHost(ctx, n.addr.Host); err != nil {
			v.add(Warning, n.path, fmt.Sprintf("names a host that doesn't resolve here: %s: %s", n.addr.Host, lookupReason(err)),
				"correct the name, or make it known to the resolver (/etc/hosts, DNS)")
		}
	}
}

func lookupReason(err error) string {
	if d, ok := errors.AsType[*net.DNSError](err); ok {
		return d.Err
	}
	return err.Error()
}

func (v *validator) ports() {
	raftKey := "raft.bind_addr"
	if v.root.At(raftKey) == nil {
		raftKey = "raft.self_addr"
	}
	for _, p := range []addressAt{
		{"restapi.listen", v.c.REST.Listen},
		{"postgresql.listen", Address{firstHost(v.c.Postgres.ListenAddresses), v.c.Postgres.Port}},
		{raftKey, v.raftListen()},
	} {
		if p.addr.Port == 0 {
			continue
		}
		if p.addr.Host == "*" {
			p.addr.Host = ""
		}
		l, err := net.Listen("tcp", net.JoinHostPort(p.addr.Host, fmt.Sprint(p.addr.Port)))
		switch {
		case errors.Is(err, syscall.EADDRINUSE):
			v.add(Error, p.path, fmt.Sprintf("is taken: another program listens on %s (another agent, or a PostgreSQL?)", p.addr),
				"stop it, or change "+p.path)
		case err != nil:
			v.add(Error, p.path, "can't be listened on: "+opReason(err), "name an address of this host")
		default:
			if err := l.Close(); err != nil {
				v.add(Warning, p.path, "can't be closed: "+opReason(err), "")
			}
		}
	}
}

func (v *validator) raftListen() Address {
	if v.c.Store != "raft" {
		return Address{}
	}
	return v.c.Raft.BindAddr
}

func firstHost(hosts string) string {
	first, _, _ := strings.Cut(hosts, ",")
	return strings.TrimSpace(first)
}

func opReason(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err.Error()
	}
	return err.Error()
}
