package install

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/internal/ctl/setup/render"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// readDynamic fetches the dynamic configuration from the latest backup. A restore goes on without it, because the file
// may be in a bundle of a backup without the annotation, or in another form that the user has chosen.
func (j *join) readDynamic(ctx context.Context, include string) {
	packed, err := packedDynamic(j.repository.latest, func(file string) (string, error) {
		return j.pgbackrest(ctx, include, "repo-get", path.Join("backup", j.Cluster.Stanza(), file))
	})
	if err == nil {
		j.repository.dynamic, err = unpackDynamic(packed)
	}
	if err != nil {
		j.app.Errorf("Warning: the backup's dynamic configuration cannot be read (%v). After the restore, run "+
			"`regent edit-config --replace DATA_DIR.regent/restored.dynamic.json` on the leader's host.\n", err)
	}
}

// unchangedDynamic finds in a manifest the earlier backup that has copied the file.
var unchangedDynamic = regexp.MustCompile(`(?m)^pg_data/patroni\.dynamic\.json=\{.*"reference":"([^"]+)"`)

// packedDynamic prefers the backup's annotation to its file. Only the manifest tells an unchanged file from one in a bundle.
func packedDynamic(b backrest.Backup, fetch func(file string) (string, error)) (string, error) {
	if text := b.Annotation[render.DynamicAnnotation]; text != "" {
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

// checkWitnessesFirst makes sure that a member is the last to join, because only a member can check the restore.
func (j *join) checkWitnessesFirst(ctx context.Context) error {
	if j.driven && j.Check { // the witnesses will have joined by then
		return nil
	}
	for _, h := range j.Cluster.Voters() {
		if j.Restore && !j.hasData() && !j.peers.created && h.Witness && !j.listens(ctx, h) {
			return fmt.Errorf("the witness %s does not answer at %s: in a restore, join it before the members", h.Name, h.At(j.Cluster.Ports.Raft))
		}
	}
	return nil
}

// checkRestored compares the end of the recovery with the archive. PostgreSQL takes a missing segment for the end.
func (j *join) checkRestored() error {
	const segmentSize = 16 << 20 // initdb's default, which init keeps
	start, err := pgdata.SegmentStart(j.facts.LastWAL, segmentSize)
	if err != nil {
		return fmt.Errorf("find the end of the archive: %w", err)
	}
	archived, _ := strconv.ParseUint(j.facts.LastWAL[:8], 16, 32) // SegmentStart has checked it
	histories, err := pgdata.NewerHistories(j.facts.DataDir, events.Timeline(archived))
	if err != nil || len(histories) == 0 { // without any, the restored cluster was already archiving when this host joined
		return err
	}
	lineage := histories[slices.Min(slices.Collect(maps.Keys(histories)))]
	lineage = slices.DeleteFunc(lineage, func(l events.HistoryLine) bool { return uint64(l.Timeline) > archived })
	if len(lineage) == 0 {
		return errors.New("find the end of the recovery: the timeline has no history")
	}
	end := lineage[len(lineage)-1]
	if uint64(end.LSN) < start {
		return fmt.Errorf("the recovery ended at %s on timeline %d, but the archive goes on to the segment %s. "+
			"The archive has a gap, and the cluster %s runs WITHOUT the writes after it", end.LSN, end.Timeline, j.facts.LastWAL, j.Cluster.Name)
	}
	j.app.Printf("The cluster was restored up to the end of its WAL archive, at %s.\n", end.LSN)
	return nil
}
