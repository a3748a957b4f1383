package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// Findings say what a join would do on this host. They have no secrets.
type Findings struct {
	// New is set if the host has never joined, and HasData if it has a database.
	New, HasData bool
	// Changes are lines for the user. Without any, the host is as planned.
	Changes, TakenAway []string
	// Trust is set if the authorities, the store's passwords or the host's key would change.
	Trust bool
	// Moves is set if the backups get another place, or have yet to give up the former.
	Moves bool
	// Use is what a member knows of the plan's repository.
	Use
	// Stopped is set if its unit doesn't run, and Expired if its certificate has ended.
	Stopped, Expired bool
	// Parameters are those of PostgreSQL that would change, and Roles those whose passwords would.
	Parameters, Roles []string
	// Edited are the keys that were edited in a member's files, and that cluster.yml could have. Edits has those that can simply
	// be moved there.
	Edited []string
	Edits  map[string]string
}

// Examine runs the checks of Join for `regent apply`, and changes nothing.
func Examine(ctx context.Context, a *session.App, b plan.Bundle, o Options) (f Findings, err error) {
	o.Check = true
	j := &join{Options: o, Bundle: b, app: a, source: b.For + ".tar", host: tree{root: "/"}, driven: true}
	err = j.checked(ctx, func() error {
		f = j.findings(ctx)
		return j.asPlanned()
	})
	return f, err
}

// Apply is Join for `regent apply`. finished is false if the host runs, but has yet to get its role.
func Apply(ctx context.Context, a *session.App, b plan.Bundle, o Options) (finished bool, err error) {
	j := &join{Options: o, Bundle: b, app: a, source: b.For + ".tar", host: tree{root: "/"}, driven: true}
	err = j.checked(ctx, func() error { return j.carryOut(ctx) })
	return !j.waits, err
}

// Installed returns the member or witness that this host has joined as, and its cluster's ID. All are zero if there is none.
func Installed() (h plan.Host, clusterID string, hasData bool) {
	if r, err := readRecord(tree{root: "/"}); err == nil && r.Host != nil { // the checks report an error
		h, _ = r.Host.Cluster.Host(r.Host.For)
		return plan.Host{Name: h.Name, Address: h.Address, Witness: h.Witness}, r.Host.Cluster.ID, (&join{before: r.Host}).hasData()
	}
	return h, "", false
}

func (j *join) findings(ctx context.Context) Findings {
	if j.before == nil {
		return Findings{New: true, Changes: j.firstChanges(), Use: j.use}
	}
	f := Findings{HasData: j.hasData(), Moves: j.isMoving(), Use: j.use}
	for _, s := range j.steps {
		if s.written() != nil {
			f.Changes = append(f.Changes, s.Path)
			f.Trust = f.Trust || strings.HasSuffix(s.Path, "/"+plan.CAFile) || strings.HasSuffix(s.Path, "/"+plan.KeyFile)
		}
		differences, lines := j.shown(s)
		for _, line := range lines {
			f.Changes = append(f.Changes, "  "+line)
		}
		for _, d := range differences {
			f.TakenAway = append(f.TakenAway, d.TakenAway()...)
			f.Trust = f.Trust || d.Key == "raft.password" || d.Key == plan.AcceptedPassword
			if name, is := strings.CutPrefix(d.Key, plan.Parameters+"."); is {
				f.Parameters = append(f.Parameters, name)
			}
			if role := roleOf(d.Key, j.Cluster); role != "" && len(d.Old) > 0 && len(d.New) > 0 {
				f.Roles = append(f.Roles, role)
			}
		}
	}
	// An edit that has moved into the plan changes no other file.
	note, damaged := j.readNote()
	stale := !bytes.Equal(plan.Encode("", note.Own), plan.Encode("", j.Host().Settings))
	if j.IsMember() && (damaged || stale && f.Changes == nil) {
		f.Changes = append(f.Changes, plan.PlannedFile)
	}
	j.adviseOnEdits()
	f.Edits, f.Edited = j.movableEdits()
	if hasUnit := j.For != plan.Clients || j.facts.Router > 0; hasUnit && !j.running(ctx) {
		f.Stopped, f.Changes = true, append(f.Changes, "start "+j.unit())
	}
	for _, unit := range []string{j.poolUnit(), j.sidecarUnit()} {
		if !plan.HasPool(j.Bundle) {
			break
		}
		if active, _ := isActive(ctx, unit); !active { // a start does no harm to one that runs
			f.Changes = append(f.Changes, "start "+unit)
		}
	}
	for _, path := range j.formerLogins() {
		f.Changes = append(f.Changes, "remove "+path)
	}
	if len(f.Changes) == 0 && j.isUnfinished() {
		f.Changes = []string{"finish the last change, which was interrupted or has failed"}
	}
	if text, err := nolink.Read(plan.TLSDir + "/" + plan.CertFile); err == nil && j.IsMember() {
		chain, err := plan.Certificates(text)
		f.Expired = err != nil || chain[0].NotAfter.Before(j.app.Env.Now())
	}
	return f
}

func (j *join) firstChanges() []string {
	switch {
	case j.IsMember():
		lines := []string{"set up a member, with PostgreSQL in " + j.facts.BinDir + " and its data in " + j.facts.DataDir}
		if j.facts.Clones {
			lines = append(lines, "restore a copy of "+j.Original.Backups.Stanza+" from "+j.Original.Backups.To+", which is only read")
		} else if j.facts.Creates {
			lines = append(lines, "restore the backup "+j.repository.latest.Label+" and all archived WAL from "+j.Cluster.Backups.To)
		}
		return lines
	case j.For != plan.Clients:
		return []string{"set up a witness"}
	case plan.HasPool(j.Bundle):
		return []string{fmt.Sprint("write ", plan.ClientDir(j.Cluster.Name), ", and start the pool at localhost:", j.Cluster.PoolAt())}
	case j.facts.Router > 0:
		return []string{"write " + plan.ClientDir(j.Cluster.Name) + ", and start the router at " + j.facts.Router.Addresses()[0]}
	}
	return []string{"write " + plan.ClientDir(j.Cluster.Name)}
}

func roleOf(key string, c plan.Cluster) string {
	return map[string]string{
		"postgresql.authentication.superuser.password": plan.Superuser, "postgresql.authentication.replication.password": plan.Replication,
		"bootstrap.users." + c.Creation.User + ".password": c.Creation.User,
	}[key]
}

// unfinishedFile exists from before the first file is written until the host has its role. Without it, a certificate that
// was written and never loaded would look as planned.
func (j *join) unfinishedFile() string {
	if j.For == plan.Clients {
		return plan.RecordFile + "." + j.Cluster.Name + ".clients.unfinished"
	}
	return plan.RecordFile + ".unfinished"
}

func (j *join) isUnfinished() bool {
	lacksVote := j.For != plan.Clients && !j.before.Voted && slices.ContainsFunc(j.Cluster.Voters(), j.Host().Is)
	return exists(j.unfinishedFile()) || lacksVote
}

// carryOut installs and starts what the checks have decided on.
func (j *join) carryOut(ctx context.Context) error {
	err := j.beginMove(ctx)
	var unshared error
	if err == nil && j.hasData() {
		unshared = j.share(ctx)
		if !j.before.Facts.Shares { // the file is about to lose those settings
			err = unshared
		}
	}
	if err == nil {
		err = j.host.write(plan.File{Path: j.unfinishedFile(), Access: plan.RootOnly})
	}
	if err == nil {
		err = j.install(ctx)
	}
	if err == nil && !j.driven {
		j.list("Wrote")
	}
	switch {
	case err != nil:
		return err
	case j.For == plan.Clients:
		err = j.startClient(ctx)
	default:
		err = j.start(ctx)
	}
	if err == nil && unshared != nil { // this run may have been what the DCS needed
		err = j.share(ctx)
	}
	if err == nil && !j.waits {
		err = os.Remove(j.unfinishedFile())
	}
	return errors.Join(err, j.asPlanned())
}
