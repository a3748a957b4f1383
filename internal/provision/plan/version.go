package plan

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Git brings a colleague the description, and something else the secrets. So each of the two has a file with its version.
const (
	appliedFile        = "applied.yml"
	secretsAppliedFile = "secrets.applied.yml"
	appliedComment     = "# The version of the cluster's plan from which %s descends. Pass the two on together.\n"
)

type version struct {
	Version int `yaml:"version"`
	// Bundles are the times of that version's bundles, and of the members' bundles that were made from it since.
	Bundles []time.Time `yaml:"bundles,omitempty,flow"`
}

// Lineage tells a plan from the others that a cluster has had.
type Lineage struct {
	// Digests are those of the description's keys, and of the secrets and certificates.
	Digests map[string]string
	// described and secret are the versions that the two kinds descend from.
	described, secret version
	path              string
	// rotates is set if the directory knows of any rotation.
	rotates bool
}

func isSecretPart(name string) bool {
	return strings.HasPrefix(name, secretsFile) || strings.HasSuffix(name, ".crt") || name == rotationFile
}

// lineageOf leaves out what is right for one person's computer only. It notes the times of the new bundles in the directory.
func lineageOf(dir *directory, out Result, s Secrets) (l Lineage, err error) {
	l.Digests, l.path, l.rotates = map[string]string{}, dir.path, out.Round != 0
	c := out.Cluster
	add := func(name string, value any) {
		key := c.ID
		if strings.HasPrefix(name, secretsFile) { // the ID is in Git, and would let its readers try out passwords
			key += s.Raft
		}
		digest := hmac.New(sha256.New, []byte(key))
		digest.Write(fmt.Appendf(nil, "%q %q", name, value))
		l.Digests[name] = fmt.Sprintf("%x", digest.Sum(nil)[:6])
	}
	c.SSHUser, c.AuthorityKey, c.StandbyOf, c.CloneOf, c.Hosts = "", "", nil, nil, slices.Clone(c.Hosts)
	for i, h := range c.Hosts {
		h.SSH = ""
		add("the host "+h.Name, Encode("", h))
		c.Hosts[i] = Host{}
		if text, _ := dir.read(certificatesDir + h.Name + hostCert); text != nil { // a witness has none
			add(certificatesDir+h.Name+hostCert, text)
		}
	}
	c.Hosts = nil
	for prefix, value := range map[string]any{"": c, secretsFile + "'s ": s} {
		d, _ := ParseDocument(clusterFile, Encode("", value)) // it was just encoded
		for key, texts := range d.Values {
			add(prefix+key, texts)
		}
	}
	text, _ := dir.read(caCert) // the certifier has checked it
	add(caCert, text)
	if out.Round == RoundTrust || out.Round == RoundSwitch {
		add(rotationFile, fmt.Sprint(out.Round))
	}
	for name, v := range map[string]*version{appliedFile: &l.described, secretsAppliedFile: &l.secret} {
		if text, _ := dir.read(name); text != nil && err == nil {
			err = dir.decode(name, v)
		}
		if v.Version > 0 && len(out.madeNow) > 0 {
			dir.noteVersion(version{v.Version, slices.Concat(v.Bundles, out.madeNow)}, name)
		}
		delete(dir.seen, name) // a run writes them between its drafts
	}
	return l, err
}

// Version is the latest that the directory knows of.
func (l Lineage) Version() int { return max(l.described.Version, l.secret.Version) }

// Check refuses a plan that lacks a change which the cluster has got from another copy of the directory.
func (l Lineage) Check(r Applied) error {
	lacks := r.Lacks(l.Digests, func(part string) int {
		switch {
		case part == rotationFile && !l.rotates:
			return 0
		case isSecretPart(part):
			return l.secret.Version
		}
		return l.described.Version
	})
	hasMade := func(v version) bool { return slices.ContainsFunc(v.Bundles, r.Made.Equal) }
	if r.Version > 0 && r.ByHand && !(hasMade(l.described) && hasMade(l.secret)) {
		return fmt.Errorf("%s is outdated. Somebody has joined by hand with a bundle of %s. Get the directory that has made it, or recover "+
			"that from a member that has joined with it. To undo its changes instead, add %[2]s to `bundles` in %s and %s",
			l.path, r.Made.Format(time.RFC3339), appliedFile, secretsAppliedFile)
	}
	if len(lacks) == 0 {
		return nil
	}
	var fetch, notes []string
	if slices.ContainsFunc(lacks, func(part string) bool { return !isSecretPart(part) }) {
		fetch, notes = []string{clusterFile, appliedFile}, []string{appliedFile}
	}
	if slices.ContainsFunc(lacks, isSecretPart) {
		fetch, notes = append(fetch, "the files that Git ignores"), append(notes, secretsAppliedFile)
	}
	return fmt.Errorf("%s is outdated. The cluster has version %d of the plan, from %s. This copy lacks the changes of:\n  %s\n"+
		"Get %s from there, and make your change again. To undo those changes instead, write `version: %[2]d` into %[6]s",
		l.path, r.Version, r.By, strings.Join(lacks, "\n  "), strings.Join(fetch, ", "), strings.Join(notes, " and "))
}

// NoteVersion is called when the cluster has the directory's plan as that record's version.
func NoteVersion(path string, r Applied) error {
	dir, err := openDirectory(path)
	if err != nil {
		return err
	}
	defer dir.close()
	dir.noteVersion(version{r.Version, []time.Time{r.Made}}, appliedFile, secretsAppliedFile)
	return dir.commit()
}

func (d *directory) noteVersion(v version, names ...string) {
	for _, name := range names {
		of := map[string]string{appliedFile: clusterFile, secretsAppliedFile: secretsFile}[name]
		d.write(name, Encode(fmt.Sprintf(appliedComment, of), v))
	}
}
