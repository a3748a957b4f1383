package install

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

const (
	recordFile    = plan.RecordFile
	recordComment = "# What `regent join` has installed on this host. By this it tells its own files from yours. Do not edit.\n"
	recordFormat  = 1
)

// record is what earlier runs have installed. It is saved before the files, so a killed run leaves none that it lacks.
type record struct {
	Format int `yaml:"format"`
	// Host is the member or witness. Clients are by the names of their clusters.
	Host    *joined            `yaml:"host,omitempty"`
	Clients map[string]*joined `yaml:"clients,omitempty"`
	// Files has the checksums of all that was ever meant for a path, the latest last.
	Files map[string][]string `yaml:"files"`
}

// joined is an installed bundle, without its secrets.
type joined struct {
	For     string       `yaml:"for"`
	Made    time.Time    `yaml:"made"`
	Cluster plan.Cluster `yaml:"cluster"`
	Facts   plan.Facts   `yaml:"facts,omitempty"`
	// Applied is the checksum of the configuration file with which the unit was last known to run.
	Applied string `yaml:"applied,omitempty"`
	// Voted is set when the host has been seen as a voter. If somebody removes that vote later, join respects it while
	// the host keeps its raft directory.
	Voted bool `yaml:"voted,omitempty"`
}

func readRecord(t tree) (*record, error) {
	r := &record{Format: recordFormat, Clients: map[string]*joined{}, Files: map[string][]string{}}
	text, err := nolink.Read(t.path(recordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = plan.Decode(text, r)
	}
	if r.Format > recordFormat {
		return nil, fmt.Errorf("%s was written by a later release of Regent: upgrade this host's package", recordFile)
	}
	if err == nil && (r.Clients == nil || r.Files == nil) {
		err = errors.New("it is incomplete")
	}
	// The owner of the directory can replace the record, and this path goes into a unit of systemd.
	if err == nil && r.Host != nil && strings.ContainsFunc(r.Host.Facts.DataDir, unicode.IsControl) {
		err = errors.New("its data_dir has a control character")
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", recordFile, err)
	}
	return r, nil
}

func (r *record) save(t tree) error {
	return t.write(plan.File{Path: recordFile, Text: plan.Encode(recordComment, r), Access: plan.RootOnly})
}

// of returns what was installed in the place that the bundle would take, or nil.
func (r *record) of(b plan.Bundle) *joined {
	if b.For == plan.Clients {
		return r.Clients[b.Cluster.Name]
	}
	return r.Host
}

func (r *record) set(j *joined) {
	if j.For == plan.Clients {
		r.Clients[j.Cluster.Name] = j
	} else {
		r.Host = j
	}
}

// verdict is what join does about one file.
type verdict int

const (
	current verdict = iota
	// due is a file that is missing, or is as an earlier run has left it.
	due
	// edited is a file that somebody has changed. The edits stay.
	edited
	// conflicting is an edited file into which join cannot merge its changes. The new text goes beside it.
	conflicting
)

const newSuffix = ".new"

type step struct {
	plan.File
	verdict verdict
	// found is the text on the host. linked is set if a link leads to it.
	found  []byte
	linked bool
	// behind is set if an edited file lacks the changes that an earlier run has put beside it.
	behind bool
	// hasNew is set if such a text is there. It goes once the file has the changes.
	hasNew bool
	// merged is the edited file with the plan's changes, if it has lacked any. edits lead from the plan to that file.
	merged []byte
	edits  []plan.Difference
}

// written is the file's new text, or nil if it stays.
func (s step) written() []byte {
	if s.verdict == due {
		return s.Text
	}
	return s.merged
}

// differences are those that this run makes to a file that exists.
func (s step) differences() []plan.Difference {
	if s.found == nil || s.written() == nil {
		return nil
	}
	return plan.CompareFiles(s.Path, s.found, s.written())
}

func checksum(text []byte) string { return fmt.Sprintf("%x", sha256.Sum256(text)) }

// compare decides what to do with each file. It refuses a path that has a file which join has never written.
func (r *record) compare(t tree, files []plan.File) (steps []step, err error) {
	for _, f := range files {
		info, statErr := os.Lstat(t.path(f.Path))
		text, readErr := nolink.Read(t.path(f.Path))
		known, s := r.Files[f.Path], step{File: f, found: text, linked: statErr == nil && !info.Mode().IsRegular()}
		switch {
		case errors.Is(statErr, fs.ErrNotExist) && errors.Is(readErr, fs.ErrNotExist):
			s.verdict = due
		case readErr != nil || statErr != nil:
			err = errors.Join(err, cmp.Or(readErr, statErr))
		case bytes.Equal(text, f.Text):
		case len(known) == 0:
			err = errors.Join(err, fmt.Errorf("%s exists, and `regent join` has not written it. If you no longer need it, move it away", f.Path))
		case slices.Contains(known, checksum(text)) && !s.linked:
			s.verdict = due
		case known[len(known)-1] == checksum(f.Text):
			s.verdict = edited
		default:
			s.verdict = conflicting
		}
		beside, _ := nolink.Read(t.path(f.Path + newSuffix)) // usually there is none
		s.hasNew = slices.Contains(known, checksum(beside))
		s.behind = s.verdict >= edited && s.hasNew
		steps = append(steps, s)
	}
	keepTogether(steps, plan.CertFile, plan.KeyFile)
	keepTogether(steps, plan.StoreCertFile, plan.StoreKeyFile)
	return steps, err
}

// keepTogether keeps a certificate if its key was replaced by hand, and the other way round.
func keepTogether(steps []step, cert, key string) {
	ofPair := func(s step) bool { return s.Path == plan.TLSDir+"/"+cert || s.Path == plan.TLSDir+"/"+key }
	if slices.ContainsFunc(steps, func(s step) bool { return ofPair(s) && s.verdict >= edited }) {
		for i, s := range steps {
			if ofPair(s) && s.verdict == due {
				steps[i].verdict = conflicting
			}
		}
	}
}

// apply saves the record, and carries out the steps.
func (r *record) apply(t tree, steps []step) error {
	for _, s := range steps {
		if err := s.updateEdited(t); err != nil { // before the record, after which the next run would see no change of the plan
			return err
		}
		sum := checksum(s.Text)
		r.Files[s.Path] = append(slices.DeleteFunc(r.Files[s.Path], func(known string) bool { return known == sum }), sum)
	}
	if err := r.save(t); err != nil {
		return err
	}
	for _, s := range steps {
		if s.verdict == due {
			if err := t.write(s.File); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s step) updateEdited(t tree) error {
	if s.verdict == conflicting || s.behind {
		return t.write(plan.File{Path: s.Path + newSuffix, Text: s.Text, Access: s.Access})
	}
	if s.merged != nil {
		if err := t.write(plan.File{Path: s.Path, Text: s.merged, Access: s.Access}); err != nil {
			return err
		}
	}
	if s.hasNew {
		return nolink.Remove(t.path(s.Path + newSuffix))
	}
	return nil
}
