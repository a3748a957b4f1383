package chart

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

// blocks returns the fenced blocks of docs/helm.md in that language. A command that would ask on a terminal gets --force instead.
func (c *cluster) blocks(language string) []string {
	page, err := os.ReadFile(filepath.Join(c.dir, "docs/helm.md"))
	c.Must(err)
	asking := regexp.MustCompile(`(?m)^kubectl exec -it (\S+ -- regent pg-upgrade .*)$`)
	return fenced(asking.ReplaceAllString(string(page), "kubectl exec $1 --force"), language)
}

func fenced(text, language string) (all []string) {
	for _, found := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(text, -1) {
		all = append(all, found[1])
	}
	return all
}

// startApplication starts the page's pod.
func (c *cluster) startApplication() {
	c.Helper()
	spec := strings.Replace(c.blocks("text")[0], "    env:", `    image: regent:test
    command: [sleep, infinity]
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    env:`, 1) + `enableServiceLinks: false
securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, seccompProfile: {type: RuntimeDefault}}`
	c.sh("kubectl apply -f - <<'EOF'\napiVersion: v1\nkind: Pod\nmetadata: {name: app}\nspec:\n  " +
		strings.ReplaceAll(spec, "\n", "\n  ") + "\nEOF")
}

// asApplication runs SQL in that pod, with the Secret's URI.
func (c *cluster) asApplication(sql string) string {
	c.Helper()
	const psql = `kubectl exec -i app -- sh -c 'psql "$DATABASE_URL" -qAt -v ON_ERROR_STOP=1' `
	c.says(psql+"<<<'SELECT ssl, current_user FROM pg_stat_ssl WHERE pid = pg_backend_pid()'", `^t\|shop$`)
	return c.sh(psql + "<<'EOF'\n" + sql + "\nEOF")
}

// says repeats a script until its output matches the pattern.
func (c *cluster) says(script, pattern string) {
	c.Helper()
	out, found := "", false
	defer func() {
		if !found {
			c.Log(out)
		}
	}()
	c.Await(script+" prints "+pattern, func() bool {
		out, _ = c.try(script)
		if found = regexp.MustCompile(pattern).MatchString(out); !found {
			c.sh("sleep 1") // kubectl would keep a processor busy
		}
		return found
	})
}

// withBucket starts an S3 server, and sets the page's variables. trustS3 then adds its authority to the Secret.
func (c *cluster) withBucket() {
	b := c.s3()
	c.env = append(c.env, "BUCKET="+b.Name, "S3_ENDPOINT=https://"+b.Endpoint, "S3_KEY_ID="+b.Key, "S3_KEY="+b.Secret, "S3_CA="+b.CAFile)
}

const (
	trustS3     = `kubectl patch secret s3 -p "{\"data\": {\"ca.crt\": \"$(base64 -w0 "$S3_CA")\"}}"`
	listBackups = "kubectl exec shop-0 -- pgbackrest info"
)

// archiveAll returns when all commits so far are in the archive.
func (c *cluster) archiveAll(primary *kubelet.Pod) {
	c.Helper()
	c.in(primary, "pgbackrest --stanza=shop check")
}

// Every command of docs/helm.md runs, in its order and under a writer.
func TestThePageIsFollowed(t *testing.T) {
	c := start(t)
	c.withBucket()
	c.env = append(c.env, "BOTH=regent:15-17")
	blocks := c.blocks("sh")
	next := func() (out string) {
		t.Helper()
		out, blocks = c.sh(blocks[0]), blocks[1:]
		t.Log(out)
		return out
	}
	next()
	c.sh(trustS3)
	next()
	r := c.connectWith(next(), "require")
	c.startApplication()
	c.asApplication("CREATE TABLE orders AS SELECT 'before the backup' AS name")
	c.refuses(`kubectl exec app -- sh -c 'psql "$DATABASE_URL&sslmode=disable"'`, "pg_hba.conf rejects")
	c.refuses(`kubectl exec app -- sh -c 'psql "$DATABASE_URL&host=shop-members"'`, "does not match host name")
	c.says(`kubectl exec app -- sh -c 'psql "$(cat /etc/regent-clients/shop/uri-reads)" -Atc "SHOW in_hot_standby"'`, "^on$")
	c.says(listBackups, "full backup")
	if strings.Count(next(), "full backup") != 2 {
		t.Error("want the first backup, and the requested one")
	}
	r.step("the primary's node is lost", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		c.says("kubectl logs "+primary.Name, "FATAL: +pg_hba.conf rejects")
		c.Must(primary.Process.Kill())
		c.sh("kubectl delete pod/" + primary.Name + " pvc/data-" + primary.Name + " --wait=false")
		c.Await("the pod has ended", func() bool { return primary.State().Ended })
		c.says("kubectl logs "+primary.Name, "the method has finished.*pgbackrest")
	})
	c.asApplication("INSERT INTO orders VALUES ('after the failover')")
	r.step("the image gets the new version", func(*kubelet.Pod, []*kubelet.Pod) { next() })
	r.step("PostgreSQL is upgraded", func(*kubelet.Pod, []*kubelet.Pod) { next(); next() })
	c.says(listBackups, `(?s)\(17\).*full backup`)
	r.step("the upgrade is finished", func(*kubelet.Pod, []*kubelet.Pod) { next() })
	c.env = append(c.env, "TIME="+c.asApplication("INSERT INTO orders VALUES ('after the upgrade'); SELECT now();"))
	c.asApplication("DROP TABLE orders")
	primary, _ := r.healthy()
	c.archiveAll(primary)
	r.stop()

	next()
	recovery := c.namespace("recovery")
	recovery.sh(trustS3)
	next()
	recovery.startApplication()
	got := recovery.asApplication("TABLE orders; SHOW shared_buffers; SHOW server_version;")
	if !strings.HasPrefix(got, "before the backup\nafter the failover\nafter the upgrade\n256MB\n17.") {
		t.Errorf("the restored cluster has:\n%s", got)
	}
	recovery.says(listBackups+" | grep -c 'full backup'", "^1$")
	c.says(listBackups+" | grep -c 'full backup'", "^3$")
	// There is only one node, and its volumes may be in memory.
	recovery.says("kubectl exec shop-0 -- regent doctor --skip disks", `0 critical, 1 warning.*\s+warning +layout`)

	next()
	next()
	left := c.sh("kubectl get all,pvc,secrets,configmaps,endpoints,roles,rolebindings,pdb -o name")
	if strings.Contains(left, "shop") || len(blocks) > 0 {
		t.Errorf("%d blocks were not run, and these objects are left:\n%s", len(blocks), left)
	}
}
