package pooler

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// errSharedPort means that each connection to the console may reach a different process, so a pause could not be ended
// reliably.
var errSharedPort = errors.New("regent.pgbouncer.admin is a TCP port that several PgBouncer processes can share (so_reuseport): " +
	"only one of them would follow the primary, and none is paused. List the Unix socket of each process there, as /directory:port")

// reachesAll returns an error if a PgBouncer process on this port may have no sidecar.
func (s *sidecar) reachesAll(ctx context.Context) error {
	at := s.console.login
	processes := max(listeners("/proc/net/tcp", at.Port), listeners("/proc/net/tcp6", at.Port))
	if strings.HasPrefix(at.Host, "/") {
		listed := 0
		for _, console := range s.Admin {
			if console.Port == at.Port && strings.HasPrefix(console.Host, "/") {
				listed++
			}
		}
		if processes > listed {
			return fmt.Errorf(
				"%d processes listen on port %d, and regent.pgbouncer.admin has the sockets of %d: the others don't follow the primary. "+
					"List the Unix socket of each", processes, at.Port, listed)
		}
		return nil
	}
	if processes == 0 { // PgBouncer is down, or in another network namespace, where its processes can't be counted
		settings, err := s.console.run(ctx, "SHOW CONFIG")
		if !slices.ContainsFunc(settings, func(row map[string]string) bool { return row["key"] == "so_reuseport" && row["value"] == "1" }) {
			return err
		}
	}
	if processes != 1 {
		return errSharedPort
	}
	return nil
}

// listeners returns the largest number of sockets that listen on one address with this port, according to a table in
// /proc/net.
func listeners(table string, port int) (most int) {
	f, err := os.Open(table)
	if err != nil {
		return 0
	}
	defer f.Close()
	const listening = "0A"
	sockets, suffix, lines := map[string]int{}, fmt.Sprintf(":%04X", port), bufio.NewScanner(f)
	seen := map[string]bool{} // by inode: a socket can be listed twice when the table changes between two reads
	for lines.Scan(); lines.Scan(); {
		field := strings.Fields(lines.Text())
		if len(field) < 10 || field[3] != listening {
			break // listening sockets come first, and there may be many connections after them
		}
		if address, inode := field[1], field[9]; strings.HasSuffix(address, suffix) && !seen[inode] {
			seen[inode] = true
			sockets[address]++
			most = max(most, sockets[address])
		}
	}
	return most
}
