package stores

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/config"
)

// Describe returns a description of the store that has no secrets, and is the same on every member.
func Describe(c *config.Config) string {
	where := ""
	switch c.Store {
	case "raft":
		where = strings.Join(voters(c), ",")
	case "etcd3":
		ends := slices.Sorted(slices.Values(c.Etcd3.Endpoints))
		if c.Etcd3.SRV != "" {
			ends = []string{"srv:" + c.Etcd3.SRV}
		}
		where = strings.Join(ends, ",")
	case "consul":
		where = cmp.Or(c.Consul.URL, c.Consul.Host)
	case "kubernetes":
		where = c.Kubernetes.Namespace
	}
	return strings.TrimSpace(c.Store + " " + where)
}

func voters(c *config.Config) []string {
	var out []string
	for _, a := range append(slices.Clone(c.Raft.PartnerAddrs), c.Raft.SelfAddr) {
		if a != (config.Address{}) {
			out = append(out, a.String())
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Digest lets two members check that they have the same store and secrets without revealing them. key must be used only
// once.
func Digest(c *config.Config, key string) string {
	h := hmac.New(sha256.New, []byte(key))
	fmt.Fprintf(h, "%q %q %q ", Describe(c), c.Namespace, c.Scope)
	switch c.Store {
	case "raft":
		fmt.Fprintf(h, "%q", c.Raft.Password.Reveal())
	case "etcd3":
		fmt.Fprintf(h, "%q %q", c.Etcd3.Username, c.Etcd3.Password.Reveal())
	case "consul":
		fmt.Fprintf(h, "%q", c.Consul.Token.Reveal())
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// Moved is a member's record of the last DCS migration. It is needed because the member's file names the old store
// until an operator changes it.
type Moved struct {
	// Epoch identifies the migration, as read in the old store.
	Epoch string `json:"epoch"`
	// From and To describe the file's own store and its target at that time.
	From string `json:"from"`
	To   string `json:"to"`
	// Base is the revision that the old stores had reached. The keeper has seen their revisions.
	Base events.Revision `json:"base"`
}

// movedFile is the record's file in regent.run_dir.
const movedFile = "store.json"

// ReadMoved reads the record. It returns the zero value if there is none.
func ReadMoved(runDir string) (Moved, error) {
	b, err := os.ReadFile(filepath.Join(runDir, movedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Moved{}, nil
	}
	if err != nil {
		return Moved{}, fmt.Errorf("read which store the cluster was moved to: %w", err)
	}
	var m Moved
	if err := json.Unmarshal(b, &m); err != nil {
		return Moved{}, fmt.Errorf("read which store the cluster was moved to: %s: %w", movedFile, err)
	}
	return m, nil
}

// Write saves the record.
func (m Moved) Write(runDir string) error {
	b, err := json.Marshal(m)
	if err == nil {
		err = atomicfile.WriteVia(filepath.Join(runDir, movedFile), ".new", b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("remember which store the cluster was moved to: %w", err)
	}
	return nil
}

// InForce returns the configuration with the active store. That is the file's own store, unless the record says that
// the cluster has migrated away from it.
func (m Moved) InForce(file *config.Config) (*config.Config, error) {
	if m.Epoch == "" || Describe(file) != m.From {
		return file, nil
	}
	target, ok := file.Target()
	if !ok || Describe(target) != m.To {
		return nil, fmt.Errorf("the file names the store %q, from which the cluster has been moved to %q: put the section of that "+
			"one in its place (docs/stores.md). Only if that cluster is gone and this is a new one, delete %s in regent.run_dir",
			m.From, m.To, movedFile)
	}
	return target, nil
}
