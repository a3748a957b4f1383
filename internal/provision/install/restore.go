package install

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// readDynamic fetches the dynamic configuration from the latest backup. A restore goes on after an error, because the file
// may be in a bundle of a backup without the annotation, or in another form that the user has chosen.
func (j *join) readDynamic(ctx context.Context, include string) error {
	packed, err := packedDynamic(j.repository.latest, func(file string) (string, error) {
		return j.pgbackrest(ctx, include, "repo-get", path.Join("backup", j.Cluster.Stanza(), file))
	})
	if err == nil {
		j.repository.dynamic, err = unpackDynamic(packed)
	}
	return err
}

// unchangedDynamic finds in a manifest the earlier backup that has copied the file.
var unchangedDynamic = regexp.MustCompile(`(?m)^pg_data/patroni\.dynamic\.json=\{.*"reference":"([^"]+)"`)

// packedDynamic prefers the backup's annotation to its file. Only the manifest tells an unchanged file from one in a bundle.
func packedDynamic(b backrest.Backup, fetch func(file string) (string, error)) (string, error) {
	if text := b.Annotation[plan.DynamicAnnotation]; text != "" {
		decoded, err := base64.StdEncoding.DecodeString(text)
		return string(decoded), err
	}
	label := b.Label
	if b.Type != "full" {
		manifest, err := fetch(path.Join(label, "backup.manifest"))
		if err != nil {
			return "", err
		}
		if found := unchangedDynamic.FindStringSubmatch(manifest); found != nil {
			label = found[1]
		}
	}
	return fetch(path.Join(label, "pg_data/patroni.dynamic.json.gz"))
}

// unpackDynamic leaves out maintenance mode and a DCS migration, which were states of the lost cluster.
func unpackDynamic(packed string) (string, error) {
	text, err := gzip.NewReader(strings.NewReader(packed))
	if err != nil {
		return "", err
	}
	var dynamic map[string]any
	decoder := json.NewDecoder(text)
	decoder.UseNumber()
	if err := decoder.Decode(&dynamic); err != nil || len(dynamic) == 0 {
		return "", errors.Join(errors.New("it has no settings"), err)
	}
	delete(dynamic, "pause")
	if own, has := dynamic["regent"].(map[string]any); has {
		delete(own, "move")
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("    ", "  ")
	err = encoder.Encode(dynamic)
	return strings.TrimSpace(out.String()), err
}

// chooseRestore sets the facts of a member without data. Only this run's options count, so no loss stays accepted.
func (j *join) chooseRestore() {
	j.facts.Restore, j.facts.Restoring = j.Restore || j.clones() || j.facts.Restore && j.peers.created, plan.Restoring{}
	if j.facts.Restore && !j.peers.created && j.Cluster.Restorer().Name == j.For {
		j.facts.Restoring = plan.Restoring{Creates: true, Dynamic: j.repository.dynamic, DiscardWrites: j.DiscardWrites, Timeline: j.Timeline}
		j.facts.Clones, j.facts.Limits = j.clones(), limitsIn(j.original.dynamic)
	}
}

// open gives the member that has restored the cluster its ordinary files, which let the applications in.
func (j *join) open(ctx context.Context) error {
	j.app.Println("The backup is restored.")
	j.nameFailed()
	if j.facts.Clones {
		if err := j.leaveOriginal(ctx); err != nil {
			return err
		}
	}
	j.before, j.facts.Restoring = j.record.Host, plan.Restoring{}
	err := j.plan()
	if err == nil {
		err = j.install(ctx)
	}
	if err != nil {
		return err
	}
	return j.start(ctx)
}

// startRestore may return only when the restore has ended. So it records the file first, and a repeat finds the restore running.
func (j *join) startRestore(ctx context.Context) error {
	text, err := nolink.Read(plan.MemberFile)
	if err == nil && checksum(text) != j.record.Host.Applied {
		j.record.Host.Applied = checksum(text)
		if err = systemctl(ctx, "stop", j.unit()); err == nil {
			err = j.record.save(j.host)
		}
	}
	if err != nil {
		return err
	}
	j.app.Printf("%s restores the backup. `systemctl status regent` there shows the progress.\n", j.For)
	return systemctl(ctx, "start", j.unit())
}

// failedBootstrap finds the agent's reason in its output.
var failedBootstrap = regexp.MustCompile(`(?m)Failed to bootstrap cluster: (?:creating the data directory: bootstrap: \w+: )?(.*)$`)

// failed explains why the unit doesn't run. After a failed restore it stops the unit, which would restore again and again.
func (j *join) failed(ctx context.Context, since time.Time, cause error) error {
	if !j.facts.Creates {
		return j.withLog(ctx, cause)
	}
	defer j.nameFailed()
	_, _ = run(ctx, nil, "journalctl", "--sync") // without the reason, withLog stands in
	log, _ := run(ctx, nil, "journalctl", "--no-pager", "--output", "cat", "--unit", j.unit(), "--since", fmt.Sprint("@", since.Unix()))
	found := failedBootstrap.FindAllStringSubmatch(log, -1)
	if found == nil {
		return j.withLog(ctx, cause)
	}
	reason := session.Printable(found[len(found)-1][1])
	return errors.Join(fmt.Errorf("the restore has failed, and the cluster stays closed: %s", reason), systemctl(ctx, "stop", j.unit()))
}

// nameFailed names what the agent has kept of a failed restore: beside the data directory, or else in its run directory.
func (j *join) nameFailed() {
	for _, suffix := range []string{".failed", ".regent/failed"} {
		if dir := j.facts.DataDir + suffix; exists(dir) {
			j.app.Errorf("Warning: %s has the backup's data and passwords, from a restore that has failed. "+
				"Nothing needs it: delete it when you know the cause.\n", dir)
		}
	}
}
