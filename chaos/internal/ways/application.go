package ways

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Application is the proxies and clients on the application's host. It is not safe for concurrent use.
type Application struct {
	recipes    map[Way]recipe
	bin, pgBin string

	cluster *sandbox.Cluster
	host    *testbed.Host
	dir     string
	proxies []*procs.Server
	uris    map[Way]string // only in a cluster from `regent init`
}

const createOrders = "CREATE TABLE orders (id int)"

// userTimeout finds the timeout that the manual sets to the default retry_timeout.
var userTimeout = regexp.MustCompile(`(tcp_user_timeout ?= ?)10000`)

// New reads the recipes from set.Bin, where ManualFiles must be, and adds to set what they ask of the members.
func New(ways []Way, set *sandbox.Options) (*Application, error) {
	text, err := os.ReadFile(filepath.Join(set.Bin, pageFile))
	if err != nil {
		return nil, fmt.Errorf("read the manual: %w", err)
	}
	page := userTimeout.ReplaceAllString(string(text), fmt.Sprint("${1}", set.RetryTimeout.Milliseconds()))
	a := &Application{recipes: map[Way]recipe{}, bin: set.Bin, pgBin: set.PGBin}
	for _, w := range ways {
		if a.recipes[w], err = recipeOf(page, w); err != nil {
			return nil, err
		}
	}
	if slices.Contains(ways, VirtualIP) {
		lines, err := a.recipes[VirtualIP].callbacks(filepath.Join(a.bin, vipScript) + " " + testbed.FreeAddr + " " + testbed.SegmentDevice)
		if err != nil {
			return nil, err
		}
		set.Postgres, set.ListenEverywhere = set.Postgres+strings.TrimLeft(lines, " "), true
	}
	return a, nil
}

// Start waits until all members stream, and starts the proxies. Call Close also after an error.
func (a *Application) Start(ctx context.Context, site *testbed.Testbed) error {
	a.cluster, a.host = site.Cluster, site.Host(testbed.Application)
	a.dir = filepath.Join(a.cluster.Dir(), testbed.Application)
	primary, err := a.cluster.AwaitStreaming(ctx)
	if err != nil {
		return err
	}
	if err = os.Mkdir(a.dir, 0o700); err == nil {
		err = a.startProxies(ctx, primary)
	}
	if err != nil {
		return fmt.Errorf("set up the application: %w", err)
	}
	return nil
}

func (a *Application) startProxies(ctx context.Context, primary *sandbox.Node) error {
	if _, pooled := a.recipes[Pool]; pooled {
		return a.startInstalled(ctx)
	}
	err := a.command(ctx, "psql", "-Xc", createOrders, primary.DSN()).Run()
	for w, r := range a.recipes {
		if err == nil {
			err = a.startProxy(ctx, w, r, primary)
		}
	}
	return err
}

func (a *Application) startProxy(ctx context.Context, w Way, r recipe, primary *sandbox.Node) error {
	var urls []string
	for _, n := range a.cluster.Nodes() {
		urls = append(urls, n.RESTURL())
	}
	switch w {
	case Router:
		_, err := a.serve(a.host.Start, "router.yml", routerFile(urls...), a.regent(), "router")
		return err
	case HAProxy:
		text, err := r.haproxy(a.members())
		if err == nil {
			_, err = a.serve(a.host.Start, "haproxy.cfg", text, daemon("haproxy"), "-db", "-f")
		}
		return err
	case PgBouncer:
		users, asked := primary.Ask(ctx, `SELECT format('"%s" "%s"', rolname, rolpassword) FROM pg_authid WHERE rolname = current_user`)
		text, err := r.pgbouncer(a.dir)
		if err = errors.Join(err, asked, a.write("userlist.txt", users+"\n"), a.write("databases.ini", "")); err != nil {
			return err
		}
		if _, err = a.serve(a.host.Start, "pgbouncer.ini", text, daemon("pgbouncer")); err == nil {
			text = fmt.Sprintf(sidecarFile, strings.Join(urls, ", "), a.dir, pgbouncerPort)
			_, err = a.serve(a.host.Start, "pgbouncer.yml", text, a.regent(), "pgbouncer")
		}
		return err
	default:
		return nil
	}
}

// The files of the sidecar and the router have only addresses, as in the manual. All timeouts are the defaults.
const sidecarFile = `scope: demo
regent:
  pgbouncer: {members: [%s], admin: "%s:%d", file: %[2]s/databases.ini, databases: [postgres]}
`

func routerFile(members ...string) string {
	return fmt.Sprintf(`scope: demo
regent:
  router: {members: [%s], listen: "127.0.0.1:%d", listen_reads: "127.0.0.1:%d"}
`, strings.Join(members, ", "), routerPort, routerPort+1)
}

func (a *Application) regent() string { return filepath.Join(a.bin, "regent") }

// daemon finds a binary that only root may have in PATH.
func daemon(name string) string {
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	return "/usr/sbin/" + name
}

// serve writes a configuration file, and starts a binary with it.
func (a *Application) serve(start func(*exec.Cmd) error, file, text, binary string, args ...string) (*procs.Server, error) {
	if err := a.write(file, text); err != nil {
		return nil, err
	}
	return a.start(start, file, binary, args...)
}

// start starts a binary with a configuration file as its last argument.
func (a *Application) start(start func(*exec.Cmd) error, file, binary string, args ...string) (*procs.Server, error) {
	s := &procs.Server{Log: filepath.Join(a.dir, file+".log")}
	a.proxies = append(a.proxies, s)
	cmd := exec.Command(binary, append(args, file)...)
	cmd.Dir, cmd.Env = a.dir, environment()
	return s, s.Start(cmd, start)
}

func (a *Application) write(file, text string) error {
	return os.WriteFile(filepath.Join(a.dir, file), []byte(text), 0o600)
}

// command prepares one of PostgreSQL's clients.
func (a *Application) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(a.pgBin, name), args...)
	cmd.Dir, cmd.Env = a.dir, environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Linux shares CPU time between sessions, and the watcher uses much of ours
	return cmd
}

// output runs a command on the application's host.
func (a *Application) output(cmd *exec.Cmd) (string, error) {
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	err := a.host.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	return said.String(), err
}

// environment keeps the caller's settings away from the clients and proxies.
func environment() []string {
	return []string{"LC_ALL=C", "LD_LIBRARY_PATH=" + os.Getenv("LD_LIBRARY_PATH")}
}

func (a *Application) members() (all []member) {
	for _, n := range a.cluster.Nodes() {
		postgres, rest, _ := n.Ports()
		all = append(all, member{n.Machine().Addr(), postgres, rest})
	}
	return all
}

// dsn returns a way's connection string. The members of a sandbox have different ports, so the virtual IP is listed with each.
func (a *Application) dsn(w Way) string {
	if a.uris != nil {
		return a.uris[w]
	}
	var addrs, ports []string
	for _, m := range a.members() {
		if w == VirtualIP {
			m.host = testbed.FreeAddr
		}
		addrs, ports = append(addrs, m.host), append(ports, strconv.Itoa(m.postgres))
	}
	if port := (map[Way]int{Router: routerPort, HAProxy: haproxyPort, PgBouncer: pgbouncerPort})[w]; port != 0 {
		addrs, ports = []string{"127.0.0.1"}, []string{strconv.Itoa(port)}
	}
	return fmt.Sprintf("host=%s port=%s user=postgres password=%s %s gssencmode=disable %s",
		strings.Join(addrs, ","), strings.Join(ports, ","), a.cluster.Password(),
		strings.Join(a.cluster.SSLParameters(), " "), a.recipes[w].libpq)
}

// Close ends the proxies. It does nothing for a nil Application.
func (a *Application) Close() (err error) {
	if a != nil {
		for _, s := range a.proxies {
			err = errors.Join(err, s.Kill())
		}
	}
	return err
}
