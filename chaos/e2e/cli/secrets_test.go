package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/agent/api"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// planted matches every secret of the test. Each is named for its place.
var planted = regexp.MustCompile(`Planted4[A-Za-z]+`)

// leaky is a script that fails, and prints its arguments and a variable without anything that marks them as secrets.
const leaky = `#!/bin/sh
for arg; do values="$values ${arg#*=}"; done
echo "error: rejected $values $AWS_SESSION_TOKEN" >&2
exit 1
`

func (l *live) plantSecrets(n *sandbox.Node, script string) {
	password := `password: "` + l.Password() + `"`
	for _, change := range [][2]string{
		{"restapi:\n", "ctl:\n  authentication: {username: operator, password: Planted4Rest}\n  keyfile_password: Planted4KeyFile\n" +
			"restapi:\n  authentication: {username: operator, password: Planted4Rest}\n"},
		{"  " + password + "\n", "  password: Planted4RaftOfTheCluster\n"},
		{"\nregent:\n", "\nregent:\n  raft: {accept_password: Planted4Accepted}\n"},
		{"replicator, " + password + "}", "replicator, password: Planted4Replication, sslpassword: Planted4SSLKey}\n" +
			"    rewind: {username: rewinder, password: Planted4Rewind}"},
		{"bootstrap:\n", "bootstrap:\n  users: {app: {password: Planted4User}}\n"},
		{"  pg_hba:\n", fmt.Sprintf(`  callbacks: {on_start: %[1]s --token=Planted4Callback}
  recovery_conf: {restore_command: %[1]s --password=Planted4Restore}
  leaky: {command: %[1]s, no_params: false, aws_secret_access_key: Planted4Method, apikey: Planted4APIKey, sas: Planted4SAS,
url: "s3://me:Planted4URL@bucket"}
  pg_hba:
  - host nothing nobody 127.0.0.1/32 ldap ldapserver=127.0.0.1 ldapbasedn=a ldapbinddn=b ldapbindpasswd=Planted4LDAP
`, script)},
	} {
		l.Must(n.AmendConfig(change[0], change[1]))
	}
}

// get returns what a route answers; of a stream, what it sends up to the given text.
func (l *live) get(n *sandbox.Node, path, until string) string {
	ctx, cancel := context.WithTimeout(l.Ctx, 30*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.RESTURL()+path, nil)
	l.Must(err)
	resp, err := http.DefaultClient.Do(req)
	l.Must(err)
	defer func() { _ = resp.Body.Close() }() // it was only read
	var all strings.Builder
	for part := make([]byte, 1<<16); until == "" || !strings.Contains(all.String(), until); {
		size, err := resp.Body.Read(part)
		all.Write(part[:size])
		if errors.Is(err, io.EOF) && until == "" {
			break
		} else if err != nil {
			l.T.Fatalf("GET %s of %s: %v before %q", path, n.Name(), err, until)
		}
	}
	return all.String()
}

func (l *live) hasNoSecret(where, text string) {
	l.T.Helper()
	told := map[string]bool{}
	text = strings.ReplaceAll(text, l.Password(), "Planted4Superuser")
	for _, at := range planted.FindAllStringIndex(text, -1) {
		if secret := text[at[0]:at[1]]; !told[secret] {
			told[secret] = true
			l.T.Errorf("%s has %s: %q", where, secret, text[max(at[0]-150, 0):at[1]])
		}
	}
}

func TestNoOutputHasASecret(t *testing.T) {
	script := filepath.Join(pgtest.SocketDir(t), "leaky")
	l := prepare(t, sandbox.Options{
		TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 5 * time.Second, SmallSegments: true,
		Env: []string{"AWS_SESSION_TOKEN=Planted4Environment"}, Parameters: []string{"archive_mode: 'on'", "archive_command: 'true'"},
	})
	l.Must(os.WriteFile(script, []byte(leaky), 0o700))
	for _, n := range l.Nodes() {
		l.plantSecrets(n, script)
	}
	l.powerOn()
	p, noStart, noCopy := l.Leader, l.Standbys()[0], l.Standbys()[1]
	tells := func(n *sandbox.Node, path, want string) {
		l.Await(path+" tells "+want, func() bool { return strings.Contains(l.get(n, path, ""), want) })
	}

	l.regent("", "edit-config", "--force", "-q", "-p", "archive_command="+script+" Planted4SharedArchiveKey")
	l.Must(noStart.AmendConfig("ldapbindpasswd=Planted4LDAP", "ldapbindpasswd= Planted4StrayBlank"))
	l.Must(noCopy.AmendConfig("  pg_hba:\n", "  create_replica_methods: [leaky]\n  pg_hba:\n"))
	l.regent("", "reload", "demo", "--force")
	out, _ := l.typed(p, "", "restart", "demo", noStart.Name(), "--force") // it fails
	l.hasNoSecret("regent restart", out)
	tells(noStart, "/chronicle", "name=value format: ***")
	l.regent("", "reinit", "demo", noCopy.Name(), "--force")
	tells(noCopy, "/chronicle", "method leaky")
	l.Must(p.AwaitSetting(l.Ctx, "archive_command", script+" Planted4SharedArchiveKey"))
	l.onPrimary("CREATE TABLE some_wal ()", "SELECT pg_switch_wal()")
	l.Await("archiving fails", fileHas(filepath.Join(p.RunDir(), "postgresql.log"), "rejected  Planted4SharedArchiveKey"))
	if !strings.Contains(l.get(p, "/config", ""), "Planted4SharedArchiveKey") {
		t.Error("GET /config does not serve the dynamic configuration as it is")
	}
	l.regent("", "edit-config", "--force", "-q", "-p", "archive_command=true the last change")
	l.Must(p.AwaitSetting(l.Ctx, "archive_command", "true the last change"))

	for _, n := range l.Nodes() {
		l.searchRoutes(n)
		l.searchCommands(n)
		l.searchFiles(n)
	}
}

func (l *live) searchRoutes(n *sandbox.Node) {
	for _, route := range append(api.Routes(), "GET health") {
		if path, reads := strings.CutPrefix(route, "GET "); reads && path != "events" && path != "pulse" {
			l.hasNoSecret(n.Name()+" "+route, l.get(n, "/"+path, ""))
		}
	}
	// The stream never ends, so read it up to a marker event that is created now.
	marker := "marker-" + n.Name()
	l.regent("", "edit-config", "--force", "-q", "-s", "note="+marker)
	stream := l.get(n, "/events?after=0", marker)
	l.hasNoSecret(n.Name()+" GET events", stream)
	if !strings.Contains(stream, `"archive_command":"***"`) {
		l.T.Errorf("the events of %s lack the dynamic configuration", n.Name())
	}
}

func (l *live) searchCommands(n *sandbox.Node) {
	bundle := filepath.Join(l.T.TempDir(), "bundle.tar.gz")
	for command, want := range map[string]string{
		"list -e": n.Name(), "why": n.Name(), "why --dir " + n.JournalDir(): n.Name(), "doctor": "configuration", "incident": "What happened",
		"journal show --all": "=>", "journal show -f json": `"seq"`, "journal replay": "compared and equal",
		"support-bundle -o " + bundle:       "The bundle is in",
		"config validate " + n.ConfigFile(): "patroni.yml", "config explain bootstrap.users": "***", "config explain postgresql.pg_hba": "***",
		"config explain postgresql.recovery_conf": "***", "config explain postgresql.callbacks.on_start": "***",
	} {
		out, _ := l.typed(n, "", strings.Fields(command)...) // some report the faults by their exit code
		l.hasNoSecret(n.Name()+" regent "+command, out)
		if !strings.Contains(out, want) {
			l.T.Errorf("regent %s lacks %q:\n%s", command, want, out)
		}
	}
	// It prints the problems instead of the settings where the test's directories are in memory. The bundle has the same settings.
	out, _ := exec.CommandContext(l.Ctx, pgtest.Binary(l.T, "regent"), "agent", "--validate-config", "-i", "-p", n.ConfigFile()).
		CombinedOutput()
	l.hasNoSecret(n.Name()+" --validate-config", string(out))
	all, err := exec.CommandContext(l.Ctx, "tar", "-xOzf", bundle).Output()
	l.Must(err)
	l.hasNoSecret(n.Name()+"'s support bundle", string(all))
}

// searchFiles looks at the logs, the journal and the store. The last two hold the dynamic configuration as it is.
func (l *live) searchFiles(n *sandbox.Node) {
	for _, root := range []string{n.LogFile(), filepath.Join(n.RunDir(), "keeper.log"), n.JournalDir(), n.RaftDir()} {
		l.Must(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			text := string(content)
			if path != root {
				text = strings.ReplaceAll(text, "Planted4SharedArchiveKey", "")
			}
			l.hasNoSecret(path, text)
			return err
		}))
	}
}
