package chart

import (
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/vishvananda/netlink"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

// shortLease also shortens the time after which /liveness fails.
const shortLease = "--set config.bootstrap.dcs.ttl=10,config.bootstrap.dcs.loop_wait=4,config.bootstrap.dcs.retry_timeout=3 "

func TestAKilledAgentOrContainerIsRestarted(t *testing.T) {
	c := start(t)
	c.sh(install)
	r := c.connect(c.generatedPassword())
	r.step("the primary's agent is killed", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		session, err := pgx.Connect(t.Context(), r.dsn(address(primary)))
		c.Must(err)
		defer func() { _ = session.Close(t.Context()) }()
		c.in(primary, "kill -9 "+c.in(primary, "pgrep -P 1 -x regent"))
		c.Await("another agent leads", func() bool {
			_, err := c.try("curl -sf http://" + primary.IP + ":8008/primary")
			return err == nil || primary.State().Starts > 1
		})
		c.stayAlive(4, primary) // longer than the old agent's lease
		if _, err = session.Exec(t.Context(), "CREATE TABLE survivor ()"); err != nil || primary.State().Starts != 1 {
			t.Errorf("the container has started %d times, and the session got: %v", primary.State().Starts, err)
		}
	})
	r.step("the primary's container is killed", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		c.Must(primary.Process.Kill())
		c.Await("the container is restarted", func() bool { return primary.State().Starts > 1 })
	})
	r.step("the primary's pod hangs and is force-deleted", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		c.Must(primary.Process.Signal(syscall.SIGSTOP)) // so it passes no SIGTERM on
		c.sh("kubectl delete pod --force --wait=false " + primary.Name)
		c.Await("the pod is killed", func() bool { return primary.State().Killed && primary.State().Ended })
	})
}

func TestANewPodWithAnEmptyVolumeDelaysNoFailover(t *testing.T) {
	c := start(t)
	r := c.measured()
	from := time.Since(r.origin)
	r.step("the primary's node dies with its volume", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		volume, err := c.node.Volume(t.Context(), "default", "data-"+primary.Name)
		c.Must(err)
		c.Must(primary.Process.Signal(syscall.SIGSTOP)) // so the container doesn't end, and isn't restarted
		c.Must(netlink.RouteReplace(&netlink.Route{Dst: netlink.NewIPNet(net.ParseIP(primary.IP)), Type: syscall.RTN_BLACKHOLE}))
		c.in(primary, "kill -STOP -1")
		c.Must(os.Rename(volume, volume+".lost"))
		c.sh("kubectl delete pod --force --wait=false " + primary.Name)
		c.Await("the pod is killed", func() bool { return primary.State().Ended })
	})
	if pause := r.longestPause(r.writer, from); pause > defaultTTL*2/3 {
		t.Errorf("no writes for %v, as if the standbys had waited for the lease", pause)
	}
}

// stayAlive waits for so many more liveness probes of each pod. Only one may fail, because its agent may be starting.
func (c *cluster) stayAlive(probes int, pods ...*kubelet.Pod) {
	c.Helper()
	var before []kubelet.State
	for _, p := range pods {
		before = append(before, p.State())
	}
	for i, p := range pods {
		c.Await("the liveness probes of "+p.Name, func() bool {
			if p.State().NotAlive > before[i].NotAlive+1 {
				c.Fatalf("the liveness probe of %s fails", p.Name)
			}
			return p.State().Alive >= before[i].Alive+probes
		})
	}
}

func TestPodsStayAliveDuringASlowCloneAndWithoutTheAPIServer(t *testing.T) {
	c := start(t)
	c.sh(install + shortLease + `--set 'config.postgresql.create_replica_methods={slow,basebackup}' ` +
		`--set config.postgresql.slow.command="sh -c 'until [ -e /tmp/go ]; do sleep 1; done; false'"`)
	c.Await("there is a primary", func() bool { return len(c.addresses(t.Context(), "shop")) == 1 })
	c.stayAlive(4, c.node.Pods()...)
	if found := c.addresses(t.Context(), "shop-replicas"); len(found) > 0 {
		t.Errorf("replicas without data get clients: %v", found)
	}
	for _, p := range c.node.Pods() {
		c.in(p, "touch /tmp/go")
	}
	c.connect(c.generatedPassword()).step("the API server is away", func(_ *kubelet.Pod, replicas []*kubelet.Pod) {
		c.server.Kill()
		c.Must(replicas[0].Process.Kill()) // its next agent starts without the API server
		c.stayAlive(8, c.node.Pods()...)   // a new agent counts as alive for a minute in any case
		c.Must(c.server.Run())
	})
}

// This also shows that the Role has no right that the agent can do without.
func TestEachMissingRightIsNamed(t *testing.T) {
	c := start(t)
	c.sh("cp " + chart + "/templates/rbac.yaml .")
	for _, right := range []string{
		"list pods", "watch pods", "patch pods", "list configmaps", "watch configmaps", "create configmaps", "patch configmaps",
	} {
		verb, resource, _ := strings.Cut(right, " ")
		rule := map[string]string{"pods": "pods", "configmaps": "resource"}[resource]
		c.sh("sed '/resources: .*" + rule + "/{n;s/" + verb + "/none/}' rbac.yaml >" + chart + "/templates/rbac.yaml")
		c.sh(install + shortLease + "--set members=1")
		message := regexp.MustCompile(`.*(WARN|ERROR).*` + right + `.*`)
		c.Await("the log names the right to "+right, func() bool {
			return slices.ContainsFunc(c.node.Pods(), func(p *kubelet.Pod) bool { return message.MatchString(p.Process.Tail(100)) })
		})
		t.Log(message.FindString(c.node.Pods()[0].Process.Tail(100)))
		c.sh("helm uninstall shop; kubectl delete pods,pvc,configmaps --all --grace-period=1")
	}
}
