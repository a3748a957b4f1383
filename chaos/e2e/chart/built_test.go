package chart

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const (
	// imageTest is the only test that has the image regent:built.
	imageTest = "TestTheBuiltImageRunsAsAnyUser"
	// builtImage is the name of the directory that scripts/image-root.sh prints.
	builtImage = "built-image"
)

// buildImage returns the directory with the image of packaging/Containerfile, or nothing if imageTest won't run.
func buildImage(clone string) []string {
	flag.Parse()
	chosen, _, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	wanted, _ := regexp.MatchString(chosen, imageTest)
	if !wanted || testing.Short() || flag.Lookup("test.list").Value.String() != "" {
		return nil
	}
	if _, err := exec.LookPath("buildah"); err != nil || os.Geteuid() != 0 {
		return nil
	}
	var log strings.Builder
	cmd := exec.Command("scripts/image-root.sh")
	cmd.Dir, cmd.Stderr = clone, &log
	out, err := cmd.Output()
	if err != nil {
		panic(fmt.Sprintf("build the image: %v\n%s", err, log.String()))
	}
	return []string{strings.TrimSpace(string(out))}
}

// unpackImage gives all files to this user. So it takes all rights from those that another user could not read.
func unpackImage(t testing.TB) kubelet.Image {
	t.Helper()
	from, root := pgtest.Binary(t, builtImage), t.TempDir()
	out, err := exec.Command("bash", "-euc", `tar xpf "$0/root.tar" -C "$1" --exclude 'dev/*'
		find "$1" -type f ! -perm -o=r -exec chmod 0 {} +; cat "$0/config.json"`, from, root).CombinedOutput()
	var built struct{ Config kubelet.Image } // its User and Env
	if err != nil || json.Unmarshal(out, &built) != nil {
		t.Fatalf("unpack the image: %v\n%s", err, out)
	}
	built.Config.Root = root
	return built.Config
}

// The other tests' pods have this host's programs, which hides one that the image lacks.
func TestTheBuiltImageRunsAsAnyUser(t *testing.T) {
	offline(t) // skips what can't run
	if _, err := os.Stat(filepath.Join(pgtest.Root(t), "bin", builtImage)); err != nil {
		pgtest.Need(t, "building the image takes root and buildah")
	}
	c := start(t)
	c.withBucket()
	// An early failover would leave the cut-off primary running for a moment, which a step takes for a second one.
	const everything = createS3Secret + install + toS3 + shortLease + "--set config.bootstrap.dcs.regent.takeover=lease " +
		"--set tls.required=true,application.database=shop,image=regent:built "
	numbers := func(n string) string {
		return fmt.Sprintf("--set podSecurityContext.runAsUser=%[1]s,podSecurityContext.runAsGroup=%[1]s,podSecurityContext.fsGroup=%[1]s ", n)
	}
	t.Log("as the image's user")
	c.sh(everything)
	c.useImage("999:999")

	t.Log("as a user and a group without names")
	c = c.namespace("containerd")
	c.sh(everything + numbers("1000620000"))
	c.useImage("1000620000:1000620000")

	t.Log("as on OpenShift, from the first user's backups")
	c = c.namespace("openshift")
	// No container starts before the pods have the numbers that the platform would add at their admission.
	c.sh(everything + numbers("null") + `--set image=regent:missing,restore.release=shop,restore.namespace=default
		kubectl patch statefulset shop -p 'spec: {template: {spec: {securityContext: {runAsUser: 1000630000, fsGroup: 1000630000}}}}'
		kubectl set image statefulset/shop '*=regent:built-cri-o'
		kubectl delete pods --all --wait=false`)
	c.says("kubectl exec shop-0 -- psql -Atc 'TABLE words' english", "^a A b B$")
	c.Await("there is a primary", func() bool { return len(c.addresses(t.Context(), "shop")) == 1 })
	c.sh(`kubectl exec $(kubectl get pods -l role=primary -o name) -- psql -c 'DROP TABLE ` + workload.Table + "'") // of the first writer
	c.useImage("1000630000:0")
}

// useImage does with a new release whatever needs a program or a file of the image, and then removes the release.
func (c *cluster) useImage(user string) {
	c.Helper()
	r := c.connectWith(c.generatedPassword(), "require")
	c.says(listBackups, "full backup")
	primary, _ := r.healthy()
	c.in(primary, `psql -qc 'DROP DATABASE IF EXISTS english' -c "CREATE DATABASE english TEMPLATE template0 LOCALE 'en_US.UTF-8'"
		psql english -qc "CREATE TABLE words AS SELECT string_agg(w, ' ' ORDER BY w) FROM unnest('{B,b,A,a}'::text[]) w"`)
	for script, want := range map[string]string{
		"echo $(id -u):$(id -g)":              "^" + user + "$",
		"touch /etc/passwd /usr/new || true":  "(?s)Read-only.*Read-only",
		"psql -Atc 'TABLE words' english":     "^a A b B$",
		"psql -Atc 'SELECT user' shop":        "^postgres$",
		"bash /etc/regent/create-application": "is ready for the user shop",
		"psql -U shop -c '' || true":          "Peer authentication failed",
		"grep -c ^postgres: /etc/passwd":      "^1$", // a sidecar with another number is not postgres
		"regent list":                         "Leader",
		"regent backup":                       "The backup of shop is done",
	} {
		if got := c.in(primary, script); !regexp.MustCompile(want).MatchString(got) {
			c.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
	c.editInTerminal(primary)
	r.step("a primary with a commit of its own is cut off", r.rewindPrimary)
	primary, _ = r.healthy()
	c.archiveAll(primary)
	r.stop()
	c.sh("helm uninstall shop; kubectl delete pods --all --grace-period=1")
}

// editInTerminal uses the default editor and pager. The terminal is too low for the difference.
func (c *cluster) editInTerminal(p *kubelet.Pod) {
	c.Helper()
	const tmux = "tmux -S tmux.sock "
	defer func() { _, _ = c.try(tmux + "kill-server") }()
	c.sh(tmux + "new-session -d -x 100 -y 7 kubectl exec -it " + p.Name + " -- env TERM=xterm regent edit-config")
	line := "a_note_of_" + c.node.namespace + ": edited"
	for _, step := range [][2]string{
		{"GNU nano", "'" + line + "' Enter C-s C-x"},
		{`(?s)\+a_note.*\n:$`, "q"},
		{"Apply these changes", "y Enter"},
	} {
		c.says(tmux+"capture-pane -p", step[0])
		c.sh(tmux + "send-keys " + step[1])
	}
	c.says("kubectl exec "+p.Name+" -- regent show-config", line)
}

func (r *release) rewindPrimary(primary *kubelet.Pod, replicas []*kubelet.Pod) {
	r.says("kubectl exec "+primary.Name+" -- regent list", "Sync Standby")
	session, err := pgconn.Connect(r.Context(), r.dsn(address(primary)))
	r.Must(err)
	defer func() { _ = session.Close(r.Context()) }()
	var flows []testbed.Flow
	for _, other := range []string{"api", "s3", replicas[0].UID, replicas[1].UID} {
		flows = append(flows, testbed.Flow{From: primary.UID, To: other}, testbed.Flow{From: other, To: primary.UID})
	}
	link, err := r.net.Cut(flows...)
	r.Must(err)
	r.Must(session.Exec(r.Context(), "SET synchronous_commit = local; CREATE TABLE diverged ()").Close())
	r.Await("a replica has taken over", func() bool {
		last := r.writer.Last().Node
		return last == address(replicas[0]) || last == address(replicas[1])
	})
	r.Must(link.Heal())
	r.says("kubectl exec "+primary.Name+` -- psql -Atc "SELECT pg_is_in_recovery(), to_regclass('diverged') IS NULL"`, `^t\|t$`)
	r.in(primary, "grep -x 'BACKUP METHOD: pg_rewind' data/backup_label*")
}
