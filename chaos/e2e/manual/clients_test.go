package manual

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
)

// clientsVariable makes the test binary an application. Its value is a number of clients, and the file with their uri.
const clientsVariable = "REGENT_TEST_CLIENTS"

// beClients writes until the process is killed. It prints a line for each failure, and for each long time between two commits of
// one client: the kind, the time in milliseconds, and the error or the length.
func beClients(orders string) {
	count, path, _ := strings.Cut(orders, " ")
	clients, _ := strconv.Atoi(count)
	uri, _ := os.ReadFile(path) // without it, every connection fails
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			for last := time.Now(); ; think() {
				err := writeInOneSession(strings.TrimSpace(string(uri)), &last)
				fmt.Printf("failed %d %q\n", time.Now().UnixMilli(), err)
			}
		})
	}
	all.Wait()
}

// think is a client's pause between two transactions.
func think() { routines.Pause(context.Background(), 5*time.Millisecond) }

func writeInOneSession(uri string, last *time.Time) error {
	ctx := context.Background()
	conn, err := pgconn.Connect(ctx, uri)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for ; ; think() {
		for _, sql := range []string{"BEGIN", "INSERT INTO busy VALUES (now())", "COMMIT"} {
			if err := conn.Exec(ctx, sql).Close(); err != nil {
				return err
			}
		}
		if gap := time.Since(*last); gap > 100*time.Millisecond {
			fmt.Printf("waited %d %d\n", time.Now().UnixMilli(), gap.Milliseconds())
		}
		*last = time.Now()
	}
}

// startClients runs some on app, as a unit that is named after a file of connection strings.
func (n *network) startClients(count int, file string) {
	n.Helper()
	self, err := os.Executable()
	if err == nil {
		err = n.machine("app").Copy(n.ctx, self, "/opt/clients-"+file)
	}
	if err != nil {
		n.Fatal(err)
	}
	n.say("app", asApplication+"-c 'CREATE TABLE IF NOT EXISTS busy (at timestamptz)'\n"+fmt.Sprintf(`chmod +x /opt/clients-%[1]s
systemd-run --unit %[1]s -E '%[2]s=%[3]d /etc/regent-clients/shop/%[1]s' -p StandardOutput=file:$PWD/%[1]s.log /opt/clients-%[1]s`,
		file, clientsVariable, count))
}

// seenBy returns the failures of those clients since a time, and their longest wait.
func (n *network) seenBy(file string, since time.Time) (failures []string, longest time.Duration) {
	n.Helper()
	said := n.say("app", fmt.Sprintf("systemctl -q is-active %[1]s; awk '$2 >= %[2]d' %[1]s.log", file, since.UnixMilli()))
	for line := range strings.Lines(said) {
		var at, length int64
		if _, err := fmt.Sscanf(line, "waited %d %d", &at, &length); err == nil {
			longest = max(longest, time.Duration(length)*time.Millisecond)
		} else {
			failures = append(failures, line)
		}
	}
	return failures, longest
}
