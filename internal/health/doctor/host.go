package doctor

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// host is what is known of this host.
type host struct {
	user     account // the agent's
	problems []config.Problem
	// installed is the version of the postgres binary, such as 15.18.
	installed      string
	installedErr   error
	disks          []health.HostDisk
	unsynchronized bool
	// watchdog is the device's state according to the keeper, or nil if the keeper hasn't tried it.
	watchdog *keeper.WatchdogState
}

func (f *facts) inspectHost(ctx context.Context) host {
	state, err := unix.Adjtimex(&unix.Timex{}) // this only reads
	h := host{unsynchronized: err == nil && state == unix.TIME_ERROR, disks: f.measureDisks()}
	if !f.isMember() {
		return h
	}
	h.user = agentUser(f.postgres.DataDir, f.Config.Regent.RunDir)
	h.problems = config.CheckHost(f.Config, config.HostOptions{IgnorePorts: true, AnyUser: true, Path: f.Path})
	h.problems = append(h.problems, config.CheckWALDump(ctx, f.Config, f.Path)...)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(f.postgres.BinDir, cmp.Or(f.postgres.BinName["postgres"], "postgres")), "--version")
	cmd.Dir, cmd.WaitDelay = "/", time.Second
	if os.Geteuid() == 0 { // don't run as root what the agent's user may have chosen
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: h.user.id, Gid: h.user.groups[0], Groups: h.user.groups}}
	}
	out, err := cmd.Output()
	h.installed, h.installedErr = versionIn(string(out)), err
	if status, err := keeper.Peek(ctx, f.Config.Regent.RunDir); err == nil { // the agent reports a missing keeper
		h.watchdog = status.Watchdog
	}
	return h
}

func versionIn(text string) string { return regexp.MustCompile(`\d+(\.\d+)?`).FindString(text) }

// tell reports the problems of the file and the host that belong to a check.
func (e *exam) tell(check string) {
	for _, p := range slices.Concat(e.Problems, e.host.problems) {
		owner := "configuration"
		if strings.HasPrefix(p.Path, "postgresql.bin_") {
			owner = "programs"
		} else if p.Path == "postgresql.data_dir" {
			owner = "permissions"
		}
		if owner == check {
			advice := cmp.Or(p.Hint, "correct it in the file, or by `regent edit-config`")
			if p.Hint != "" && e.isJoined() && strings.Contains(p.String(), e.Config.Source) {
				advice += "; if the setting is from cluster.yml, change it there, and run `regent apply " + e.Config.Scope + "`"
			}
			p.Hint = ""
			level := map[config.Severity]Level{config.Notice: Note, config.Warning: Warning, config.Error: Critical}[p.Severity]
			if p.Unsafe() || p.Unusable() {
				level = Warning
			}
			e.say(level, "%s", p).then("%s", advice)
		}
	}
}

func (e *exam) configuration() string {
	e.tell("configuration")
	e.joinedAlike()
	if e.view.Config.Broken != 0 {
		e.say(Critical, "the dynamic configuration in the store is not a JSON object").then("regent edit-config --replace FILE")
	}
	return "nothing is wrong with the settings that could be read"
}

func (e *exam) programs() string {
	e.tell("programs")
	installed, running := e.host.installed, versionIn(e.own().Settings["server_version"])
	major, _, _ := strings.Cut(installed, ".")
	text, _ := os.ReadFile(e.inData("PG_VERSION")) // on an error there is no data yet, or the permissions check reports it
	switch data := strings.TrimSpace(string(text)); {
	case e.host.installedErr != nil:
		e.say(Critical, "the postgres binary can't be run: %v",
			e.host.installedErr).then("install PostgreSQL's server package, or correct postgresql.bin_dir")
	case data != "" && data != major:
		e.say(Critical, "the data is of PostgreSQL %s, but the binaries are %s", data, installed).
			then("set postgresql.bin_dir to the binaries of %s",
				data)
	case running != "" && running != installed:
		e.say(Warning, "PostgreSQL %s runs, and %s is installed", running, installed).then("regent restart %s %s", e.Config.Scope, e.Config.Name)
	}
	if _, err := keeper.FindBinary(e.Executable); err != nil {
		e.say(Critical, "%s is neither beside %s nor in PATH",
			keeper.BinaryName, e.Executable).then("install the whole package: the agent doesn't start without it")
	}
	self, _ := e.view.Member(e.Config.Name)
	for _, m := range e.members {
		for _, p := range [][3]string{{"PostgreSQL", running, versionIn(m.server.Settings["server_version"])}, {
			"Regent", self.Regent, m.Regent,
		}} {
			what, here, there := p[0], p[1], p[2]
			if here != "" && there != "" && here != there {
				e.say(Note, "%s runs %s %s, this member %s", m.Name, what, there, here).then("finish the upgrade (docs/upgrade.md)")
			}
		}
	}
	return "PostgreSQL " + installed + " with its tools, and " + keeper.BinaryName
}

// watchdog checks the device without opening it, because opening would start it.
func (e *exam) watchdog() string {
	const advice = "load its driver (modprobe softdog), and give the device to PostgreSQL's user"
	const price = "nothing stops a primary here whose agent and keeper both hang"
	w, why := e.Config.Watchdog, ""
	device := keeper.Watchdog{
		Mode: keeper.WatchdogMode(w.Mode), Device: w.Device, Driver: keeper.WatchdogDriver(w.Driver),
		Timeout: keeper.WatchdogMode(w.Mode).Timeout(e.timings.TTL, w.SafetyMargin),
	}
	if err := device.Unusable(e.timings.TTL); err != nil {
		why = err.Error()
	} else if !e.host.user.may(w.Device, unix.W_OK) {
		why = e.host.user.name + " may not write " + w.Device
	} else if e.host.watchdog != nil {
		why = e.host.watchdog.Problem
	}
	switch {
	case e.onKubernetes() && why != "" && w.Mode != "required":
		e.say(Note, "this pod has none: %s", price).then("see docs/reference/limits.md#kubernetes")
	case w.Mode == "off":
		e.say(Note, "it is off: %s", price).then("set watchdog.mode to automatic")
	case e.shows(health.FaultOf(e.Config.Name, health.WatchdogBroken)):
	case why != "" && w.Mode == "required":
		e.say(Critical, "it is required and doesn't work, so this member can't lead: %s", why).then(advice)
	case why != "":
		e.say(Note, "it isn't used (%s): %s", why, price).then(advice)
	}
	for _, m := range e.members {
		if m.agent.WatchdogFailed && !(m.local && why != "") {
			e.report(health.FaultOf(m.Name, health.WatchdogBroken), Critical, "%s can't lead, because its watchdog doesn't work: %s", m.Name,
				cmp.Or(m.agent.Regent.Watchdog, "see its log")).then(advice)
		}
	}
	return w.Device + " can be used, with a timeout of at most " + device.Timeout.String()
}
