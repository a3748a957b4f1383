package plan

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"time"
)

// A cluster keeps a record of the plan that it got last. The record shows that a copy of the directory is outdated, that a host
// has left, and that a setting was changed behind the plan's back.
//
// The record is one value of the dynamic configuration. So one write changes it with the settings, every member keeps a copy, and
// it is in every backup. It has no secret, but names hosts and logins, and so is sealed with the cluster's random ID.

// Applied is stored as JSON, so its fields keep their names.
type Applied struct {
	// Version counts the plans that `regent apply` has brought. While it is 0, the plan doesn't own the cluster's settings yet.
	Version int
	// By says who has applied it, and when. Made is the time of the latest bundle.
	By   string
	Made time.Time
	// ByHand is set if `regent join` has brought that bundle, which makes no version.
	ByHand bool
	// Unasked are the members that could not be asked for their own settings when the plan took those over.
	Unasked []string
	// Description is the public part of cluster.yml. Settings are what the plan has put into the dynamic configuration.
	Description string
	Settings    Tree
	// Without are defaults that the cluster was created without.
	Without []string
	// Parts has each key of cluster.yml and each secret, also those that are gone.
	Parts map[string]AppliedPart
	// Hosts are by their names, or by their destinations.
	Hosts map[string]AppliedHost
}

// AppliedPart has a digest, which is empty for a part that is gone, and the Version that has last changed it.
type AppliedPart struct {
	Digest  string
	Version int
}

// AppliedHost is how the members see a host.
type AppliedHost struct {
	Hostname  string   `yaml:"hostname,omitempty"`
	Addresses []string `yaml:"addresses,omitempty,flow"`
}

// Cluster decodes the description. It is zero if there is none.
func (r Applied) Cluster() (c Cluster) {
	Peek([]byte(r.Description), &c)
	return c
}

// Describe notes a plan and its settings.
func (r *Applied) Describe(c Cluster, settings Tree, made time.Time) {
	r.Description, r.Settings = string(Encode("", Public(c))), settings
	if made.After(r.Made) {
		r.Made = made
	}
}

// Lacks returns the parts that later versions than a copy's have changed, and that the copy has otherwise.
func (r Applied) Lacks(digests map[string]string, versionOf func(part string) int) (parts []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Parts)) {
		if p := r.Parts[name]; p.Version > versionOf(name) && p.Digest != digests[name] {
			parts = append(parts, name)
		}
	}
	return parts
}

// Advance makes a plan the next version, if it differs. The count goes on from after, if a restore has set it back.
func (r *Applied) Advance(digests map[string]string, after int, by string) {
	next, parts := max(r.Version, after)+1, map[string]AppliedPart{}
	maps.Copy(parts, r.Parts)
	for _, name := range slices.Concat(slices.Collect(maps.Keys(parts)), slices.Collect(maps.Keys(digests))) {
		if parts[name].Digest != digests[name] || after > r.Version {
			parts[name] = AppliedPart{digests[name], next}
		}
	}
	if !maps.Equal(parts, r.Parts) {
		r.Version, r.By, r.Parts = next, by, parts
	}
}

func sealer(id string) (cipher.AEAD, []byte) {
	key := sha256.Sum256([]byte("record " + id))
	block, _ := aes.NewCipher(key[:]) // the size is right
	aead, _ := cipher.NewGCM(block)
	return aead, key[:]
}

// Beside returns the settings with the record. Equal records give equal texts.
func (r Applied) Beside(settings Tree, id string) Tree {
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestCompression) // the level is valid
	if err := errors.Join(json.NewEncoder(w).Encode(r), w.Close()); err != nil {
		panic(err) // plain structs always have an encoding
	}
	aead, key := sealer(id)
	sum := hmac.New(sha256.New, key)
	sum.Write(packed.Bytes())
	nonce := slices.Clip(sum.Sum(nil)[:aead.NonceSize()])
	all := maps.Clone(settings)
	all.Set(RecordKey, base64.StdEncoding.EncodeToString(aead.Seal(nonce, nonce, packed.Bytes(), nil)))
	return all
}

// AppliedIn returns the record of a dynamic configuration. Another cluster's, as after a restore with a new plan, counts as none.
// A cluster without one is taken to have all the defaults that it is ever to have.
func AppliedIn(dynamic Tree, c Cluster) (r Applied, found bool) {
	aead, _ := sealer(c.ID)
	if sealed, _ := base64.StdEncoding.DecodeString(dynamic.Text(RecordKey)); len(sealed) > aead.NonceSize() {
		packed, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], nil)
		if err == nil && json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), 16<<20)).Decode(&r) == nil {
			return r, true
		}
	}
	for _, key := range Defaults(c).Keys() {
		if dynamic[key] == "" && !slices.Contains(explicit, key) {
			r.Without = append(r.Without, key)
		}
	}
	return r, false
}
