// Package ways is an application on a host of its own, which reaches a cluster in each way of docs/connect.md.
//
// It takes the connection strings and the proxies' files from that page, so what is tested and measured is what the manual says.
// It changes only addresses, paths and logins, and leaves out the proxies' TLS. Its clients are psql processes, and so use libpq.
package ways

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Way is how a client finds the primary.
type Way string

// The ways.
const (
	Router    Way = "router"
	MultiHost Way = "multi-host string"
	HAProxy   Way = "HAProxy"
	PgBouncer Way = "PgBouncer"
	VirtualIP Way = "virtual IP"
	Pool      Way = "pool" // see Installed
)

// All returns every way that the manual sets up by hand.
func All() []Way { return []Way{Router, MultiHost, HAProxy, PgBouncer, VirtualIP} }

// Proxies returns the ways that learn from the agents who the primary is.
func Proxies() []Way { return []Way{Router, HAProxy, PgBouncer} }

const pageFile, vipScript = "connect.md", "vip.sh"

// ManualFiles returns the files of a checkout that must be copied beside the regent binary.
func ManualFiles(root string) []string {
	return []string{filepath.Join(root, "docs", pageFile), filepath.Join(root, "docs", "examples", vipScript)}
}

// recipe is what the manual says about one way.
type recipe struct {
	// libpq holds the parameters of the first connection string, except those that depend on the installation.
	libpq string
	// file is the proxy's configuration without TLS, or the members' callbacks.
	file string
}

var (
	connectionString = regexp.MustCompile(`psql ['"]([^'"]*host[^'"]*)['"]`)
	ofInstallation   = regexp.MustCompile(`^(host|hostaddr|port|user|password|dbname|ssl\w+)=`)
	lineOfTLS        = regexp.MustCompile(`(?m)^.*(check-ssl|server_tls_).*\n`)
)

// recipeOf finds a way's recipe in the page.
func recipeOf(page string, w Way) (r recipe, err error) {
	if w == Router || w == Pool { // they need no settings in the driver
		return r, nil
	}
	where := map[Way]struct{ heading, block string }{
		MultiHost: {"several hosts", ""},
		HAProxy:   {"haproxy", "/haproxy.cfg\n"},
		PgBouncer: {"pgbouncer", "/pgbouncer.ini\n"},
		VirtualIP: {"virtual ip", "\n  postgresql:\n"},
	}[w]
	for _, section := range strings.Split(page, "\n## ")[1:] {
		heading, _, _ := strings.Cut(section, "\n")
		found := connectionString.FindStringSubmatch(section)
		if !strings.Contains(strings.ToLower(heading), where.heading) || found == nil || !strings.Contains(section, where.block) {
			continue
		}
		r.libpq = strings.Join(slices.DeleteFunc(strings.Fields(found[1]), ofInstallation.MatchString), " ")
		if where.block != "" {
			_, rest, _ := strings.Cut(section, where.block)
			block, _, _ := strings.Cut(rest, "```")
			r.file = lineOfTLS.ReplaceAllString(block, "")
		}
		return r, nil
	}
	return r, fmt.Errorf("%s has no section on %q with a psql command and %q", pageFile, where.heading, where.block)
}

// adapted returns the file with each old text replaced by the new one after it. A text that is missing is an error.
func (r recipe) adapted(oldNew ...string) (string, error) {
	for pair := range slices.Chunk(oldNew, 2) {
		if !strings.Contains(r.file, pair[0]) {
			return "", fmt.Errorf("a recipe of %s lacks %q", pageFile, pair[0])
		}
	}
	return strings.NewReplacer(oldNew...).Replace(r.file), nil
}

// member is where a member listens.
type member struct {
	host           string
	postgres, rest int
}

// The ports on the application's host. The router leaves its usual one to HAProxy.
const haproxyPort, routerPort, pgbouncerPort = 5000, 5100, 6432

func (r recipe) haproxy(members []member) (string, error) {
	oldNew := []string{":5000\n", fmt.Sprintf(":%d\n", haproxyPort)}
	for i, m := range members {
		oldNew = append(oldNew, fmt.Sprintf("10.0.0.1%d:5432", i+1), fmt.Sprintf("%s:%d port %d", m.host, m.postgres, m.rest))
	}
	return r.adapted(oldNew...)
}

func (r recipe) pgbouncer(dir string) (string, error) {
	return r.adapted("/var/lib/regent", dir, "/var/run/postgresql", dir, "/etc/pgbouncer", dir, "6432", fmt.Sprint(pgbouncerPort))
}

// callbacks returns lines for the section postgresql.
func (r recipe) callbacks(command string) (string, error) {
	return r.adapted("/etc/regent/vip.sh 10.0.0.100 eth0", command)
}
