package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// driverParts are the places whose code this file compiles and runs.
var driverParts = []string{"connect#jdbc", "connect#pgx"}

// Both programs run the statements of their standard input on one connection, and end at the first error.
const (
	javaClient = `public class Client {
	public static void main(String[] args) throws Exception {
		%s
		var conn = java.sql.DriverManager.getConnection(url, "app", "change-me-4");
		for (var lines = new java.util.Scanner(System.in); lines.hasNextLine();) conn.createStatement().execute(lines.nextLine());
	}
}`
	goClient = `package main
import ("bufio"; "context"; "errors"; "log"; "net"; "os"; "syscall"; "time"; "github.com/jackc/pgx/v5"; "golang.org/x/sys/unix")
func connect(ctx context.Context) (*pgx.Conn, error) {
%s
}
func main() {
	conn, err := connect(context.Background())
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		_, err = conn.Exec(context.Background(), lines.Text())
	}
	if err != nil { log.Fatal(err) }
}`
)

// repeater repeats a statement until its session ends. It then records that it has reached a primary again.
const repeater = `client=$1 work=$2
statement='INSERT INTO orders VALUES (1);'
if [ $work = waits ]; then statement='SELECT pg_sleep(3600);'; fi
{ echo "SET application_name = 'client';"; while echo "$statement"; do sleep 0.2; done; } | sh $client > /dev/null
errors=1
until echo "INSERT INTO back VALUES ('$client', '$work', $errors, now());" | sh $client; do errors=$((errors + 1)); sleep 0.2; done`

func (n *network) put(host, name, text string) {
	n.Helper()
	n.say(host, "cat > "+name+" <<'END'\n"+text+"\nEND")
}

// installDrivers gives JDBC a host of its own, so that its sysctls don't help the others. It returns each client's host.
func (n *network) installDrivers() map[string]string {
	n.put("app", "Client.java", fmt.Sprintf(javaClient, blocksIn(n.T, driverParts[0])[0].text))
	n.say("app", "javac Client.java")
	n.put("app", "jdbc", "java -XX:TieredStopAtLevel=1 -cp /usr/share/java/postgresql.jar:. Client")

	program := filepath.Join(n.TempDir(), "client")
	if err := os.WriteFile(program+".go", fmt.Appendf(nil, goClient, blocksIn(n.T, driverParts[1])[0].text), 0o600); err != nil {
		n.Fatal(err)
	}
	if out, err := exec.CommandContext(n.ctx, "go", "build", "-o", program, program+".go").CombinedOutput(); err != nil {
		n.Fatalf("%v\n%s", err, out)
	}
	if err := n.machine("admin").Copy(n.ctx, program, "/tmp/client"); err != nil {
		n.Fatal(err)
	}
	n.say("admin", "chmod +x /tmp/client; regent join shop/clients.tar")
	const psql = "psql -v ON_ERROR_STOP=1 '%s user=app password=change-me-4'"
	n.put("admin", "pgx", "/tmp/client")
	n.put("admin", "libpq", fmt.Sprintf(psql, strings.Split(blocksIn(n.T, "connect#libpq")[0].text, "'")[1]))
	n.put("admin", "router", fmt.Sprintf(psql, "host=localhost port=5000"))
	n.put("admin", "careless", fmt.Sprintf(psql, "host=10.0.0.11,10.0.0.12,10.0.0.13 target_session_attrs=read-write connect_timeout=2"))
	return map[string]string{"jdbc": "app", "pgx": "admin", "libpq": "admin", "router": "admin", "careless": "admin"}
}

const (
	silenceHost = "ip rule add blackhole to 10.0.0.0/24"
	reviveHost  = "ip rule del blackhole to 10.0.0.0/24"
)

// With the manual's recipes, each driver outlasts a short network failure, and leaves a primary that is silent for good.
// A client without timeouts shows that nothing else ends those sessions.
func TestEachDriverLeavesASilentPrimary(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(connected + "connect#connect-applications connect#libpq connect#jdbc")
	n.say("pg1", "regent edit-config --force --quiet -s ttl=30 -s loop_wait=10 -s retry_timeout=10") // the defaults
	clients, primary := n.installDrivers(), n.leader("pg1")
	const ask = `psql -At 'host=localhost port=5000 user=app password=change-me-4' -c `
	n.say("app", ask+"'CREATE TABLE back (client text, work text, errors int, at timestamptz)'")
	for client, host := range clients {
		n.put(host, "repeat-"+client, repeater)
		n.say(host, "for work in writes waits; do systemd-run --same-dir bash repeat-"+client+" "+client+" $work; done")
	}
	allThere := ask + `"SELECT count(*) FROM pg_stat_activity WHERE application_name = 'client'" | grep -x 10`
	n.await("app", allThere)
	n.say(primary, silenceHost+"; sleep 5; "+reviveHost+"; sleep 12")
	if ended := n.say("app", ask+"'TABLE back'"); strings.TrimSpace(ended) != "" {
		t.Fatalf("a short network failure has ended these sessions:\n%s%s", ended, n.say(primary, "regent incident"))
	}
	n.say("app", allThere)

	began := strings.TrimSpace(n.say(primary, silenceHost+"; date +%s.%N"))
	n.await("app", ask+"'SELECT count(*) FROM back' | grep -x 8")
	said := n.say("app", ask+"'SELECT client, work, errors, round(extract(epoch FROM at) - "+began+", 1) FROM back ORDER BY 1, 2'")
	t.Logf("the client, its errors, and the seconds until it wrote again:\n%s", said)
	if strings.Contains(said, "careless") || !strings.Contains(said, "router|waits|1|") || !strings.Contains(said, "router|writes|1|") {
		t.Error("the client without timeouts has not hung, or a routed one had more than one error")
	}
}

// javaQuery prints the answer to a query, with a file's connection string and nothing else.
const javaQuery = `public class Query {
	public static void main(String[] args) throws Exception {
		var url = java.nio.file.Files.readString(java.nio.file.Path.of("/etc/regent-clients/shop", args[0])).strip();
		var rows = java.sql.DriverManager.getConnection(url).createStatement().executeQuery(args[1]);
		while (rows.next()) System.out.println(rows.getString(1));
	}
}`

// By itself, the driver would wait only 5 s for an answer to its request for TLS.
func TestJavaConnectsAsJoinSetsItUp(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(connected)
	n.plan("true", "app")
	n.put("app", "Query.java", javaQuery)
	n.say("app", "javac Query.java")
	const (
		java = "java -XX:TieredStopAtLevel=1 -cp /usr/share/java/postgresql.jar:. Query "
		role = ` "SELECT 'standby: ' || pg_is_in_recovery()"`
	)
	n.await("app", java+"jdbc-url-reads"+role+" | grep 'standby: true'")
	n.say(n.leader("pg1"), silenceHost)
	n.expect("app", "time "+java+"jdbc-url"+role, "standby: false")
	n.expect("app", "regent join clients.tar --router off; systemctl stop regent-router@shop; "+java+"jdbc-url"+role, "standby: false")
	n.say("app", "PGSERVICEFILE=/etc/regent-clients/shop/pg_service psql service=shop -c 'INSERT INTO hello VALUES (1)'")
}

// A router's life on an application's host: with verified TLS, without a password, and through a major upgrade.
func TestARouterIsOperated(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(connected + "connect#use-the-router")
	n.plan("true", "app")
	n.say("app", writer)
	n.expect("pg1", "regent doctor || true", "The router on app 127.0.0.1:5000 follows the primary")
	n.say("app", `export PGSERVICEFILE=/etc/regent-clients/shop/pg_service
for service in shop shop-reads shop-reads; do
	(timeout -s INT -k 30 3 psql service=$service -c 'SELECT pg_sleep(600)' || true) 2>&1 | grep 'due to user request'
done`)
	n.expect("app", "regent join clients.tar --router 6000 2>&1 || true", "would end its sessions")
	n.expect("admin", "regent join shop/clients.tar --router 6000; regent init other pg9=10.0.0.19 > /dev/null 2>&1; "+
		"regent join other/clients.tar --router 6002 2>&1 || true", "writes at 127.0.0.1:6000", "the cluster shop has the ports from 6000")
	n.say("admin", silenceHost)
	n.await("pg1", "regent list 2>&1 | grep 'The router on admin 127.0.0.1:6000 is missing'")
	n.say("admin", reviveHost)
	n.await("pg1", "(regent doctor || true) | grep 'router on admin .* follows'")
	n.say("admin", "apt-get remove -y regent; test -z \"$(ss -Hltn sport = :6000; find /etc/systemd -name 'regent-router*')\"")

	primary := n.leader("pg1")
	n.undisturbed(func() {
		n.say("app", "regent join clients.tar")
		n.say(primary, "regent upgrade /etc/regent/patroni.yml")
		n.say(primary, "regent pause --wait; systemctl stop regent")
		n.awaitWrites()
		n.say(primary, "systemctl start regent; regent resume --wait")
	})
	n.say("pg1", "test -z \"$(regent doctor | grep 'router on admin')\"; regent switchover --force") // the upgrade then lowers the timeline
	n.await("pg1", "test $(regent list | grep -c streaming) = 2")
	n.play("upgrade#1-prepare upgrade#2-check upgrade#3-upgrade")
	n.awaitWrites()
	n.play("connect#use-the-router")
	n.expectAllRows()
}

// The address leaves a living host on which nothing is left to run a callback, and stays while only the agent is away.
func TestAVirtualIPLeavesAKilledMember(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(connected + "connect#connect-applications connect#libpq connect#a-virtual-ip")
	n.await("pg1", "test $(regent list | grep -c streaming) = 2")
	const has, down = "ip -o address | grep -F 10.0.0.100", "systemctl show regent | grep -x ActiveState=failed"
	primary := n.leader("pg1")
	n.say(primary, `printf '[Service]\nRestart=no\n' > /etc/systemd/system/regent.service.d/stay.conf; systemctl daemon-reload
systemctl kill --signal KILL --kill-who main regent`)
	n.await(primary, down)
	n.say(primary, has+"; systemctl start regent")
	n.await(primary, "regent list | grep 'Quorum Standby'; regent list | grep -E '"+primary+" .*Leader.*running'")
	n.say(primary, "systemctl kill --signal KILL regent || true") // it reports a process that has ended meanwhile
	n.await(primary, down)
	n.say(primary, "test -z \"$("+has+")\"")
	other := slices.DeleteFunc([]string{"pg1", "pg2"}, func(name string) bool { return name == primary })[0]
	n.await(other, "psql 'host=10.0.0.100 user=app password=change-me-4 connect_timeout=2' -c 'INSERT INTO orders VALUES (3)'")
}
