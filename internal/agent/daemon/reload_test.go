package daemon

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// running returns the parts of a daemon that a reload touches, and its log.
func running(t *testing.T) (d *daemon, a *agent.Agent, log *bytes.Buffer) {
	t.Helper()
	d, log = &daemon{path: filepath.Join(t.TempDir(), "patroni.yml"), warned: map[string]bool{}}, &bytes.Buffer{}
	d.logs = logging.Open(log, logging.Options{})
	d.log = d.logs.Logger
	write(t, d.path, reloadable(t))
	local, err := config.Load(d.path, nil)
	if err != nil {
		t.Fatal(err)
	}
	d.local, d.file, d.started = local, local, local
	d.peers = newPeers(local, d.log)
	a = agent.New(agent.Options{Log: d.log, Snapshots: &agent.SnapshotSource{}})
	if d.server, err = api.New(api.Options{Agent: a, Vitals: a.Vitals(), Log: d.log, Settings: local.REST}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.server.Close(); err != nil {
			t.Error(err)
		}
	})
	return d, a, log
}

// reloadable is a member's file whose REST API can listen.
func reloadable(t *testing.T) string {
	t.Helper()
	port, err := procs.TakePort(11000, 32000)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Release() })
	return strings.ReplaceAll(memberFile("/srv"), "18008", strconv.Itoa(port.Number))
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// If the certificate can't be read, the server keeps speaking HTTP, so the member must not publish an HTTPS address.
func TestReloadIsWholeOrNothing(t *testing.T) {
	d, a, log := running(t)
	before := d.local
	write(t, d.path, strings.Replace(reloadable(t), "restapi: {", "restapi: {certfile: /none.pem, ", 1))
	if err := d.reload(a); err == nil || d.local != before {
		t.Errorf("%v, and published is %s", err, d.local.REST.URL())
	}
	if !strings.Contains(log.String(), "the current one stays") || !strings.Contains(log.String(), "/none.pem") {
		t.Errorf("log: %s", log)
	}
}

// The log level applies at once, and the settings that don't are named.
func TestReloadSaysWhatComesOfEachChange(t *testing.T) {
	d, a, log := running(t)
	reload := func(text string) string {
		log.Reset()
		write(t, d.path, text)
		if err := d.reload(a); err != nil {
			t.Fatal(err)
		}
		d.logs.Close() // all is written
		return log.String()
	}
	same := reloadable(t)
	reload(same)
	if said := reload(same); !strings.Contains(said, "No local configuration items changed.") {
		t.Errorf("nothing changed: %s", said)
	}
	said := reload(strings.NewReplacer("ttl: 30", "ttl: 20", "regent: {", `regent: {compat: "3.0.4", `).Replace(same) +
		"log: {level: DEBUG}\n")
	for _, want := range []string{
		"INFO: the configuration was reloaded changed=log.level\n",
		"WARNING: changed settings wait for a restart of the agent settings=regent.compat advice=",
		"`regent edit-config` settings=bootstrap.dcs.ttl\n",
	} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is missing: %s", want, said)
		}
	}
	log.Reset()
	d.log.Debug("seen")
	if log.Len() == 0 {
		t.Error("the level is what it was")
	}
}
