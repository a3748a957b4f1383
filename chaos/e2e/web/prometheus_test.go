package web

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const monitoring = "../../../packaging/monitoring/"

func read(t testing.TB, file string) string {
	text, err := os.ReadFile(file)
	testcluster.Must(t, err)
	return string(text)
}

// scrape starts a Prometheus that scrapes the cluster, and returns its address.
func (l *live) scrape() string {
	dir, address := pgtest.SocketDir(l.T), fmt.Sprint("127.0.0.1:", pgtest.FreePort(l.T))
	settings := "scrape_configs:\n- job_name: regent\n  scrape_interval: 1s\n  static_configs:\n"
	for _, n := range l.Nodes() {
		settings += fmt.Sprintf("  - targets: [%q]\n", strings.TrimPrefix(n.RESTURL(), "http://"))
	}
	l.Must(os.WriteFile(filepath.Join(dir, "settings"), []byte(settings), 0o600))
	serve(l.T, dir, "prometheus", "--config.file=settings", "--storage.tsdb.path=data", "--web.listen-address="+address)
	return "http://" + address + "/api/v1/query?query="
}

// dashboardHasData runs each query of the dashboard, and queries each metric that an alert uses.
func dashboardHasData(t *testing.T, prometheus string) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	testcluster.Must(t, json.Unmarshal([]byte(read(t, monitoring+"dashboard.json")), &dashboard))
	queries := regexp.MustCompile(`(patroni|regent)_\w+`).
		FindAllString(strings.ReplaceAll(read(t, monitoring+"alerts.yml"), "patroni_master", ""), -1)
	queries = slices.DeleteFunc(queries, func(name string) bool { // these have no sample without a problem, or a pooler
		return name == "regent_cluster_problem" || name == "regent_cluster_pooler_follows"
	})
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, strings.NewReplacer("$scope", "demo", "$__rate_interval", "1m", "$__interval", "1s").Replace(target.Expr))
		}
	}
	if len(dashboard.Panels) == 0 {
		t.Error("the dashboard has no panels")
	}
	for _, query := range queries {
		await(t, func() string {
			if status, body := get(prometheus + url.QueryEscape(query)); status != http.StatusOK || !regexp.MustCompile(`"value":\[[\d.]+,"\d`).
				MatchString(body) {
				return query + ": " + body
			}
			return ""
		})
	}
}

func TestEachAlertFires(t *testing.T) {
	testset.OnlyAll(t) // the gate installs no Prometheus
	if out, err := exec.Command(pgtest.Tool(t, "promtool", "/usr/bin/promtool"), "test", "rules", "testdata/alerts.yml").
		CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestEachAlertHasATestAndItsPlaceInTheManual(t *testing.T) {
	rules := read(t, monitoring+"alerts.yml")
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		says(t, read(t, "testdata/alerts.yml"), `alertname="`+alert[1]+`"`)
		says(t, read(t, "../../../docs/monitor.md"), "### "+alert[1]+"\n.")
		says(t, rules, "monitor.md#"+strings.ToLower(alert[1])+"\n")
	}
}
