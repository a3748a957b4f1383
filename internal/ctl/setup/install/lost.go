package install

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/ctl/session"
	"github.com/pgregent/regent/internal/ctl/setup/document"
	"github.com/pgregent/regent/internal/ctl/setup/render"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// checkLost refuses a restore beside a cluster that still runs, because both would write to one archive.
func (j *join) checkLost(ctx context.Context) error {
	if !j.Restore || j.hasData() || j.peers.created {
		return nil
	}
	sign, err := j.formerMember(ctx), error(nil)
	if sign == "" {
		sign, err = j.growth(ctx, func(args ...string) (string, error) {
			return j.pgbackrest(ctx, append(args, tree{root: trialDir}.include(), "--output=json")...)
		})
	}
	return cmp.Or(j.notLost(sign), err)
}

// CheckLost fails if a member of the cluster answers at one of the addresses.
func CheckLost(ctx context.Context, c spec.Cluster, former []string) error {
	j := &join{Former: former, Cluster: c}
	return j.notLost(j.formerMember(ctx))
}

// notLost returns nil without a sign.
func (j *join) notLost(sign string) error {
	if sign == "" {
		return nil
	}
	return fmt.Errorf("the cluster %[1]s is not lost: %[2]s. A restore would make a second cluster that writes to its archive.\n"+
		"To rehearse a restore, plan a clone: regent init NAME HOST=ADDRESS --clone-of %[1]s\n"+
		"To give the former hosts up, switch them off first", j.Cluster.Name, sign)
}

// formerMember describes one that answers with data, or returns "". askPeers has asked those that are still in the plan.
func (j *join) formerMember(ctx context.Context) string {
	noted, _ := url.QueryUnescape(j.repository.latest.Annotation[render.MembersAnnotation]) // a backup may lack it
	addresses := document.Without(slices.Concat(strings.Fields(noted), j.Former), j.restAddresses())
	// Its certificate may be from another authority. Nothing secret is sent, and an answer can only cause a refusal.
	for i, a := range askAll(ctx, &tls.Config{InsecureSkipVerify: true}, addresses) { //nolint:gosec // see above
		if a.err == nil && a.Patroni.Scope == j.Cluster.Name && a.System != "" {
			return "a member answers at " + addresses[i]
		}
	}
	return ""
}

// quietArchive is a little more than the plan's archive_timeout. A cluster that writes archives a segment within that time. In a
// disaster, nobody should wait for more than a quarter of an hour.
func (j *join) quietArchive() time.Duration {
	value := strings.NewReplacer(" ", "", "min", "m").Replace(j.Settings().PostgreSQL.Parameters.Get("archive_timeout"))
	timeout, err := time.ParseDuration(value)
	if err != nil {
		timeout, _ = time.ParseDuration(value + "s") // without one, the default applies
	}
	return min(max(timeout, time.Minute), 15*time.Minute) + 10*time.Second
}

// growth describes a segment that follows the last one within quietArchive, or returns "". An older one needs no wait.
func (j *join) growth(ctx context.Context, pgbackrest func(args ...string) (string, error)) (string, error) {
	last := j.repository.lastWAL
	if last == "" {
		return "", nil
	}
	var files map[string]struct{ Time int64 }
	listed, err := pgbackrest("repo-ls", path.Dir(last), "--filter=^"+path.Base(last))
	if err == nil {
		err = json.Unmarshal([]byte(listed), &files)
	}
	var left time.Duration
	for _, f := range files {
		left = max(left, min(time.Until(time.Unix(f.Time, 0)), 0)+j.quietArchive()) // the repository's clock may be ahead
	}
	if left > 0 {
		j.app.Printf("The last WAL was archived just now. Waiting %s, to see whether more follows.\n", left.Round(time.Second))
	}
	for end := time.Now().Add(left); err == nil && time.Now().Before(end); {
		var now repository
		if err = session.Wait(ctx, 5*time.Second); err == nil {
			listed, err = pgbackrest("info")
		}
		if err == nil {
			now, err = parseInfo([]byte(listed))
		}
		if err == nil && now.lastWAL > last {
			return "its archive has just got the segment " + path.Base(now.lastWAL), nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("find out whether the archive still grows: %w", err)
	}
	return "", nil
}
