package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/script"
)

// FlawKind is a kind of problem that would cause a failure during or after a failover.
type FlawKind int

// The kinds of flaws. FlawUnchecked is a check that could not be made.
const (
	FlawUnchecked FlawKind = iota
	FlawLogin
	FlawStart
	FlawLibrary
	FlawScript
	FlawPrePromote
	FlawArchive
	FlawOverride
	FlawReadOnly
)

// Flaw is one result of CheckReady. Cause and Remedy are sentences without a final period. They may quote the output of
// other tools.
type Flaw struct {
	Kind FlawKind
	// About distinguishes the flaw from others of its kind. It stays the same when the wording of an error changes.
	About         string
	Cause, Remedy string
}

// Peer is another running member that this one may have to follow.
type Peer struct {
	events.Upstream
	Leader bool
}

// readyCheck collects what CheckReady finds.
type readyCheck struct {
	m     *Manager
	cfg   Config
	flaws []Flaw
}

// CheckReady finds what would keep this member from leading, or from following one of the peers. It needs the local server
// running, changes nothing, runs none of the operator's commands, and holds one connection at a time.
func (m *Manager) CheckReady(ctx context.Context, peers []Peer) []Flaw {
	c := &readyCheck{m: m, cfg: m.configFor(nil)}
	c.scripts()
	m.completeRejections(ctx)
	if s, err := c.askServer(ctx); err != nil {
		c.unchecked("its configuration files", err)
	} else {
		c.files(ctx, s)
		c.overrides(s)
		c.readOnly(s)
		c.archive(s)
		c.libraries(ctx, s)
	}
	for _, p := range peers {
		c.logins(ctx, p)
	}
	return c.flaws
}

// FilesStamp changes when one of the main configuration files does, by ALTER SYSTEM for example.
func (m *Manager) FilesStamp() string {
	cfg := m.Config()
	var stamp []string
	for _, path := range []string{cfg.ConfFile(), cfg.BaseConf(), cfg.DataPath(AutoConf), HBAFile(cfg)} {
		if info, err := os.Stat(path); err == nil {
			stamp = append(stamp, fmt.Sprint(path, info.Size(), info.ModTime().UnixNano()))
		}
	}
	return strings.Join(stamp, "\n")
}

// Passwords returns the passwords of the configured roles, for a caller that must redact them.
func (m *Manager) Passwords() (all []string) {
	cfg := m.Config()
	for _, who := range []Credentials{cfg.Superuser, cfg.Replication, cfg.Rewind} {
		all = append(all, who.Password, who.SSLPassword)
	}
	return all
}

func (c *readyCheck) has(kind FlawKind, about string) bool {
	return slices.ContainsFunc(c.flaws, func(f Flaw) bool { return f.Kind == kind && f.About == about })
}

func (c *readyCheck) found(kind FlawKind, about, cause, remedy string) {
	if !c.has(kind, about) {
		c.flaws = append(c.flaws, Flaw{Kind: kind, About: about, Cause: cause, Remedy: remedy})
	}
}

func (c *readyCheck) unchecked(what string, err error) {
	c.found(FlawUnchecked, what, fmt.Sprintf("%s could not check %s: %v", c.cfg.Name, what, err),
		fmt.Sprintf("Fix the cause of that error; %s repeats the check by itself", c.cfg.Name))
}

// logins tries what this member would do to follow the peer. No streaming is started, and the session doesn't carry a
// member's name, so it never counts as a standby.
func (c *readyCheck) logins(ctx context.Context, p Peer) {
	if !c.login(ctx, p, "replication", "replication", c.cfg.Replication) || !c.cfg.UsePgRewind {
		return
	}
	key := "rewind"
	if c.cfg.Rewind.Username == "" {
		key = "superuser"
	}
	c.login(ctx, p, "pg_rewind", key, c.cfg.RewindCredentials())
}

// login reports whether the peer answered.
func (c *readyCheck) login(ctx context.Context, p Peer, purpose, key string, who Credentials) bool {
	self, replication := c.cfg.Name, purpose == "replication"
	conn, err := UpstreamSession(c.cfg, p.Upstream, who, replication).Connect(ctx)
	HangUp(conn)
	var remedy string
	switch code := SQLCode(err); {
	case err == nil:
		return true
	case code == CodeCannotConnectNow: // starting or stopping
		return false
	case code == CodeInvalidPassword:
		remedy = fmt.Sprintf("Correct postgresql.authentication.%s in the file of %s, and reload it. If that is right, create the role or set "+
			"its password on the primary", key, self)
	case code == CodeInvalidAuth && !p.Leader && len(c.cfg.Primary.PgHBA)+len(c.cfg.Replica.PgHBA) > 0:
		return true // it gets other rules when it is promoted
	case code == CodeInvalidAuth && strings.Contains(err.Error(), "pg_hba.conf"):
		database := c.cfg.AgentDatabase()
		if replication {
			database = "replication"
		}
		remedy = fmt.Sprintf("On %s, add a pg_hba line that admits user %s to %s from the address of %s, and reload",
			p.Name, who.Username, database, self)
	case code == CodeInvalidAuth, code == CodeNotAllowed, code == CodeNoSuchDatabase:
		remedy = fmt.Sprintf("Check postgresql.authentication.%s in the file of %s, the privileges of role %s, and pg_hba on %s",
			key, self, who.Username, p.Name)
	case WrongLogin(err):
		remedy = fmt.Sprintf("Check the TLS settings of postgresql.authentication.%s in the file of %s, and the certificate of %s",
			key, self, p.Name)
	default:
		c.found(FlawUnchecked, "login "+string(p.Name),
			fmt.Sprintf("%s could not try its %s login on %s, which reports that it is running: %v", self, purpose, p.Name, err),
			fmt.Sprintf("Check that %s can reach %s: postgresql.listen and connect_address on %s, firewalls, TLS files, and free connections", self,
				p.Addr(), p.Name))
		return false
	}
	c.found(FlawLogin, purpose+" "+string(p.Name),
		fmt.Sprintf("%s cannot log in to %s as %s for %s: %s", self, p.Name, who.Username, purpose, serverSaid(err)), remedy)
	return true
}

func (c *readyCheck) scripts() {
	check := func(kind FlawKind, what, line, effect string) {
		if line == "" {
			return
		}
		words, err := script.Split(line)
		if err != nil {
			err = errors.New("its command line can't be parsed") // the error quotes the line, which may hold secrets
		} else if strings.Contains(words[0], "=") {
			if _, err = exec.LookPath(words[0]); err != nil {
				err = errors.New("it begins with a variable, but is run without a shell")
			}
		} else {
			err = runnable(words[0])
		}
		if err != nil {
			c.found(kind, what, fmt.Sprintf("%s cannot run %s%s: %v", c.cfg.Name, what, effect, err),
				fmt.Sprintf("Install the executable on %s and let the agent's user run it, or correct the setting and reload",
					c.cfg.Name))
		}
	}
	check(FlawPrePromote, "pre_promote", c.cfg.PrePromote, ", so it would not be promoted")
	check(FlawScript, "before_stop", c.cfg.BeforeStop, "")
	for _, on := range slices.Sorted(maps.Keys(c.cfg.Callbacks)) {
		check(FlawScript, "the callback "+on, c.cfg.Callbacks[on], "")
	}
	for _, method := range c.cfg.Copies {
		check(FlawScript, "the replica method "+method.Name, method.Command, "")
	}
}

func runnable(executable string) error {
	_, err := exec.LookPath(executable)
	if e := (&exec.Error{}); errors.As(err, &e) {
		if inner := errors.Unwrap(e.Err); inner != nil {
			e.Err = inner // without the path a second time
		}
		return fmt.Errorf("%s: %w", executable, e.Err)
	}
	return err
}

// archive checks that the executables of the archive and restore commands exist, both for this member's current role
// and for the other one.
func (c *readyCheck) archive(s *serverFiles) {
	check := func(name, line string) {
		for _, executable := range executablesOf(line) {
			if strings.Contains(executable, "/") && !filepath.IsAbs(executable) {
				executable = filepath.Join(c.cfg.DataDir, executable)
			}
			if err := runnable(executable); err != nil {
				c.found(FlawArchive, name, fmt.Sprintf("%s cannot run its %s: %v", c.cfg.Name, name, err),
					fmt.Sprintf("Install the executable on %s and let PostgreSQL's user run it, or correct %s", c.cfg.Name, name))
			}
		}
	}
	if c.archives(s) && c.asPrimary(s, "archive_library") == "" {
		check("archive_command", c.asPrimary(s, "archive_command"))
	}
	check("restore_command", s.value("restore_command"))
	check("restore_command", c.cfg.OfRole(RoleReplica).Recovery(0, RoleReplica, nil)["restore_command"])
}

var (
	plainExecutable = regexp.MustCompile(`^[\w./][\w./+-]*$`)
	// shellWords may change where executables are found, or whether they are run.
	shellWords = strings.Fields(
		`. alias break case cd command continue declare eval exec exit export for function getopts hash if let local read
		readonly return select set shift shopt source time trap type typeset ulimit umask unset until wait while`)
)

// executablesOf returns the executables that a shell command certainly needs. It stops at syntax that only a shell
// could interpret.
func executablesOf(line string) (executables []string) {
	words, err := script.Split(line)
	if err != nil || strings.Contains(line, "||") { // there may be a fallback
		return nil
	}
	begins := true
	for _, word := range words {
		switch {
		case strings.ContainsAny(word, ";#(`\n"),
			begins && word != "[" && (!plainExecutable.MatchString(word) || slices.Contains(shellWords, word)):
			return executables
		// built into the shell
		case begins && !slices.Contains([]string{"[", "test", "true", "false", "echo", "printf", "kill", "pwd"}, word):
			executables = append(executables, word)
		}
		begins = word == "&&" || word == "|"
	}
	return executables
}
