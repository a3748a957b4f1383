package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// The minor versions of PgBouncer 1 from which a reload takes a new authority, and protocol-level prepared statements work.
const reloadsTLS, prepares = 16, 21

// poolWait is how long a pool may take to answer its first query.
const poolWait = 15 * time.Second

func (j *join) poolUnit() string    { return "regent-pool@" + j.Cluster.Name + ".service" }
func (j *join) sidecarUnit() string { return "regent-pgbouncer@" + j.Cluster.Name + ".service" }

// checkPool decides on the facts of an application's host that a pool adds, and completes the bundle with its certificate.
func (j *join) checkPool(ctx context.Context) error {
	j.facts.Direct = plan.HasPool(j.Bundle) || j.before != nil && j.before.Facts.Direct
	if !plan.HasPool(j.Bundle) {
		return nil
	}
	if j.host.postgres == nil || unitProperty(ctx, j.poolUnit(), "LoadState") != "loaded" {
		return fmt.Errorf("systemd is not running, or its unit %s is missing or masked: install Regent's package", j.poolUnit())
	}
	running, err := isActive(ctx, j.poolUnit())
	if err != nil {
		return err
	}
	program := "pgbouncer"
	if running { // it may be older than the installed one
		program = "/proc/" + unitProperty(ctx, j.poolUnit(), "MainPID") + "/exe"
	}
	said, err := run(ctx, j.host.postgres, program, "--version")
	if err != nil {
		return fmt.Errorf("the plan has a pool, so install the package pgbouncer on this host (%w)", err)
	}
	version, minor := pgBouncerVersion(said)
	if minor < reloadsTLS {
		return fmt.Errorf("a pool needs PgBouncer 1.%d or later, and this host has %.40q", reloadsTLS, version)
	}
	if j.facts.Prepares = minor >= prepares; !j.facts.Prepares && !running && (j.Check || !j.driven) {
		j.app.Errorf("Warning: PgBouncer %s cannot keep prepared statements, which takes 1.%d. Turn them off in the application's driver. "+
			"jdbc-url does so for Java.\n", version, prepares)
	}
	return errors.Join(j.checkPoolPort(ctx, running), j.certifyPool(), j.barFormerUsers())
}

var listedUser = regexp.MustCompile(`(?m)^"((?:[^"]|"")*)" "(.*)"$`)

// barFormerUsers gives the users that have left the pool a password that nobody knows. If they lacked a line, a PgBouncer before
// 1.26.2 would admit them without a password after its reload. A user whom somebody has added by hand is left alone.
//
// The members of earlier releases did not have pool_users, so a directory that was recovered from one must not lock those out.
func (j *join) barFormerUsers() error {
	path := plan.ClientFile(j.Cluster.Name, "userlist.txt")
	text, _ := nolink.Read(j.host.path(path)) // a missing file has no users
	if j.before == nil {
		return nil
	}
	const mark = "not-in-the-plan-"
	planned := append(j.Cluster.FurtherUsers(), j.Cluster.Creation.User)
	unedited, users := slices.Contains(j.record.Files[path], checksum(text)), map[string]string{}
	var lost []string
	for _, line := range listedUser.FindAllSubmatch(text, -1) {
		name := strings.ReplaceAll(string(line[1]), `""`, `"`)
		switch barred := bytes.HasPrefix(line[2], []byte(mark)); {
		case slices.Contains(planned, name) || j.Secrets.PoolUsers[name] != "":
		case barred:
			users[name] = string(line[2])
		case unedited && j.Recovered && !slices.Contains(j.before.Cluster.FurtherUsers(), name):
			lost = append(lost, name)
		case unedited:
			users[name] = mark + checksum(append([]byte(name), j.Files[plan.PoolKey]...))
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("the recovered plan lacks the pool's users %s, who would be locked out. Copy their passwords from %s on this host to "+
			"pool_users in secrets.yml. If they are no longer needed, delete that file instead", strings.Join(lost, ", "), path)
	}
	maps.Copy(users, j.Secrets.PoolUsers)
	j.Secrets.PoolUsers = users
	return nil
}

var versionLine = regexp.MustCompile(`(?i)^pgbouncer (?:version )?((\d+)\.(\d+)\S*)`)

// pgBouncerVersion counts a later major version as a high minor one, and what it can't read as 0.
func pgBouncerVersion(said string) (text string, minor int) {
	part := versionLine.FindStringSubmatch(said)
	if part == nil {
		return said, 0
	}
	major, _ := strconv.Atoi(part[2]) // both are digits
	minor, _ = strconv.Atoi(part[3])
	return part[1], (major-1)*1000 + minor
}

func (j *join) checkPoolPort(ctx context.Context, running bool) error {
	port := j.Cluster.PoolAt()
	at := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	if running && j.before != nil && j.before.Cluster.PoolAt() != port {
		return fmt.Errorf("the pool is running, and another port would end its sessions: first run `systemctl stop %s`", j.poolUnit())
	}
	if running {
		return nil
	}
	err := tryListen(ctx, at)
	if err == nil && j.facts.Router > 0 && slices.Contains(j.facts.Router.Addresses(), at) {
		err = errors.New("the router gets " + at)
	}
	if err != nil {
		return fmt.Errorf("the pool can't have its address: %w. Set another pool_port in cluster.yml", err)
	}
	return nil
}

// certifyPool keeps the host's certificate if it works. A new one ends with its own authority, whose key is dropped.
func (j *join) certifyPool() error {
	cert, _ := nolink.Read(plan.ClientFile(j.Cluster.Name, plan.PoolCert)) // a new host has neither
	key, _ := nolink.Read(plan.ClientFile(j.Cluster.Name, plan.PoolKey))
	now := j.app.Env.Now()
	if _, err := plan.VerifyCert(cert, cert, key, now); err != nil {
		if cert, key, err = plan.ForLoopback("the pool of "+j.Cluster.Name, now); err != nil {
			return err
		}
	}
	j.Files[plan.PoolCert], j.Files[plan.PoolKey] = cert, key
	return nil
}

// movesToPool reports whether a step changes a connection string that applications may be using into one for the pool.
func movesToPool(s step) bool {
	mark := []byte("/" + plan.PoolCert)
	return s.found != nil && s.Access == plan.RootOnly && !bytes.Contains(s.found, mark) && bytes.Contains(s.Text, mark)
}

// startPool starts or reloads the pool and its sidecar. It never stops them, because applications may be using them.
// Connection strings that work without the pool are replaced only when it has answered.
func (j *join) startPool(ctx context.Context) error {
	if !plan.HasPool(j.Bundle) {
		if active, _ := isActive(ctx, j.poolUnit()); active { // it is only advice
			j.app.Printf("The pool still runs, and is no longer paused for a switchover. When no application uses it, run "+
				"`systemctl disable --now %s`. `regent list` then shows how to remove its warning.\n", j.poolUnit())
		}
		return nil
	}
	// The sidecar reloads the pool, because it does so between two logins. PgBouncer turns clients away after an aborted one.
	for _, command := range [][2]string{{"enable", j.poolUnit()}, {"reload-or-restart", j.sidecarUnit()}, {"start", j.poolUnit()}} {
		if err := systemctl(ctx, command[:]...); err != nil {
			return fmt.Errorf("%s %s: %w", command[0], command[1], err)
		}
	}
	moving := slices.DeleteFunc(slices.Clone(j.steps), func(s step) bool { return !movesToPool(s) })
	advice := fmt.Sprintf("See `journalctl -u %s -u %s`", j.poolUnit(), j.sidecarUnit())
	err := j.awaitPool(ctx)
	active, unknown := isActive(ctx, j.poolUnit())
	switch {
	case err == nil:
		j.app.Printf("The pool has reached the primary. It takes writes at localhost:%d.\n", j.Cluster.PoolAt())
	case errors.Is(err, errStandby):
		j.app.Printf("The pool has reached a standby. It takes only reads at localhost:%d, until the cluster has a primary.\n",
			j.Cluster.PoolAt())
	case len(moving) > 0:
		if j.driven { // apply stops here, before it has reached a member
			advice += ". If the members need a change first, such as of --clients, apply that with --skip for this host"
		}
		return fmt.Errorf("the pool does not work, so the connection strings stay as they are: %w\n%s", err, advice)
	case !active && unknown == nil:
		return fmt.Errorf("the pool does not start. %s", advice)
	default: // the members may join later
		j.app.Errorf("Warning: the pool answers no query yet: %v\n%s.\n", err, advice)
	}
	return j.record.apply(j.host, moving)
}

var errStandby = errors.New("a standby has answered")

// awaitPool returns the last failure if no query reaches a primary in time. A standby cluster's standby is not waited out.
func (j *join) awaitPool(ctx context.Context) error {
	config, err := pgclient.Params{
		"host": "localhost", "port": strconv.Itoa(j.Cluster.PoolAt()), "dbname": j.Cluster.Creation.Database, "connect_timeout": "4",
		"sslmode": "verify-full", "sslrootcert": plan.ClientFile(j.Cluster.Name, plan.PoolCert), "target_session_attrs": "any",
	}.Config()
	if err != nil {
		return err
	}
	config.User, config.Password = j.Cluster.Creation.User, j.Secrets.Application
	for begun := time.Now(); ; {
		err := tryQuery(ctx, config)
		expected := errors.Is(err, errStandby) && j.Cluster.StandbyOf != nil
		if err == nil || expected || time.Since(begun) > poolWait || !routines.Pause(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

func tryQuery(ctx context.Context, config *pgconn.Config) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, "SELECT 1 WHERE pg_catalog.pg_is_in_recovery()").ReadAll()
	if err == nil && len(results[0].Rows) > 0 {
		return errStandby
	}
	return err
}
