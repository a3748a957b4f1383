package apply_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/apply"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/provision/remote"
)

// world simulates the hosts of one cluster. It fails the test when a request would do harm.
type world struct {
	testing.TB
	dir    string
	dialer apply.Dialer

	mu       sync.Mutex
	machines map[string]*machine // by address
	leader   string
	// seats are the voters' addresses, by their names.
	seats     map[string]string
	passwords map[string]string
	bundles   map[string]plan.Bundle
	// log has the requests that have changed something.
	log []string
	// cutAt loses the connection in that request, counted from 1. With cutLate, the request has its effect first.
	// Requests that only read count only with cutsReads.
	cutAt, requests    int
	cutLate, cutsReads bool
	afterReboot        func(*machine)
	paused             bool
	// backedUp is the place of the last backup.
	backedUp string
	dynamic  plan.Tree
	// stranger is an address that the plan lacks, with sessions of all roles. client has only an application's.
	stranger, client string
	commitsAlone     bool
	// lowered is a limit that waits for the leader's restart.
	lowered string
}

type machine struct {
	address        string
	has            *plan.Bundle
	cert           []byte
	runs, down     bool
	unfinished     bool
	pendingRestart bool
	// former is the place of the backups before an unfinished move.
	former string
	// stopped is a PostgreSQL that its agent starts only outside maintenance mode.
	stopped bool
	boots   int
	// system has the parameters of ALTER SYSTEM.
	system map[string]string
	// server is the answer of a PostgreSQL that can't be asked.
	server onhost.Server
}

const appHost = "10.0.0.20"

// underRace are the short tests. All others work on several hosts at once in the same way.
var underRace = regexp.MustCompile(`^Test(AHostThatIsDown|ARotationStops|APatchDayIsResumed|BackupsMoveOnly|ADeadMemberIsShutOut|WhatWasChanged)`)

// inWorld plans three members and an application's host. Time is simulated.
func inWorld(t *testing.T, play func(*world)) {
	t.Helper()
	if testing.Short() && !underRace.MatchString(t.Name()) {
		t.Skip("takes seconds under the race detector; run without -short")
	}
	dir := filepath.Join(t.TempDir(), "shop")
	synctest.Test(t, func(t *testing.T) { play(newWorld(t, dir)) })
}

func newWorld(t testing.TB, dir string) *world {
	w := &world{TB: t, dir: dir, machines: map[string]*machine{}, seats: map[string]string{}, bundles: map[string]plan.Bundle{}}
	w.dialer = w.dial
	w.init(func(r *plan.Request) {
		r.Hosts = []plan.Host{pg(1), pg(2), pg(3)}
		r.Options = func(c *plan.Cluster) { c.AppHosts, c.Backups.To = []string{appHost}, "/srv/backup" }
	})
	return w
}

func pg(n int) plan.Host {
	return plan.Host{Name: fmt.Sprint("pg", n), Address: fmt.Sprint("10.0.0.1", n)}
}

func (w *world) init(change func(*plan.Request)) {
	w.Helper()
	r := plan.Reread("shop", w.dir)
	r.Now = time.Now()
	change(&r)
	if _, err := plan.Apply(r); err != nil {
		w.Fatal(err)
	}
}

func (w *world) pass(d time.Duration) { time.Sleep(d) }

func (w *world) file(name string) string {
	text, _ := os.ReadFile(filepath.Join(w.dir, name)) // some come and go
	return string(text)
}

func (w *world) edit(name, pattern, with string) {
	w.Helper()
	text := regexp.MustCompile(pattern).ReplaceAllString(w.file(name), with)
	if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
		w.Fatal(err)
	}
}

// try runs the command, and returns what it has said and its exit code.
func (w *world) try(o apply.Options, answer io.Reader) (string, int) {
	var out bytes.Buffer
	o.Name, o.Dir, o.Yes = "shop", w.dir, answer == nil
	a := session.New(session.Env{In: answer, Out: &out, Err: &out, Now: time.Now})
	err := apply.Run(w.Context(), a, o, w.dialer)
	if exit, is := errors.AsType[*session.ExitError](err); is {
		return out.String(), exit.Code
	} else if err != nil {
		return out.String() + err.Error(), 1
	}
	return out.String(), 0
}

func (w *world) expect(o apply.Options, code int, texts ...string) {
	w.Helper()
	said, got := w.try(o, nil)
	if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(said, text) }) {
		w.Fatalf("want the exit code %d and %q, got %d:\n%s", code, texts, got, said)
	}
}

// created applies the first plan, and forgets its requests.
func (w *world) created() {
	w.Helper()
	w.expect(apply.Options{}, 0)
	w.log, w.requests = nil, 0
}

func (w *world) expectLog(want string) {
	w.Helper()
	if got := strings.Join(w.log, ", "); got != want {
		w.Fatalf("the requests were\n%s\nand not\n%s", got, want)
	}
}

func (w *world) machine(address string) *machine {
	if w.machines[address] == nil {
		w.machines[address] = &machine{address: address}
	}
	return w.machines[address]
}

type conn struct {
	*world
	m    *machine
	boot int
	lost bool
}

func (w *world) dial(_ context.Context, destination, _ string) (apply.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m := w.machine(strings.TrimPrefix(destination, "ops@")); !m.down {
		return &conn{world: w, m: m, boot: m.boots}, nil
	}
	return nil, errors.New("cannot be reached")
}

func (c *conn) Close() {}

func (c *conn) Call(_ context.Context, request, reply any, _, _ io.Writer) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := request.(onhost.Request)
	reads := []onhost.Verb{onhost.Hello, onhost.Lock, onhost.Examine, onhost.Look, onhost.Clients, onhost.ComparePasswords, onhost.AwaitWhole,
		onhost.Inspect, onhost.CompareCatalog}
	cut := false
	if c.cutsReads || !slices.Contains(reads, r.Verb) {
		c.requests++
		cut = c.requests == c.cutAt
	}
	if c.lost = c.lost || c.m.down || c.boot != c.m.boots || cut && !c.cutLate; c.lost {
		return remote.ErrLost
	}
	if r.Verb == onhost.Join && cut { // it has written the files, and no more
		c.m.unfinished = true
		c.install(c.m, c.read(r.Bundle))
	} else {
		err = c.handle(c.m, r, reply.(*onhost.Reply))
	}
	if r.Verb == onhost.Join {
		c.checkLogins(c.m)
	}
	if cut {
		c.lost = true
		return remote.ErrLost
	}
	return err
}

// read parses each bundle once, because a run sends it with many requests.
func (w *world) read(text []byte) plan.Bundle {
	if b, known := w.bundles[string(text)]; known {
		return b
	}
	b, err := plan.ReadBundle(text)
	if err != nil {
		w.Error(err)
	}
	w.bundles[string(text)] = b
	return b
}

func passwordsOf(b plan.Bundle) map[string]string {
	return map[string]string{"postgres": b.Secrets.Superuser, "replicator": b.Secrets.Replication, "shop": b.Secrets.Application}
}

func (w *world) handle(m *machine, r onhost.Request, reply *onhost.Reply) error {
	switch r.Verb {
	case onhost.Hello:
		reply.Identity = onhost.Identity{Boot: fmt.Sprint(m.boots), Addresses: []string{m.address}}
		reply.Identity.Seen.Addresses, reply.Identity.HasData = []string{m.address}, w.leader != ""
		if m.has != nil && m.has.IsMember() {
			reply.Identity.Host, reply.Identity.ClusterID = m.has.Host(), m.has.Cluster.ID
		}
	case onhost.Lock, onhost.FirstBackup, onhost.CompareCatalog, onhost.EndSessions:
	case onhost.Followers:
		reply.Names = strings.Fields(w.stranger)
	case onhost.ResetSystem:
		m.system = nil
	case onhost.Inspect, onhost.Settle:
		reply.Server = onhost.Server{Cached: w.dynamic, System: m.system, AtStart: map[string]string{"shared_buffers": "", "max_connections": ""}}
		for _, v := range inFile(*m.has) {
			reply.Server.Overrides = append(reply.Server.Overrides, plan.Parameters+"."+v.Name)
		}
		for name := range reply.Server.AtStart {
			reply.Server.AtStart[name] = w.dynamic.Text(plan.Parameters + "." + name)
		}
		reply.Server.Down, reply.Server.Runs = m.server.Down, m.server.Runs
	case onhost.Share:
		for _, member := range w.members() {
			for _, name := range []string{"shared_buffers", "max_connections"} {
				member.pendingRestart = member.pendingRestart || !w.dynamic.Same(r.Dynamic, plan.Parameters+"."+name)
			}
		}
		w.never(!maps.Equal(r.Was, w.dynamic), "an unseen change is overwritten")
		w.dynamic = r.Dynamic
	case onhost.Examine:
		reply.Findings = w.examine(m, w.read(r.Bundle))
	case onhost.Clients:
		reply.Names = []string{appHost, cmp.Or(w.stranger, w.client, appHost)}
	case onhost.Look, onhost.AwaitWhole:
		if reply.State = w.state(); r.Verb == onhost.AwaitWhole && len(reply.State.Members) < len(r.Names) {
			return errors.New("a member is missing")
		}
	case onhost.ComparePasswords:
		for role, password := range passwordsOf(w.read(r.Bundle)) {
			if w.passwords[role] != password {
				reply.Names = append(reply.Names, role)
			}
		}
		slices.Sort(reply.Names)
	default:
		return w.change(m, r, reply)
	}
	return nil
}

func (w *world) members() (all []*machine) {
	for _, address := range slices.Sorted(maps.Keys(w.machines)) {
		if m := w.machines[address]; m.runs && !m.down && m.has.IsMember() && !w.rejects(address) {
			all = append(all, m)
		}
	}
	return all
}

func (w *world) state() onhost.State {
	s := onhost.State{Leader: w.leader, Servers: slices.Sorted(maps.Keys(w.seats)), HasSuccessor: true, Paused: w.paused}
	for _, m := range w.members() {
		s.Members = append(s.Members, m.has.For)
		if m.pendingRestart {
			s.PendingRestart = append(s.PendingRestart, m.has.For)
		}
	}
	s.Dynamic, s.LoweredLimit, s.CommitsAlone = maps.Clone(w.dynamic), w.lowered, w.commitsAlone
	s.Voters, s.Answering, s.Streaming = s.Servers, s.Members, s.Members
	return s
}

func (w *world) examine(m *machine, b plan.Bundle) (f install.Findings) {
	if m.has == nil {
		return install.Findings{New: true, Changes: []string{"set up"}}
	}
	f = install.Findings{HasData: b.IsMember() && w.leader != "", Stopped: !m.runs}
	f.Archives = b.IsMember() && m.has.Cluster.Backups.To == b.Cluster.Backups.To
	f.Occupied = b.IsMember() && b.Cluster.Backups.To == "/srv/taken"
	f.Moves = m.former != "" || b.IsMember() && m.has.Cluster.Backups.To != b.Cluster.Backups.To
	f.Trust = !bytes.Equal(b.Files[plan.CAFile], m.has.Files[plan.CAFile]) || b.Secrets.Raft != m.has.Secrets.Raft
	if !sameFiles(*m.has, b) || m.unfinished || !m.runs {
		f.Changes = []string{"files"}
	}
	for role, password := range passwordsOf(b) {
		if passwordsOf(*m.has)[role] != password {
			f.Roles = append(f.Roles, role)
		}
	}
	return f
}

func inFile(b plan.Bundle) plan.Values {
	return slices.DeleteFunc(slices.Clone(b.Cluster.PostgreSQL.Parameters), plan.IsShared)
}

// sameFiles ignores what a member gets from the dynamic configuration.
func sameFiles(a, b plan.Bundle) bool {
	for _, x := range []*plan.Bundle{&a, &b} {
		c, own := &x.Cluster, inFile(*x)
		x.Made, x.Lines, c.Settings, c.Clients, c.ShutOut, c.Dynamic = time.Time{}, nil, plan.Settings{}, nil, nil, nil
		c.TakeoverAfter, c.Creation.Async, c.PostgreSQL.Parameters = 0, false, own
	}
	return bytes.Equal(a.Tar(), b.Tar())
}

func (w *world) install(m *machine, b plan.Bundle) {
	for role, password := range passwordsOf(b) {
		if password != "" && w.leader != "" && w.passwords[role] != password && m.has != nil && passwordsOf(*m.has)[role] != password {
			w.Errorf("%s gets a password that the role %s lacks", m.address, role)
		}
	}
	if b.Files[plan.CertFile] != nil {
		m.cert = b.Files[plan.CertFile]
	}
	if b.IsMember() && m.has != nil && m.has.Cluster.Backups.To != b.Cluster.Backups.To {
		m.former = m.has.Cluster.Backups.To
	}
	m.has = &b
}

func (w *world) join(m *machine, b plan.Bundle) (finished bool, err error) {
	w.install(m, b)
	m.runs, m.unfinished = true, true
	if w.leader == "" && len(w.members()) >= len(b.Cluster.Voters()) {
		w.leader, w.passwords = "pg1", passwordsOf(b)
		w.dynamic = plan.Dynamic(b.Cluster, nil, nil)
	}
	if at, taken := w.seats[b.For]; taken && at != m.address {
		return false, errors.New("it has no vote")
	}
	if b.Host().Voter && w.leader != "" {
		w.seats[b.For] = m.address
	}
	m.unfinished = w.leader == "" || m.stopped && w.paused
	return !m.unfinished, nil
}

func (w *world) change(m *machine, r onhost.Request, reply *onhost.Reply) error {
	on := r.Name
	s := w.state()
	switch r.Verb {
	case onhost.Join:
		b := w.read(r.Bundle)
		finished, err := w.join(m, b)
		reply.Unfinished, w.log = !finished, append(w.log, "join "+m.has.For)
		return err
	case onhost.SetPasswords:
		w.never(m.has.For != w.leader, "a standby is to change a password")
		for _, role := range r.Names {
			w.passwords[role] = passwordsOf(w.read(r.Bundle))[role]
		}
		on = strings.Join(r.Names, " ")
	case onhost.StepDown:
		if r.Name != w.leader {
			return nil
		}
		w.leader = r.Names[slices.IndexFunc(r.Names, func(name string) bool { return name != r.Name })]
	case onhost.TakeVote:
		if _, votes := w.seats[r.Name]; !votes {
			return nil
		}
		delete(w.seats, r.Name)
	case onhost.Retire:
		w.never(m.has.For == w.leader || w.seats[m.has.For] == m.address, "a leader or voter is stopped")
		m.runs, on = false, m.has.For
	case onhost.RetireClient:
		m.has, m.runs, on = nil, false, m.address
	case onhost.RestartInPlace:
		w.lowered = ""
	case onhost.Remove:
		if slices.Contains(s.Members, r.Name) {
			return errors.New("it runs")
		}
	case onhost.BackUpMoved:
		w.backedUp = m.has.Cluster.Backups.To
		behind := func(m *machine) bool { return m.has.Cluster.Backups.To != w.backedUp }
		w.never(m.has.For != w.leader || slices.ContainsFunc(w.members(), behind), "a backup is made on a standby, or too early")
	case onhost.EndMove:
		w.never(w.backedUp != m.has.Cluster.Backups.To, "the only repository with a backup is given up")
		m.former, on = "", m.has.For
	case onhost.Restart:
		for _, m := range w.members() {
			m.pendingRestart = false
		}
	case onhost.Patch, onhost.Reboot:
		w.never(m.has.For == w.leader || len(s.Members) < len(m.has.Cluster.Members()), "the leader is patched, or a member while one is down")
		on = m.has.For
		if r.Verb == onhost.Reboot {
			m.boots++
			if w.afterReboot != nil {
				w.afterReboot(m)
			}
		}
	default:
		w.Errorf("what is %s?", r.Verb)
	}
	w.log = append(w.log, strings.TrimSpace(string(r.Verb)+" "+on))
	return nil
}

func (w *world) never(happens bool, what string) {
	if happens {
		w.Errorf("%s, after %q", what, w.log)
	}
}

// checkLogins fails if a host, even one that is down, would refuse a running member's certificate or password for the store.
func (w *world) checkLogins(changed *machine) {
	for _, server := range w.members() {
		for _, m := range w.machines {
			if server != changed && m != changed || m.has == nil || !m.runs || w.rejects(m.address) {
				continue
			}
			w.never(plan.RootOf(server.cert, m.has.Files[plan.CAFile]) == nil, m.address+" does not trust "+server.has.For)
			s := m.has.Secrets
			accepts := slices.Contains([]string{s.Raft, s.RaftAccepted}, server.has.Secrets.Raft)
			w.never(m.has.IsMember() && !accepts, m.address+" refuses the store's password of "+server.has.For)
		}
	}
}

func (w *world) rejects(address string) bool {
	return slices.Contains(w.dynamic.Texts(plan.HBA), "host all,replication all "+address+"/32 reject")
}

// expectShutOut fails if a host could still log in with anything that it has had.
func (w *world) expectShutOut(address string) {
	w.Helper()
	w.never(!w.rejects(address), address+" is not rejected")
	had, now := w.machines[address].has, w.members()[0].has.Secrets
	if had == nil {
		return
	}
	for _, secret := range []string{now.Superuser, now.Replication, now.REST, now.Raft, now.RaftAccepted} {
		w.never(secret != "" && bytes.Contains(had.Tar(), []byte(secret)), address+" knows a password")
	}
}
