// Package install does the work of `regent join`. It has three stages:
//
//  1. Checks, which change nothing: identity.go, facts.go, peers.go, trust.go, backups.go, settings.go and trial.go.
//  2. The files, each replaced at once, and with the edits that it had: record.go and edits.go. share.go has the dynamic configuration.
//  3. The units, and the wait for the member: start.go and progress.go.
//
// An application's host has its checks and its units in clients.go and pool.go. recall.go reads the plan back, for a lost
// directory. examine.go has the same stages for `regent apply`.
//
// Each stage starts from what is on the host, so a run that was killed can simply be repeated.
package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/catalog"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr"
)

// Options are those of the command.
type Options struct {
	Check, Restore  bool
	DataDir, BinDir string
	// DiscardWrites accepts a gap in the archive. Timeline is the one that a restore follows, or 0.
	DiscardWrites bool
	Timeline      int
	// Former are the addresses of the REST APIs of members that have left the plan. Only `regent apply` knows them.
	Former []string
	// Router is a port, "off", or empty for what the host has.
	Router string
	// Shared is set by `regent apply` if the dynamic configuration has the plan before any host joins.
	Shared bool
	// Current is set by it if the plan is known to lack no change, whatever the time of its bundles.
	Current bool
	// Recovered is set by it if the directory was made from a member.
	Recovered bool
}

// join is one run.
type join struct {
	Options
	plan.Bundle
	app    *session.App
	source string
	host   tree
	record *record
	// before is what an earlier run has installed for this bundle's host, or nil.
	before *joined
	facts  plan.Facts
	steps  []step
	// repository is what the checks have found in it. It is zero if they didn't look.
	repository repository
	use        Use
	// original is that of a clone's original, if this run has to do with the clone's creation.
	original repository
	peers    peers
	voters   voters
	// keeps is set if the certificate and key in Files are the host's, because the bundle has none.
	keeps bool
	// driven is set under `regent apply`, which shows the changes itself, and goes on to the other hosts.
	driven bool
	// waits is set if the run ends before the host has its role.
	waits bool
}

// Join sets up this host from a bundle.
func Join(ctx context.Context, a *session.App, path string, o Options) error {
	b, err := readBundle(path)
	if err != nil {
		return err
	}
	j := &join{Options: o, Bundle: b, app: a, source: path, host: tree{root: "/"}}
	return j.checked(ctx, func() error {
		if !o.Check {
			return j.carryOut(ctx)
		}
		j.list("Would write")
		if err := j.asPlanned(); err != nil {
			return err
		}
		a.Println("This host passes the checks.")
		return nil
	})
}

// checked locks the host, runs the checks, and then the work.
func (j *join) checked(ctx context.Context, work func() error) error {
	if os.Geteuid() != 0 {
		return errors.New("run `regent join` as root: it writes below /etc, and starts services")
	}
	lock, err := lockHost(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	switch err := j.check(ctx); {
	case err != nil && j.driven:
		return err
	case err != nil:
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	return work()
}

func readBundle(path string) (plan.Bundle, error) {
	file, err := nolink.Open(path)
	if err != nil {
		return plan.Bundle{}, fmt.Errorf("read the bundle: %w", err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, plan.MaxBundleSize))
	if err != nil {
		return plan.Bundle{}, fmt.Errorf("read the bundle: %w", err)
	}
	b, err := plan.ReadBundle(text)
	if err != nil {
		return b, fmt.Errorf("%s %w", path, err)
	}
	return b, nil
}

// lockHost keeps two runs apart. The lock ends with the process, which a killed one may need a moment for.
func lockHost(ctx context.Context) (io.Closer, error) {
	file, err := os.OpenFile(trialDir+".lock", os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock this host: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		if routines.Wait(ctx, pollEvery) != nil {
			return nil, errors.Join(errors.New("another `regent join` is running on this host"), file.Close())
		}
	}
	return file, nil
}

// check runs all checks, and decides on the facts and the steps.
func (j *join) check(ctx context.Context) (err error) {
	if !j.IsMember() && (j.Restore || j.DataDir+j.BinDir != "") {
		return errors.New("--restore, --data-dir and --bin-dir are only for a member's bundle")
	}
	if (j.DiscardWrites || j.Timeline != 0) && !j.Restore && j.Original == nil && !j.hasData() {
		return errors.New("--discard-writes and --timeline need --restore, or a clone")
	}
	if j.For != plan.Clients && j.Router != "" {
		return errors.New("--router is only for clients.tar")
	}
	if j.record, err = readRecord(j.host); err != nil {
		return err
	}
	if j.For != plan.Clients || exists(plan.ClientDir(j.Cluster.Name)) { // a client leaves by deleting its files
		j.before = j.record.of(j.Bundle)
	}
	if j.driven && j.hasData() { // these options are for the cluster's new members
		j.DataDir, j.BinDir = "", ""
	}
	if err := j.checkIdentity(ctx); err != nil {
		return err
	}
	if j.host.postgres, err = lookUpPostgres(); j.For == plan.Clients {
		if err := j.checkClient(ctx); err != nil { // only a pool needs that user
			return err
		}
		return j.checkTrust(ctx)
	} else if err != nil {
		return err
	}
	if unitProperty(ctx, j.unit(), "LoadState") != "loaded" {
		return fmt.Errorf("systemd is not running, or its unit %s is missing or masked: install Regent's package", j.unit())
	}
	defer func() { err = errors.Join(err, os.RemoveAll(trialDir)) }()
	j.voters = j.askVoters(ctx)
	if j.IsMember() {
		return j.checkMember(ctx)
	}
	if _, err := j.askPeers(ctx); err != nil {
		return err
	}
	if err := j.plan(); err != nil {
		return err
	}
	return errors.Join(j.checkTrust(ctx), j.checkWitness(ctx))
}

func (j *join) checkMember(ctx context.Context) error {
	if err := j.keepCertificate(); err != nil {
		return err
	}
	if err := j.checkCertificate(); err != nil && !j.keeps {
		return fmt.Errorf("the certificate in %s is not valid here: %w\nCorrect this host's clock, or run `regent init %s --renew`",
			j.source, err, j.Cluster.Name)
	}
	// The repository is read before the peers are asked. So if a new cluster has begun to use it, they will say so.
	if err := j.readRepository(ctx); err != nil {
		return err
	}
	var err error
	if j.peers, err = j.askPeers(ctx); err != nil {
		return err
	}
	if err := cmp.Or(j.checkRepository(), j.checkRetention()); err != nil {
		return err
	}
	if err := j.checkLost(ctx); err != nil {
		return err
	}
	if err := j.readOriginal(ctx); err != nil {
		return err
	}
	if err := j.findFacts(ctx); err != nil {
		return err
	}
	j.decideSharing(ctx)
	if err := j.plan(); err != nil {
		return err
	}
	if err := j.checkUse(ctx); err != nil {
		return err
	}
	if err := j.checkTrust(ctx); err != nil {
		return err
	}
	if err := errors.Join(j.trySettings(ctx), j.tryRules(ctx, trialDir), catalog.CheckInstalled(ctx, j.facts.BinDir, j.Cluster)); err != nil {
		return err
	}
	return j.tryAgent(ctx)
}

func (j *join) checkCertificate() error {
	_, err := plan.VerifyCert(j.Files[plan.CAFile], j.Files[plan.CertFile], j.Files[plan.KeyFile], j.app.Env.Now())
	return err
}

func (j *join) plan() error {
	j.keepDefaults()
	files, err := plan.Render(j.Bundle, j.facts, "/")
	if j.IsMember() && len(j.Settings().Timer) == 0 && j.record.Files[plan.TimerFile] != nil {
		files = append(files, plan.TimerUnit(nil))
	}
	if err == nil {
		j.steps, err = j.record.compare(j.host, slices.DeleteFunc(files, j.isKept))
	}
	if err == nil {
		err = j.mergeEdits()
	}
	if err != nil {
		return err
	}
	return cmp.Or(j.checkLogin(), j.checkChange())
}

func (j *join) install(ctx context.Context) error {
	if err := errors.Join(j.markShare(ctx), j.noteDistrust()); err != nil {
		return err
	}
	now := &joined{For: j.For, Made: j.Made, Cluster: j.Cluster, Facts: j.facts}
	if j.before != nil {
		now.Applied, now.Voted = j.before.Applied, j.before.Voted && j.Host().Voter && hasEntries(plan.RaftDir)
	}
	j.record.set(now)
	if j.For != plan.Clients {
		if err := j.host.makeDir(filepath.Dir(plan.RaftDir)); err != nil {
			return err
		}
	}
	if err := j.record.apply(j.host, slices.DeleteFunc(slices.Clone(j.steps), movesToPool)); err != nil {
		return fmt.Errorf("%w\nFix the cause, and repeat the command", err)
	}
	return errors.Join(j.removeFormerLogins(), j.notePlan())
}

// list prints what becomes of the files that are not current.
func (j *join) list(verb string) {
	if j.IsMember() && j.before == nil {
		j.app.Printf("PostgreSQL is in %s, and its data goes into %s.\n", j.facts.BinDir, j.facts.DataDir)
	}
	for _, s := range j.steps {
		if s.written() != nil {
			j.app.Printf("%s %s\n", verb, s.Path)
		}
		differences, lines := j.shown(s)
		for _, line := range lines {
			j.app.Println("  " + session.Printable(line))
		}
		for _, d := range differences {
			for _, gone := range d.TakenAway() {
				j.app.Errorf("Warning: this takes away %s\n", session.Printable(gone))
			}
		}
		if s.verdict == edited {
			j.app.Printf("Keeping your changes in %s\n", s.Path)
		}
	}
	j.adviseOnEdits()
}

func (j *join) adviseOnEdits() {
	for _, s := range j.steps {
		if j.IsMember() {
			j.app.Errorf("%s", howToMove(s.Path, s.edits))
		}
	}
	if len(j.Settings().Timer) == 0 {
		j.app.Errorf("%s", howToMove(j.timerOverride()))
	}
}

// changes reports whether this run changes a setting whose key matches a pattern.
func (j *join) changes(pattern string) bool {
	keys := regexp.MustCompile(pattern)
	return slices.ContainsFunc(j.steps, func(s step) bool {
		return slices.ContainsFunc(s.differences(), func(d plan.Difference) bool { return keys.MatchString(d.Key) })
	})
}

// verdictOn is current for a path that the host doesn't get.
func (j *join) verdictOn(path string) verdict {
	for _, s := range j.steps {
		if s.Path == path {
			return s.verdict
		}
	}
	return current
}

func (j *join) unit() string {
	if j.For == plan.Clients {
		return "regent-router@" + j.Cluster.Name + ".service"
	}
	if j.IsMember() {
		return "regent.service"
	}
	return "regent-witness.service"
}

func (j *join) configFile() string {
	if j.For == plan.Clients {
		return plan.RouterFile(j.Cluster.Name)
	}
	if j.IsMember() {
		return plan.MemberFile
	}
	return plan.WitnessFile
}

// hasData reports whether an earlier run's member has a database. That of a restore counts only when the agent has finished it.
func (j *join) hasData() bool {
	if j.before == nil || j.before.Facts.DataDir == "" {
		return false
	}
	f := j.before.Facts
	return hasEntries(f.DataDir) && !(f.Creates && pgmgr.Unfinished(f.DataDir+".regent"))
}
