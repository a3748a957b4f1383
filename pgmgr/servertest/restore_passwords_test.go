package servertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestOnEachVersionARestoreBringsNoWithdrawnPasswordBack(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	d := &diary{node: p}
	p.sql(`CREATE TABLE diary (letter text); CREATE ROLE "shop'\ é" LOGIN PASSWORD 'leaked'; CREATE ROLE gone LOGIN PASSWORD 'leaked';
		CREATE ROLE locked LOGIN PASSWORD 'kept'; CREATE ROLE expired LOGIN PASSWORD 'kept'`)
	at, _ := d.write("a")
	p.sql(`ALTER ROLE "shop'\ é" PASSWORD 'present'; DROP ROLE gone; ALTER ROLE locked NOLOGIN; ALTER ROLE expired VALID UNTIL '2001-02-03';
		CREATE ROLE later LOGIN PASSWORD 'present'`)
	d.write("b")
	const roles = "SELECT string_agg((rolname, rolpassword, rolvaliduntil, rolcanlogin)::text, ' ' ORDER BY rolname) FROM pg_authid " +
		"WHERE rolname NOT IN ('gone', 'later') AND NOT rolsuper"
	want := p.sql(roles)
	said := d.restore(toTime(at), "a")
	if got := p.sql(roles); got != want || strings.Contains(strings.Join(said, ""), "can't be read") {
		t.Errorf("the roles are %s, and were %s: %q", got, want, said)
	}
	const without = "SELECT string_agg(rolname || (rolpassword IS NULL), '') FROM pg_authid WHERE rolname IN ('gone', 'later', 'absent')"
	if got := p.sql(without); got != "gonetrue" {
		t.Errorf("of the dropped role and the later one there is %q", got)
	}

	// On a new host, only the member's file is left.
	n := emptyNode(t, "n")
	n.restoresFrom(backup, archive)
	n.with(func(c *pgmgr.Config) {
		c.Users = []pgmgr.User{{Login: pgmgr.Credentials{Username: "gone", Password: `it's $$ new\`}}, {Login: pgmgr.Credentials{Username: "absent", Password: "x"}}}
	})
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	if got := n.startPrimary().sql(without + " AND rolname <> 'later'"); got != "gonefalse" {
		t.Errorf("before the first login, the file's users are %q", got)
	}
}

// The old data's files are then older than the archive.
func TestARestoreAfterACrashKeepsTheNewerPasswords(t *testing.T) {
	testset.OnlyAll(t)
	for _, target := range []string{"none", "before the checkpoint", "after the change"} {
		t.Run(target, func(t *testing.T) {
			p, archive, backup := archived(t)
			p.restoresFrom(backup, archive)
			d, targets, want := &diary{node: p}, map[string]events.RestoreOptions{}, map[string]string{}
			const password = "SELECT rolpassword FROM pg_authid WHERE rolname = 'app'"
			p.sql("CREATE TABLE diary (letter text); CREATE ROLE app LOGIN PASSWORD 'first'")
			at, _ := d.write("a")
			p.sql("ALTER ROLE app PASSWORD 'second'")
			targets["before the checkpoint"], want["before the checkpoint"] = toTime(at), p.sql(password)
			p.nextSecond()
			p.sql("CHECKPOINT")
			p.sql("ALTER ROLE app PASSWORD 'third'")
			at, _ = d.write("b")
			targets["after the change"], want["after the change"], want["none"] = toTime(at), p.sql(password), p.sql(password)
			d.write("c")
			p.archiveSettles()
			p.kill()
			p.must("shelve", p.Shelve(p.ctx(), ""))
			o := targets[target]
			o.OldData, _ = p.Shelf("")
			made, err := p.RestoreBackup(p.ctx(), "new", o, &pgmgr.Gauge{})
			p.must("restore", err)
			if got := p.startPrimary().sql(password); got != want[target] || strings.Contains(made.Result, "has gone back") == (o.By == "") {
				t.Errorf("the password is the expected one: %t; %s", got == want[target], made.Result)
			}
		})
	}
}

func TestARestoreThatCannotReadThePresentPasswordsNeedsAHold(t *testing.T) {
	testset.OnlyAll(t)
	p, archive, backup := archived(t)
	p.restoresFrom(backup, archive)
	p.archiveAll(archive)
	roles := p.sql("SELECT pg_relation_filepath('pg_authid')")
	p.stop()
	p.must("damage the roles", os.Remove(p.Config().DataPath(roles)))
	o, held := events.RestoreOptions{By: "name", Target: "archived"}, events.RestoreOptions{By: "name", Target: "archived", Held: true}
	wantFinding(t, p.CheckRestore(p.ctx(), o, true).Problems, "the present ones can't be read", "--hold")
	for _, o := range []events.RestoreOptions{{}, held} {
		if f := p.CheckRestore(p.ctx(), o, true); len(f.Problems) > 0 {
			t.Errorf("%+v: %q", o, f.Problems)
		}
	}
	p.must("shelve", p.Shelve(p.ctx(), ""))
	o.OldData, _ = p.Shelf("")
	if _, err := p.RestoreBackup(p.ctx(), "new", o, &pgmgr.Gauge{}); err == nil || !strings.Contains(err.Error(), "--hold") {
		t.Errorf("the restore has gone on: %v", err)
	}
	held.OldData = o.OldData
	made, err := p.RestoreBackup(p.ctx(), "new", held, &pgmgr.Gauge{})
	p.must("restore", err)
	wantFinding(t, []string{made.Result}, "the present ones can't be read")
	if left, _ := filepath.Glob(p.Config().RunDir + "/restore*"); len(left) > 0 {
		t.Errorf("the restore has left %q", left)
	}
}
