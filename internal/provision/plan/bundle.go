package plan

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// `regent init` makes a bundle for each host, and `regent join` installs it.
//
// A bundle is a plain tar file with host.yml, some certificates and keys, and SHA256SUMS. The names inside it only
// select fields of a Bundle. They never become paths on the host.

// The files that a bundle may have.
const (
	CAFile        = "ca.crt"
	CertFile      = "server.crt"
	KeyFile       = "server.key"
	S3CAFile      = "s3-ca.crt"
	StoreCAFile   = "dcs-ca.crt"
	StoreCertFile = "dcs.crt"
	StoreKeyFile  = "dcs.key"
	// OriginalCAFile is the S3CA of a clone's original.
	OriginalCAFile = "original-s3-ca.crt"
)

const (
	manifest     = "host.yml"
	checksums    = "SHA256SUMS"
	bundleFormat = 1
	// monitoringFormat keeps an earlier release from writing a connection string without the password.
	monitoringFormat = 2
	// MaxBundleSize is far above what any bundle needs.
	MaxBundleSize = 4 << 20
)

// Bundle is all that one host needs to know.
type Bundle struct {
	// For is a host's name, or spec.Clients.
	For string `yaml:"for"`
	// Made is when the content last changed. It keeps an outdated bundle from undoing a newer one.
	Made    time.Time `yaml:"made"`
	Cluster Cluster   `yaml:"cluster"`
	Secrets Secrets   `yaml:"secrets"`
	// Original is set for the members of a clone.
	Original *Original `yaml:"original,omitempty"`
	// Lines are where cluster.yml has the values of Settings, in the order of All.
	Lines []int `yaml:"lines,omitempty,flow"`
	// Files are PEM texts, by the names above. In the first round of a rotation a member gets no Cert and Key, and keeps its own.
	Files map[string][]byte `yaml:"-"`
}

// Original has all that it takes to read another cluster's backups, and none of that cluster's passwords.
type Original struct {
	// Backups has the Stanza.
	Backups    Backups `yaml:"backups"`
	PgBackRest Values  `yaml:"pgbackrest,omitempty"`
	Secrets    Secrets `yaml:"secrets,omitempty"`
}

// OfOriginal returns the bundle as if this cluster had the original's repository.
func (b Bundle) OfOriginal() Bundle {
	c := &b.Cluster
	c.Hosts, c.Backups, c.Settings, b.Secrets = nil, b.Original.Backups, Settings{PgBackRest: b.Original.PgBackRest}, b.Original.Secrets
	return b
}

type versioned struct {
	Format int `yaml:"format"`
	Bundle `yaml:",inline"`
}

// Host is the host that the bundle is for. It is zero for spec.Clients.
func (b Bundle) Host() Host {
	h, _ := b.Cluster.Host(b.For)
	return h
}

// Settings are those of the bundle's host. A release that doesn't know one of their sections refuses the bundle.
func (b Bundle) Settings() Settings { return b.Cluster.SettingsOf(b.Host()) }

// OnlyMonitors reports whether this is the clients' bundle without its password, for Prometheus's host.
func (b Bundle) OnlyMonitors() bool { return b.For == Clients && b.Secrets.Application == "" }

// IsMember reports whether the bundle's host runs PostgreSQL.
func (b Bundle) IsMember() bool { return b.For != Clients && !b.Host().Witness }

// Tar encodes the bundle. Equal bundles give equal bytes.
func (b Bundle) Tar() []byte {
	v := versioned{bundleFormat, b}
	if b.OnlyMonitors() {
		v.Format = monitoringFormat
	}
	files := map[string][]byte{manifest: Encode("# Written by `regent init`, for `regent join`. Do not edit.\n", v)}
	maps.Copy(files, b.Files)
	files[checksums] = sums(files)
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(files)) {
		errs = append(errs, w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(files[name])), ModTime: b.Made}))
		_, err := w.Write(files[name])
		errs = append(errs, err)
	}
	if err := errors.Join(append(errs, w.Close())...); err != nil {
		panic(err) // the names are short constants, and the writer is a buffer
	}
	return out.Bytes()
}

func sums(files map[string][]byte) (text []byte) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if name != checksums {
			text = fmt.Appendf(text, "%x  %s\n", sha256.Sum256(files[name]), name)
		}
	}
	return text
}

// ReadBundle decodes and checks a bundle. Its errors continue a sentence that begins with the bundle's path.
func ReadBundle(tarred []byte) (Bundle, error) {
	files, err := unpack(tarred)
	switch {
	case files[manifest] == nil && files[checksums] == nil:
		return Bundle{}, errors.New("is not a bundle of `regent init`")
	case err != nil:
		return Bundle{}, fmt.Errorf("is damaged (%w): copy it again", err)
	case files[manifest] == nil || !bytes.Equal(files[checksums], sums(files)):
		return Bundle{}, errors.New("is damaged or was edited, because its checksums do not match: copy it again")
	}
	var head struct{ Format int }
	if Peek(files[manifest], &head) && head.Format > monitoringFormat {
		return Bundle{}, errors.New("was made by a later release of Regent: upgrade this host's package")
	}
	var v versioned
	if problems, refused := errors.AsType[Problems](Decode(files[manifest], &v)); refused {
		return Bundle{}, fmt.Errorf("is not understood, perhaps because a later release of Regent made it:\n%w", problems.In(manifest))
	}
	delete(files, manifest)
	delete(files, checksums)
	v.Files = files
	if err := v.check(); err != nil {
		return Bundle{}, fmt.Errorf("is invalid: %w", err)
	}
	return v.Bundle, nil
}

func unpack(tarred []byte) (map[string][]byte, error) {
	files := map[string][]byte{}
	for r := tar.NewReader(bytes.NewReader(tarred)); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return files, err
		}
		if header.Typeflag != tar.TypeReg || header.Size > MaxBundleSize || files[header.Name] != nil {
			return files, fmt.Errorf("its entry %q is not a small, regular file of its own", header.Name)
		}
		if files[header.Name], err = io.ReadAll(r); err != nil {
			return files, err
		}
	}
}

func (b Bundle) check() error {
	if _, known := b.Cluster.Host(b.For); !known && b.For != Clients {
		return fmt.Errorf("the cluster has no host %q", b.For)
	}
	for name := range b.Files {
		if !slices.Contains([]string{CAFile, CertFile, KeyFile, S3CAFile, StoreCAFile, StoreCertFile, StoreKeyFile, OriginalCAFile}, name) {
			return fmt.Errorf("it has the unknown file %q", name)
		}
	}
	switch {
	case b.Files[CAFile] == nil || (b.Files[CertFile] == nil) != (b.Files[KeyFile] == nil):
		return errors.New("a certificate or key is missing")
	case b.Original != nil && (b.Cluster.CloneOf == nil || CheckName("", b.Original.Backups.Stanza) != nil):
		return errors.New("the original of the clone is not described")
	case b.IsMember():
		return errors.Join(b.Cluster.Check(), b.Secrets.Check(b.Cluster))
	default:
		return b.Cluster.Check()
	}
}
