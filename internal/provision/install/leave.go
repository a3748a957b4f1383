package install

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// Retire stops a member or witness, and erases its secrets. The database stays, and so does the record, by which the host can
// come back. The embedded store's directory is moved aside, because the host could never vote again with it.
func Retire(ctx context.Context) error {
	t := tree{root: "/"}
	r, err := readRecord(t)
	if err != nil || r.Host == nil {
		return err
	}
	if err := systemctl(ctx, "disable", "--now", "regent-backup.timer", "regent-backup-verify.timer", "regent-backup-first.service",
		"regent.service", "regent-witness.service"); err != nil {
		return err
	}
	paths := []string{plan.PlannedFile, plan.LoginsFile}
	if dir := r.Host.Facts.DataDir; dir != "" {
		paths = append(paths, dir+".regent/pgpass")
	}
	for path := range r.Files {
		if !strings.HasPrefix(path, plan.ClientDir("")) {
			paths = append(paths, path, path+newSuffix)
		}
	}
	for _, path := range paths {
		if err := nolink.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	r.Host.Cluster, r.Host.Applied = plan.Public(r.Host.Cluster), ""
	if _, missing := nolink.Stat(plan.RaftDir); !errors.Is(missing, fs.ErrNotExist) {
		err = nolink.Rename(plan.RaftDir, "raft.removed-"+time.Now().UTC().Format("20060102T150405"))
	}
	return errors.Join(err, r.save(t))
}

// RetireClient stops the router and the pool for the cluster with that name and ID, and erases its files.
func RetireClient(ctx context.Context, name, id string) error {
	t := tree{root: "/"}
	r, err := readRecord(t)
	was := r.clientOf(name, id)
	if err != nil || was == nil {
		return err
	}
	j := &join{Bundle: plan.Bundle{For: plan.Clients, Cluster: was.Cluster}}
	if err := systemctl(ctx, "disable", "--now", j.sidecarUnit(), j.poolUnit(), j.unit()); err != nil {
		return err
	}
	dir, authority := plan.ClientDir(name), plan.ClientFile(name, plan.CAFile)
	trusted, _ := nolink.Read(authority) // only a member needs it
	if err := nolink.RemoveAll(dir); err != nil {
		return err
	}
	isMember := r.Host != nil && r.Host.Cluster.ID == id
	if isMember && trusted != nil {
		err = t.write(plan.File{Path: authority, Text: trusted})
	}
	for _, path := range slices.Collect(maps.Keys(r.Files)) {
		if strings.HasPrefix(path, dir+"/") && !(isMember && path == authority) {
			delete(r.Files, path)
		}
	}
	delete(r.Clients, name)
	return errors.Join(err, r.save(t))
}

func (r *record) clientOf(name, id string) *joined {
	if r == nil || r.Clients[name] == nil || r.Clients[name].Cluster.ID != id {
		return nil
	}
	return r.Clients[name]
}
