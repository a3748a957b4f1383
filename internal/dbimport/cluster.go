package dbimport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

const (
	// staging is the copy's database until the cut-over, and the schema in it that has the state.
	staging = "regent_import"
	// recordPrefix begins the comment of the copy's database.
	recordPrefix = health.ImportPrefix
	// lockKey is that of the advisory lock which a running command holds on the primary.
	lockKey = health.ImportLock
)

// errBusy means that another command holds the import's lock.
const errBusy = session.Failure("Another `regent import` is running in this cluster. Wait for it, or interrupt it")

// record is the part of the state that can be read and written without a session in the copy.
type record struct {
	// Source is source.id, and Address is for people.
	Source  string `json:"source"`
	Address string `json:"address"`
	Slot    string `json:"slot"`
	Into    string `json:"into"`
	Owner   string `json:"owner,omitempty"`
	// Subscribed is set once the subscription exists. Until then, another run starts over.
	Subscribed bool `json:"subscribed,omitempty"`
	// Subscription is its OID.
	Subscription string `json:"subscription,omitempty"`
	// Before is written before the source is closed, and removed after it was opened again.
	Before *access `json:"before,omitempty"`
	// renamed is set if the copy has its final name: the cut-over has happened.
	renamed bool
}

func (r *record) database() string {
	if r.renamed {
		return r.Into
	}
	return staging
}

// login returns libpq's parameters for the superuser on a member.
func (j *job) login(m session.Member, database string) pgclient.Params {
	p := j.session.SuperuserLogin(m, database)
	p["user"], p["sslmode"] = cmp.Or(p["user"], "postgres"), cmp.Or(p["sslmode"], "prefer")
	if file, err := pgpass.Read(); err == nil && p["password"] == "" { // PGPASSWORD is the source's
		p["password"] = file.Find([]string{m.Host}, m.Port, database, p["user"])
	}
	maps.DeleteFunc(p, func(_, value string) bool { return value == "" })
	return p
}

func (j *job) superuser() string { return j.admin.pg.ParameterStatus("session_authorization") }

func (j *job) adminDatabase() string { return cmp.Or(j.session.Config.Postgres.Database, "postgres") }

// dialMember logs in as the superuser. The source's triggers don't fire in such a session, and its commits wait for the standbys.
func (j *job) dialMember(ctx context.Context, m session.Member, database string) (*conn, error) {
	return dial(ctx, string(m.Name), j.login(m, database),
		map[string]string{"role": "none", "session_replication_role": "replica", "synchronous_commit": "on"})
}

// connectCluster logs in to the primary, takes the import's lock, and reads the record. A command that was killed keeps the lock
// until its last statement has ended, so the record can't change later.
func (j *job) connectCluster(ctx context.Context) (err error) {
	j.admin.close()
	j.admin = nil
	if j.cluster, err = j.session.View(ctx); err != nil {
		return err
	}
	leader, ok := j.cluster.Find(j.cluster.Leader.Name)
	if !ok {
		return session.Fail("The cluster has no leader")
	}
	if j.admin, err = j.dialMember(ctx, leader, j.adminDatabase()); err != nil {
		return fmt.Errorf("log in to the primary: %w", err)
	}
	j.primary = leader
	standby, err := j.admin.value(ctx, `SELECT pg_is_in_recovery(); SET LOCAL lock_timeout = '2s'; SELECT pg_advisory_lock(`+lockKey+`)`)
	switch {
	case code(err) == "55P03":
		return errBusy
	case err != nil:
		return err
	case standby != "f":
		return session.Fail("The leader %s is not a primary", leader.Name)
	}
	return j.readRecord(ctx)
}

// awaitCluster repeats connectCluster.
func (j *job) awaitCluster(ctx context.Context, limit time.Duration) error {
	for end := time.Now().Add(limit); ; {
		err := j.connectCluster(ctx)
		if err == nil || time.Now().After(end) || routines.Wait(ctx, 500*time.Millisecond) != nil {
			return err
		}
	}
}

// primaryAnswers tells an error of the import from the loss of the primary. A shutdown doesn't end all sessions at once.
func (j *job) primaryAnswers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()
	return j.admin != nil && j.admin.exec(ctx, `SELECT pg_sleep(0.3)`) == nil
}

func (j *job) readRecord(ctx context.Context) error {
	j.rec = nil
	found, err := j.admin.rows(ctx, `SELECT datname, substr(shobj_description(oid, 'pg_database'), `+strconv.Itoa(len(recordPrefix)+1)+`)
		FROM pg_database WHERE starts_with(shobj_description(oid, 'pg_database'), `+literal(recordPrefix)+`)`)
	for _, row := range found {
		var r record
		if json.Unmarshal([]byte(row[1]), &r) != nil || row[0] != staging && row[0] != r.Into {
			continue
		}
		if j.rec != nil {
			return errors.New("two databases have the comment of an import")
		}
		r.renamed = row[0] != staging
		j.rec = &r
	}
	return err
}

func (j *job) writeRecord(ctx context.Context) error {
	text, err := json.Marshal(j.rec)
	if err != nil {
		return err
	}
	return j.admin.exec(ctx, `COMMENT ON DATABASE `+staging+` IS `+literal(recordPrefix+string(text)))
}

// connectCopy opens dst.
func (j *job) connectCopy(ctx context.Context) (err error) {
	j.dst.close()
	j.dst, err = j.dialMember(ctx, j.primary, j.rec.database())
	return err
}

// content says what a database of the cluster has: "" if there is none of that name, "nothing", or one of its objects.
func (j *job) content(ctx context.Context, database string) (string, error) {
	state, err := j.admin.list(ctx, `SELECT datconnlimit FROM pg_database WHERE datname = `+literal(database))
	if err != nil || len(state) == 0 {
		return "", err
	}
	if state[0] == "-2" { // its DROP DATABASE was interrupted
		return nothing, nil
	}
	c, err := j.dialMember(ctx, j.primary, database)
	if err != nil {
		return "", err
	}
	defer c.close()
	return c.value(ctx, `SELECT coalesce((SELECT pg_describe_object(classid, objid, 0) FROM pg_depend
		  WHERE objid >= 16384 AND refclassid = 'pg_namespace'::regclass AND NOT EXISTS (SELECT FROM pg_namespace
		    WHERE oid = refobjid AND nspname ~ '^pg_(toast_)?temp_') LIMIT 1),
		(SELECT 'schema ' || nspname FROM pg_namespace WHERE oid >= 16384 AND nspname !~ '^(pg_|public$)' LIMIT 1),
		(SELECT 'a large object' FROM pg_largeobject_metadata LIMIT 1), '`+nothing+`')`)
}

// nothing is the content of an empty database.
const nothing = "nothing"
