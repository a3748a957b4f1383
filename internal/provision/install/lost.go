package install

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
)

// checkLost refuses a restore beside a cluster that still runs, because both would write to one archive.
func (j *join) checkLost(ctx context.Context) error {
	if !j.Restore || j.hasData() || j.peers.created {
		return nil
	}
	if err := cmp.Or(j.askFormer(ctx), j.peers.unclear); err != nil {
		return err
	}
	sign, err := j.growth(ctx, func(args ...string) (string, error) {
		return j.pgbackrest(ctx, append(args, tree{root: trialDir}.include(), "--output=json")...)
	})
	return cmp.Or(j.notLost(sign), err)
}

// CheckLost fails if a member of the cluster may run at one of the addresses.
func CheckLost(ctx context.Context, c plan.Cluster, former []string) error {
	return (&join{Former: former, Cluster: c}).askFormer(ctx)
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

// askFormer fails if a former member answers with data, or may do so. askPeers has asked those that are still in the plan.
func (j *join) askFormer(ctx context.Context) (unclear error) {
	noted, _ := url.QueryUnescape(j.repository.latest.Annotation[plan.MembersAnnotation]) // a backup may lack it
	addresses := plan.Without(slices.Concat(strings.Fields(noted), j.Former), j.restAddresses())
	// Its certificate may be from another authority. Nothing secret is sent, and an answer can only cause a refusal.
	for i, a := range askAll(ctx, &tls.Config{InsecureSkipVerify: true}, addresses) { //nolint:gosec // see above
		switch {
		case a.err == nil && a.Patroni.Scope == j.Cluster.Name && a.System != "":
			return j.notLost("a member answers at " + addresses[i])
		case a.err != nil && a.connected:
			unclear = a.unclear(addresses[i])
		}
	}
	return unclear
}

// unclear is the refusal for a port that is open, and gives no status. An overloaded primary looks like that.
func (a peerAnswer) unclear(address string) error {
	return fmt.Errorf("a member with the cluster's data may still run at %s, which accepts connections and gives no status: %s\n"+
		"Repeat the command. To give that host up, switch it off first. If the port now belongs to another service, block it for the restore",
		address, session.Printable(a.err.Error()))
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
	const failed = "find out whether the archive still grows: %w"
	last := j.repository.lastWAL
	if last == "" {
		return "", nil
	}
	var files map[string]struct{ Time int64 }
	listed, err := pgbackrest("repo-ls", path.Dir(last), "--filter=^"+path.Base(last))
	if err == nil {
		err = json.Unmarshal([]byte(listed), &files)
	}
	left := j.quietArchive() // a segment without a time may be new
	for _, f := range files {
		if f.Time != 0 {
			left = min(time.Until(time.Unix(f.Time, 0)), 0) + j.quietArchive() // the repository's clock may be ahead
		}
	}
	if err == nil && left > 0 {
		j.app.Printf("The last WAL was archived just now. Waiting %s, to see whether more follows.\n", left.Round(time.Second))
	}
	for end := time.Now().Add(left); err == nil; err = routines.Wait(ctx, 5*time.Second) {
		var now repository
		over := !time.Now().Before(end)
		if listed, err = pgbackrest("info"); err == nil {
			now, err = parseInfo([]byte(listed))
		}
		switch {
		case err != nil:
			return "", fmt.Errorf(failed, err)
		case now.lastWAL == "": // pgBackRest reports a share that is away as an empty repository
			return "", fmt.Errorf(failed, errors.New("it has become empty, perhaps because its share is away"))
		case now.lastWAL != last:
			return "its archive has just got the segment " + path.Base(now.lastWAL), nil
		case over:
			return "", nil
		}
	}
	return "", fmt.Errorf(failed, err)
}
