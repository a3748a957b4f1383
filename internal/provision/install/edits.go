package install

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// secretsByKey returns the secrets by their keys in the host's files.
func secretsByKey(b *plan.Bundle) map[string]*string {
	s := &b.Secrets
	all := map[string]*string{
		"postgresql.authentication.superuser.password": &s.Superuser, "postgresql.authentication.replication.password": &s.Replication,
		"restapi.authentication.password": &s.REST, "bootstrap.users." + b.Cluster.Creation.User + ".password": &s.Application,
		"raft.password": &s.Raft, "etcd3.username": &s.EtcdUser, "etcd3.password": &s.EtcdPassword, "consul.token": &s.ConsulToken,
		plan.AcceptedPassword: &s.RaftAccepted, "pgbackrest.repo1-s3-key": &s.S3KeyID, "pgbackrest.repo1-s3-key-secret": &s.S3Key,
	}
	if b.Cluster.Backups.Encrypted { // otherwise it may be a setting of the plan
		all["pgbackrest.repo1-cipher-pass"] = &s.BackupKey
	}
	return all
}

// mergeEdits brings the plan's changes into the files that somebody has edited. A file that it can't parse stays as it is.
func (j *join) mergeEdits() (err error) {
	for i, s := range j.steps {
		if s.verdict >= edited && j.before != nil {
			err = errors.Join(err, j.merge(&j.steps[i]))
		}
	}
	return err
}

// baseOf returns the file as the former plan had it. The record has no secrets. So each one that differs is tried as the
// bundle's and as the file's, until the record's checksum fits. If none does, they all count as changes of the plan.
func (j *join) baseOf(s *step, own plan.Document) (text []byte) {
	former := j.Bundle
	former.Cluster = j.before.Cluster
	secrets := secretsByKey(&former)
	found := func(key string) string { return strings.Join(own.Values[key], "") }
	differing := slices.DeleteFunc(slices.Sorted(maps.Keys(secrets)), func(key string) bool {
		return found(key) == *secrets[key] || !bytes.Contains(s.Text, []byte(*secrets[key]))
	})
	for choice := range 1 << len(differing) {
		former.Secrets = j.Secrets
		for i, key := range differing {
			if choice>>i&1 == 1 {
				*secrets[key] = found(key)
			}
		}
		if text = rendered(former, j.before.Facts, s.Path); !s.behind && j.record.wroteLast(s.Path, text) {
			break
		}
	}
	return text
}

// rendered returns one of a host's files, or nil if it has no such file.
func rendered(b plan.Bundle, facts plan.Facts, path string) []byte {
	files, _ := plan.Render(b, facts, "/") // plan reports a template that doesn't work
	if at := slices.IndexFunc(files, func(f plan.File) bool { return f.Path == path }); at >= 0 {
		return files[at].Text
	}
	return nil
}

// wroteLast reports whether the latest join has meant this text for a path, apart from the comments of former releases.
func (r *record) wroteLast(path string, text []byte) bool {
	known := r.Files[path]
	former, older := plan.WithFormerComments(text)
	return len(known) > 0 && slices.Contains([]string{checksum(text), checksum(former), checksum(older)}, known[len(known)-1])
}

var laterDefault = regexp.MustCompile(`(?m)^[^#\n]*\b(limit_member_slots|both_loopbacks)\b`)

// keepDefaults finds out whether the host has the defaults of a release before 0.6.0. No record names its release. So the
// record's checksum decides, or the file itself if a password in it changes with this run.
func (j *join) keepDefaults() {
	path := j.configFile()
	if j.before == nil || len(j.record.Files[path]) == 0 {
		return
	}
	was := j.Bundle
	was.Cluster = j.before.Cluster
	fits := func(formerDefaults bool) bool {
		facts := j.before.Facts
		facts.FormerDefaults = formerDefaults
		return j.record.wroteLast(path, rendered(was, facts, path))
	}
	text, err := nolink.Read(j.host.path(path)) // compare reports an error
	former := !fits(false) && (fits(true) || err == nil && !laterDefault.Match(text))
	j.facts.FormerDefaults, j.before.Facts.FormerDefaults = former, former
}

func (j *join) merge(s *step) error {
	own, errOwn := plan.ParseDocument(s.Path, s.found)
	next, errNext := plan.ParseDocument(s.Path, s.Text)
	if readable := errOwn == nil && errNext == nil; !readable {
		return nil
	}
	baseText := j.baseOf(s, own)
	base, _ := plan.ParseDocument(s.Path, baseText) // it is empty if the former plan lacked the file
	changed := false
	for _, d := range plan.Compare(own, next) {
		was := base.Values[d.Key]
		if s.behind { // what the file lacks has never arrived
			was = plan.Without(was, plan.Without(was, d.Old))
		}
		values, ok := j.resolve(d, was)
		if !ok && !s.behind {
			return fmt.Errorf("%s in %s was changed by hand, and the plan changes it too: undo one of the two", d.Key, s.Path)
		}
		changed = changed || !slices.Equal(values, d.Old)
		own.Set(d.Key, values, next)
	}
	if changed && s.linked {
		s.verdict = conflicting
		return nil
	}
	s.verdict, s.behind = edited, false
	s.edits = slices.DeleteFunc(plan.Compare(next, own), func(d plan.Difference) bool {
		return strings.HasPrefix(d.Key, "bootstrap.") // it has had its effect
	})
	former, older := plan.WithFormerComments(baseText)
	switch ours := slices.Concat(s.Text, baseText, former, older); {
	case len(plan.Compare(next, own)) == 0 && !s.linked && !hasOtherComments(s.found, ours): // the edits have been moved
		s.verdict, s.merged = current, s.Text
	case changed:
		s.merged = own.Text()
	}
	return nil
}

func hasOtherComments(text, ours []byte) bool {
	comments := regexp.MustCompile(`#.*`).FindAll(text, -1)
	return slices.ContainsFunc(comments, func(comment []byte) bool { return !bytes.Contains(ours, comment) })
}

// resolve chooses between the file's value, which is Old, and the plan's. was is what the plan had before.
func (j *join) resolve(d plan.Difference, was []string) (values []string, ok bool) {
	switch {
	case len(d.New) > 0 && slices.Contains(plan.SidecarKeys, d.Key): // baseOf can't find the former one
		return d.New, true
	case j.isShared(d):
		return nil, true
	case slices.Equal(was, d.New):
		return d.Old, true
	case slices.Equal(was, d.Old):
		return d.New, true
	case slices.Contains([]string{plan.HBA, "raft.partner_addrs", "etcd3.hosts", "regent.router.members", "regent.pgbouncer.members"}, d.Key):
		return plan.MergeList(was, d.Old, d.New), true
	case j.Settings().Sets(d.Key):
		return d.New, true
	}
	return d.Old, plan.Sized(d.Key) || len(d.New) == 0 || d.Key == "postgresql.bin_dir"
}

// asPlanned fails if an edit keeps something from the host that the plan asks for. An edit of a mere default doesn't.
func (j *join) asPlanned() (err error) {
	for _, s := range j.steps {
		if s.verdict == conflicting || s.behind {
			err = errors.Join(err, fmt.Errorf("%[1]s was changed by hand, and the bundle's changes are NOT applied to it. "+
				"Merge them from %[1]s%[2]s, delete that file, and repeat the command", s.Path, newSuffix))
		}
		for _, d := range s.edits {
			asked := j.Settings().Sets(d.Key) || secretsByKey(&j.Bundle)[d.Key] != nil
			if asked && len(plan.Without(d.Old, d.New)) > 0 {
				err = errors.Join(err, fmt.Errorf("%s in %s was changed by hand. Put that value into cluster.yml or secrets.yml, "+
					"or move the file away and repeat the command", d.Key, s.Path))
			}
		}
	}
	if path, _ := j.timerOverride(); path != "" && len(j.Settings().Timer) > 0 {
		err = errors.Join(err, fmt.Errorf("%s overrides backup_timer: delete it, and repeat the command", path))
	}
	if err != nil {
		return fmt.Errorf("this host is not as planned:\n%w", err)
	}
	return nil
}

// timerOverride returns the file of `systemctl edit`, if it sets anything.
func (j *join) timerOverride() (string, []plan.Difference) {
	path := filepath.Join(filepath.Dir(plan.TimerFile), "override.conf")
	text, _ := nolink.Read(j.host.path(path)) // most hosts have none
	edits := slices.DeleteFunc(plan.CompareFiles(path, nil, text), func(d plan.Difference) bool {
		return !strings.HasPrefix(d.Key, plan.Timer)
	})
	if !j.IsMember() || len(edits) == 0 {
		return "", nil
	}
	return path, edits
}

// movableEdits are for Findings. The others stay in the files: rules have an order, and the rest may have secrets, or need a
// place that only the user can choose.
func (j *join) movableEdits() (edits map[string]string, keys []string) {
	edits = map[string]string{}
	for _, s := range j.steps {
		for _, d := range s.edits {
			movable := func(text string) bool { return new(plan.Settings).Add(d.Key, text) }
			if !j.IsMember() || !slices.ContainsFunc(plan.Without(d.New, d.Old), movable) {
				continue
			}
			keys = append(keys, d.Key)
			if s.Path == plan.MemberFile && d.Key != plan.HBA && len(d.New) == 1 && plan.Hide(d.Key, d.New[0]) == d.New[0] {
				edits[d.Key] = d.New[0]
			}
		}
	}
	return edits, keys
}

// howToMove says what cluster.yml needs to have the edits of a file.
func howToMove(path string, edits []plan.Difference) (advice string) {
	var movable plan.Settings
	var others []string
	for _, d := range edits {
		values, moved := d.New, false
		if d.Key == plan.HBA {
			values = plan.Without(d.New, d.Old)
		}
		for _, text := range values {
			moved = movable.Add(d.Key, plan.Hide(d.Key, text)) || moved
		}
		if !moved {
			others = append(others, d.Key)
		}
	}
	if len(movable.All()) > 0 {
		advice = fmt.Sprintf("Warning: a new host would lack your changes in %s. Add these lines to cluster.yml, at the left margin "+
			"or, for this host alone, in its entry. Then apply the plan again:\n\n%s\n", path, plan.Encode("", movable))
	}
	if len(others) > 0 {
		advice += fmt.Sprintf("Warning: cluster.yml cannot hold these changes in %s, so a new host would lack them: %s\n",
			path, strings.Join(others, ", "))
	}
	return advice
}
