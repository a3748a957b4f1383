package manual

import (
	"cmp"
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
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/machines"
)

// network is the set of hosts on which pages are followed.
type network struct {
	*testing.T
	ctx  context.Context
	site *machines.Site
	all  map[string]*machines.Machine
	deb  string  // Regent's package
	done []block // what has been played
}

// addresses are those that the manual uses.
var addresses = map[string]string{
	"pg1": "10.0.0.11", "pg2": "10.0.0.12", "pg3": "10.0.0.13", "pg4": "10.0.0.14", "app": "10.0.0.20", "backup": "10.0.0.30",
	"admin": "10.0.0.40",
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	return newNetworkOn(t, system)
}

// newNetworkOn takes the function that provides the machines' installation.
func newNetworkOn(t *testing.T, system func(*testing.T) string) *network {
	t.Helper()
	if testing.Short() {
		t.Skip("takes minutes: machines are left out of -short")
	}
	if err := machines.Refused(); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	site, err := machines.New(t.Context(), t.TempDir(), system(t), root)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := site.Close(); err != nil {
			t.Error(err)
		}
	})
	return &network{T: t, ctx: t.Context(), site: site, all: map[string]*machines.Machine{}, deb: packages(t, "deb")}
}

// machine is the machine of that name, which is booted when it is first needed.
func (n *network) machine(name string) *machines.Machine {
	n.Helper()
	if m := n.all[name]; m != nil {
		return m
	}
	address := addresses[name]
	if address == "" {
		n.Fatalf("the manual has no machine %q", name)
	}
	m, err := n.site.Add(n.ctx, name, address)
	if err != nil {
		n.Fatal(err)
	}
	n.all[name] = m
	if err := m.Copy(n.ctx, n.deb, "/root/"+filepath.Base(n.deb)); err != nil {
		n.Fatal(err)
	}
	n.letAdminIn(name)
	return m
}

// download stands in for a reader's download, because the machines have no internet access. It copies the binary that
// the other tests use.
func (n *network) download(what string, m *machines.Machine) error {
	program, version, _ := strings.Cut(what, " ")
	script := program
	if program == "pgbackrest" { // a recent one comes with that server
		script, version = "postgres", "18"
	}
	out, err := exec.CommandContext(n.ctx, "../../../scripts/"+script+"-server.sh", strings.Fields(version)...).Output()
	if err != nil {
		return fmt.Errorf("get %s: %w", what, err)
	}
	path := strings.TrimSpace(string(out))
	if program == "pgbackrest" {
		_, err := m.Run(n.ctx, "ln -sf "+path+"/pgbackrest /usr/bin/")
		return err
	}
	if program == "postgres" { // where its package would put it
		_, err := m.Run(n.ctx, "ln -s "+filepath.Dir(path)+" /usr/lib/postgresql/")
		return err
	}
	return m.Copy(n.ctx, path, "/root/"+program)
}

// built is the temporary directory for building the packages.
var built string

func TestMain(m *testing.M) {
	if orders := os.Getenv(clientsVariable); orders != "" {
		beClients(orders)
	}
	m.Run()
	_ = os.RemoveAll(built) // `make test` reports leftovers
}

var build = sync.OnceValue(func() (err error) {
	if *dist != "" {
		return nil
	}
	if built, err = os.MkdirTemp("", "packages"); err != nil {
		return err
	}
	// The parts of `make test-all` share one build, and two of them may ask for it at once.
	*dist = filepath.Join(cmp.Or(os.Getenv("REGENT_TEST_SHARED"), built), "dist")
	const once = `[ -d "$0" ] || { ../../../scripts/packages.sh 0.1.0-test "$0.new" && mv "$0.new" "$0"; }`
	if out, err := exec.Command("flock", *dist+".lock", "sh", "-c", once, *dist).CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
})

// packages builds the packages of the programs that are tested, once, and returns the one of that format.
func packages(t *testing.T, format string) string {
	t.Helper()
	if err := build(); err != nil {
		t.Fatalf("build the packages: %v", err)
	}
	files, err := filepath.Glob(filepath.Join(*dist, "*."+format))
	if err != nil || len(files) != 1 {
		t.Fatalf("packages: %v %v", files, err)
	}
	return files[0]
}

// play follows pages, or parts of them, in their order.
func (n *network) play(places string) {
	n.Helper()
	for place := range strings.FieldsSeq(places) {
		n.playOne(place)
	}
}

func (n *network) playOne(place string) {
	n.Helper()
	page := blocksIn(n.T, place)
	for i := 0; i < len(page); i++ {
		begun := time.Now()
		err := n.do(page[i])
		switch {
		case err == nil:
			n.Logf("%s: %.1f s", page[i], time.Since(begun).Seconds())
			n.done = append(n.done, page[i])
		case *mend:
			fmt.Printf("%s: %v\n", page[i], err) // now, not when the test ends
			n.awaitChange(page[i].page)
			page = blocksIn(n.T, place)
			i--
		default:
			n.Fatalf("%s: %v", page[i], err)
		}
	}
}

// awaitChange waits until a page is written again.
func (n *network) awaitChange(name string) {
	n.Helper()
	file := fileOf(name)
	was, err := os.Stat(file)
	for now := was; err == nil && now.ModTime().Equal(was.ModTime()); now, err = os.Stat(file) {
		select {
		case <-n.ctx.Done():
			n.Fatal(n.ctx.Err())
		case <-time.After(200 * time.Millisecond):
		}
	}
	if err != nil {
		n.Fatal(err)
	}
}

func (n *network) do(b block) error {
	n.Helper()
	switch {
	case b.do != "":
		return n.follow(b)
	case len(b.on) > 0:
		return n.run(b)
	case len(b.at) > 0:
		return n.write(b)
	default:
		return nil
	}
}

// follow runs the instruction in an HTML comment, which stands for a reference to another page or for a failure.
func (n *network) follow(b block) error {
	n.Helper()
	what, on, _ := strings.Cut(strings.Join(b.args, " "), " on ")
	switch b.do {
	case "test":
		return n.run(unwritten[what])
	case "download":
		for name := range strings.FieldsSeq(on) {
			if err := n.download(what, n.machine(name)); err != nil {
				return err
			}
		}
		return nil
	case "join-clients":
		return n.run(block{on: b.args, text: "regent join clients.tar"})
	case "move-directory":
		return n.moveDirectory(what)
	case "carry":
		return n.carry(b.args)
	case "apply":
		return n.run(block{on: []string{"admin"}, text: "regent apply shop"})
	case "join":
		return n.joinAgain(b.args)
	case "follow":
		n.play(what)
		return nil
	case "lead":
		const leads = "regent list | grep \"$name .* Leader\""
		return n.run(block{on: b.args, till: true, text: "name=$(hostname)\n" + leads + " || regent switchover --candidate $name --force\n" +
			leads + "\ntest $(regent list | grep -c 'Quorum Standby') = 2"})
	case "old-server":
		return n.run(block{on: b.args, text: oldServer})
	case "copy":
		file, from, _ := strings.Cut(what, " from ")
		return n.copy(from, file, on, file)
	case "catch-up":
		return n.repeat(slices.DeleteFunc(slices.Clone(n.done), func(step block) bool {
			return len(step.on) != 3 || !slices.ContainsFunc(strings.Fields(what), step.in)
		}), on)
	case "unplug":
		return n.unplug(b.args)
	case "again": // again PAGE on MACHINE…, or again PAGE NUMBER on MACHINE… for its first steps
		page, some, _ := strings.Cut(what, " ")
		steps := 3
		if some != "" {
			steps, _ = strconv.Atoi(some)
		}
		return n.repeat(blocksIn(n.T, page)[:steps], on)
	default:
		return fmt.Errorf("what does %q mean?", b.do)
	}
}

// unplug cuts the machines' power at once. One after the other would leave enough time for a failover in between.
func (n *network) unplug(names []string) error {
	var all sync.WaitGroup
	errs := make([]error, len(names))
	for i, name := range names {
		if m := n.all[name]; m != nil {
			all.Go(func() { errs[i] = m.Unplug() })
		}
		delete(n.all, name)
	}
	all.Wait()
	return errors.Join(errs...)
}

// oldServer has a database to import: with another owner, a grant to a role that the cluster lacks, and an extension that
// only a superuser can create.
const oldServer = `cd /
pg_createcluster 15 main -o listen_addresses='*' -o wal_level=logical -- --no-sync
echo 'host all former 10.0.0.0/24 trust' >> /etc/postgresql/15/main/pg_hba.conf
pg_ctlcluster 15 main start
runuser -u postgres -- psql -v ON_ERROR_STOP=1 <<EOF
CREATE ROLE former LOGIN REPLICATION; CREATE ROLE reader;
CREATE DATABASE wiki OWNER former;
CREATE DATABASE shop OWNER former;
\c shop
CREATE EXTENSION pg_buffercache;
SET ROLE former;
CREATE TABLE customers AS SELECT generate_series(1, 1000) AS id;
ALTER TABLE customers ADD PRIMARY KEY (id);
GRANT SELECT ON customers TO reader;
EOF`

// joinAgain brings a change of cluster.yml to some members by hand, as bundles.md describes.
func (n *network) joinAgain(members []string) error {
	n.Helper()
	if err := n.run(block{on: []string{"admin"}, text: "regent init shop"}); err != nil {
		return err
	}
	if err := n.carry(members); err != nil {
		return err
	}
	return n.run(block{on: members, text: "regent join pg?.tar"})
}

// repeat does steps that are for all members on other machines.
func (n *network) repeat(steps []block, on string) error {
	n.Helper()
	for _, step := range steps {
		if len(step.on) != 3 {
			return fmt.Errorf("%s isn't a step for all machines", step)
		}
		step.on = strings.Fields(on)
		if err := n.run(step); err != nil {
			return err
		}
	}
	return nil
}

// asking matches the command that waits for its reader's answer.
var asking = regexp.MustCompile(`(?m)^regent apply [\w-]+`)

func (n *network) run(b block) error {
	n.Helper()
	if b.page != "" {
		b.text = b.asRun()
	}
	if !strings.Contains(b.text, " --check") {
		b.text = asking.ReplaceAllString(b.text, "$0 --yes")
	}
	if admin := n.all["admin"]; admin != nil && strings.Contains(b.text, "change-me-1") { // as the page tells its readers to
		if password, err := admin.Run(n.ctx, "sed -n 's/^rest: //p' shop/secrets.yml"); err == nil {
			b.text = strings.ReplaceAll(b.text, "change-me-1", strings.TrimSpace(password))
		}
	}
	for _, name := range b.on {
		m := n.machine(name)
		said, err := n.try(m, b)
		if err != nil {
			return fmt.Errorf("on %s: %w\n%s\nsaid:\n%s\n%s", name, err, b.text, said, n.explain(m))
		}
	}
	return nil
}

// try runs a script, and retries for a minute if the block allows that. The last try is not interrupted, so that its
// output shows what is wrong.
func (n *network) try(m *machines.Machine, b block) (string, error) {
	if b.into {
		return n.edit(m, b)
	}
	ctx, cancel := context.WithTimeout(n.ctx, 3*time.Minute)
	defer cancel()
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for begun := time.Now(); ; <-tick.C {
		said, err := m.Run(ctx, b.text)
		if *show {
			fmt.Printf("%s on %s (error: %v):\n%s", b, m.Name, err, said)
		}
		if err = b.judge(said, err); err == nil || !b.till || time.Since(begun) > time.Minute {
			return said, err
		}
	}
}

func (b block) judge(said string, err error) error {
	if err == nil && b.says != "" && !asShown(said, b.says) {
		return fmt.Errorf("the manual shows something else:\n%s", b.says)
	}
	return err
}

// explain returns the latest log lines of the machine's agent.
func (n *network) explain(m *machines.Machine) string {
	said, err := m.Run(context.WithoutCancel(n.ctx), "journalctl --no-pager -n 40 -o cat -u regent -u patroni -u etcd -u consul -u "+
		"backup-shop -u regent-backup; tail -n 20 /var/lib/postgresql/*/*.regent/postgresql.log 2>/dev/null || true")
	return fmt.Sprintf("the agent of %s: %v\n%s", m.Name, err, said)
}

func (n *network) write(b block) error {
	n.Helper()
	for _, place := range b.at {
		name, path, _ := strings.Cut(place, ":")
		m := n.machine(name)
		file := filepath.Join(n.TempDir(), "file")
		err := os.WriteFile(file, []byte(b.text), 0o600)
		if err = errors.Join(err, m.Copy(n.ctx, file, strings.Replace(path, "~", "/root", 1))); err != nil {
			return err
		}
	}
	return nil
}
