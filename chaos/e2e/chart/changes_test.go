package chart

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

const (
	rollBack  = "helm rollback shop --wait "
	passwords = "kubectl get secret shop-passwords -o 'jsonpath={.data}'\n" +
		"kubectl get secret shop-app -o 'jsonpath={.data.password} {.data.uri}'"
)

// section returns the commands under a heading of docs/helm-changes.md.
func (c *cluster) section(heading string) string {
	c.Helper()
	_, text, found := strings.Cut(c.sh("cat docs/helm-changes.md"), "## "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	blocks := fenced(text, "sh")
	if !found || len(blocks) == 0 {
		c.Fatalf("the page has no commands under %q", heading)
	}
	return strings.Join(blocks, "")
}

// connectAsDBA starts clients with a superuser of their own, whose password stays when the chart's change.
func (c *cluster) connectAsDBA() *release {
	c.Helper()
	c.says(`kubectl exec $(kubectl get pods -l role=primary -o name) -- psql -c "CREATE USER dba SUPERUSER PASSWORD 'dba'"`, "CREATE ROLE")
	return c.connectAs("dba", "dba", "require")
}

func (r *release) allShow(parameter, want string) {
	r.Helper()
	r.healthy()
	for _, p := range r.pods() {
		if got := r.in(p, "psql -Atc 'SHOW "+parameter+"'"); got != want {
			r.Errorf("%s has %s %q, want %q", p.Name, parameter, got, want)
		}
	}
}

// logsIn waits until postgres logs in with the Secret's password, and a pod's command with the REST API's.
func (r *release) logsIn() {
	r.Helper()
	r.says("kubectl exec shop-0 -- psql 'host=shop user=postgres password="+r.generatedPassword()+"' -Atc 'SELECT 1'", "^1$")
	r.says("kubectl exec shop-0 -- regent reload shop --force | grep -c 'request received'", fmt.Sprintf("^%d$", r.members))
}

func TestAReleaseIsChangedInEveryWay(t *testing.T) {
	c := start(t)
	c.sh(`kubectl create -f - <<<'{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "` +
		kubelet.SizedClass + `"}, "provisioner": "test", "allowVolumeExpansion": true}'`)
	c.sh("helm install shop " + latestChart + " --wait --set image=regent:" + latestRelease + ",application.database=shop," +
		"storage.size=640Mi,storage.className=" + kubelet.SizedClass + ",config.postgresql.parameters.max_wal_size=64MB")
	r := c.connectAsDBA()
	c.startApplication()
	c.asApplication("CREATE TABLE orders AS SELECT 1")
	c.sh("kubectl exec shop-0 -- regent edit-config --force -p work_mem=7MB")
	first := c.sh(passwords)

	r.step("the chart is upgraded", func(*kubelet.Pod, []*kubelet.Pod) {
		c.says(upgrade+"--wait --set image=$IMAGE,config.postgresql.parameters.wal_level=logical",
			"WARNING: config.postgresql.parameters.wal_level has no effect. Set dynamicConfig")
	})
	if now := c.sh(passwords); now != first {
		t.Errorf("the passwords were %s, and are %s", first, now)
	}
	r.step("max_connections is raised", func(*kubelet.Pod, []*kubelet.Pod) { c.sh(c.section("Change a setting")) })
	r.allShow("max_connections", "200")
	r.step("an upgrade is broken, and is rolled back late", r.breakAndRollBack)
	r.allShow("max_connections", "200")

	r.step("the passwords are changed", func(*kubelet.Pod, []*kubelet.Pod) {
		r.withoutFailedWrite(func() {
			c.sh(c.section("Change the members' passwords"))
			r.logsIn()
		})
		const mounted = `until [ "$(kubectl exec shop-0 -- cat /etc/regent-secrets/application/password | base64)" = \
			"$(kubectl get secret shop-app -o jsonpath={.data.password})" ]; do sleep 0.2; done`
		c.sh(strings.Replace(c.section("Change the application's password"), "sleep 120", mounted, 1))
	})
	changed := c.sh(passwords)
	r.step("a rollback goes back before that", func(*kubelet.Pod, []*kubelet.Pod) { c.sh(rollBack + "2") })
	if now := c.sh(passwords); now != changed || now == first {
		t.Errorf("the passwords were %s, then %s, and are %s", first, changed, now)
	}
	r.step("max_connections is lowered", func(*kubelet.Pod, []*kubelet.Pod) { c.sh(c.section("Lower `max_connections`")) })
	r.allShow("max_connections", "100")
	r.logsIn()

	c.env = append(c.env, "SIZE=1Gi")
	r.step("the volumes grow", func(*kubelet.Pod, []*kubelet.Pod) {
		r.withoutFailedWrite(func() { c.sh(c.section("Grow the volumes")) })
	})
	r.step("a member is added", func(*kubelet.Pod, []*kubelet.Pod) {
		c.sh(c.section("Add or remove a member"))
		r.members = 4
	})
	for _, p := range r.pods() {
		c.says("kubectl exec "+p.Name+" -- df -h --output=size /var/lib/regent", `1\.0G`)
	}
	r.allShow("work_mem", "7MB")
	c.says(`kubectl exec app -- sh -c 'psql "$(cat /etc/regent-clients/shop/uri)" -Atc "TABLE orders"'`, "^1$")
	t.Log(c.sh("kubectl exec shop-0 -- regent list"))
}

// withoutFailedWrite demands that the writer keeps its session, and that no pod is replaced. The writer gives an insert one
// second, which is a limit on speed.
func (r *release) withoutFailedWrite(do func()) {
	r.Helper()
	const state = `kubectl get pods -l cluster-name=shop -o 'jsonpath={..metadata.uid} {..restartCount} {..labels.role}'`
	pods, before := r.sh(state), len(r.writer.Failures())
	do()
	failed := slices.DeleteFunc(r.writer.Failures()[before:], func(err error) bool { return pgconn.Timeout(err) && !testset.Timed() })
	if now := r.sh(state); now != pods || len(failed) > 0 {
		r.Errorf("the writes that have failed: %v; the pods were %s, and are %s", failed, pods, now)
	}
}

// breakAndRollBack leaves one pod without PostgreSQL, while the others write one and a half times a volume of WAL.
func (r *release) breakAndRollBack(*kubelet.Pod, []*kubelet.Pod) {
	r.sh(upgrade + "--set config.postgresql.parameters.shared_preload_libraries=missing")
	r.says("kubectl logs shop-2", `could not access file "missing"`)
	primary := "kubectl exec " + r.sh("kubectl get pods -l role=primary -o name") + " -- "
	r.withoutFailedWrite(func() {
		from := r.sh(primary + "psql -Atc 'SELECT pg_current_wal_lsn()'")
		for r.sh(primary+`psql -Atc "SELECT pg_switch_wal() - '`+from+`' > 960 * 2^20"`) != "t" {
			r.Must(procs.Pause(r.Context(), time.Second))
		}
	})
	r.Log(r.sh(primary + "regent list"))
	r.sh(r.section("Roll back"))
}
