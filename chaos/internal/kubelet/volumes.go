package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// file is a file of a volume that the kubelet writes.
type file struct {
	text string
	mode fs.FileMode
}

// projections returns what the kubelet writes into a volume, and the default mode. Such a volume is read-only.
func (v volume) projections() ([]projection, fs.FileMode) {
	if v.Projected != nil {
		return v.Projected.Sources, v.Projected.DefaultMode
	}
	if s := cmp.Or(v.Secret, v.ConfigMap, v.DownwardAPI); s != nil {
		return []projection{v.projection}, s.DefaultMode
	}
	return nil, 0
}

// prepareVolumes must have succeeded before a container starts.
func (p *Pod) prepareVolumes(ctx context.Context) error {
	for _, v := range p.object.Spec.Volumes {
		sources, _ := v.projections()
		dir, err := filepath.Join(p.dir, "volumes", v.Name), errors.ErrUnsupported
		switch {
		case v.PersistentVolumeClaim != nil:
			dir, err = p.attach(ctx, v.PersistentVolumeClaim.ClaimName)
		case v.EmptyDir != nil:
			err = errors.Join(os.MkdirAll(dir, 0o777), os.Chmod(dir, 0o777))
		case sources != nil:
			err = p.project(ctx, v, dir)
		}
		if err != nil {
			return fmt.Errorf("prepare volume %s: %w", v.Name, err)
		}
		p.volumes[v.Name] = binding{From: dir, ReadOnly: sources != nil}
	}
	return nil
}

func (p *Pod) refreshVolumes(ctx context.Context) {
	for procs.Pause(ctx, 2*time.Second) == nil {
		for _, v := range p.object.Spec.Volumes {
			if b := p.volumes[v.Name]; b.ReadOnly {
				_ = p.project(ctx, v, b.From) // the old files stay while their source can't be read
			} else if v.PersistentVolumeClaim != nil {
				_, _ = p.k.Volume(ctx, p.Namespace, v.PersistentVolumeClaim.ClaimName) // it may have grown
			}
		}
	}
}

// project brings a volume's files up to date.
func (p *Pod) project(ctx context.Context, v volume, dir string) error {
	sources, mode := v.projections()
	files := map[string]file{}
	for _, s := range sources {
		if err := p.collect(ctx, s, mode, files); err != nil {
			return err
		}
	}
	for name, f := range files {
		if p.object.Spec.SecurityContext.FSGroup != 0 {
			f.mode |= 0o440
		} else if f.mode&0o004 == 0 {
			f.mode = 0 // on a real node only root could read it
		}
		files[name] = f
	}
	if old, ok := p.written[v.Name]; ok && maps.Equal(old, files) {
		return nil
	}
	err := swap(dir, files)
	if err == nil {
		p.written[v.Name] = files
	}
	return err
}

// collect adds the files of one source.
func (p *Pod) collect(ctx context.Context, from projection, mode fs.FileMode, files map[string]file) (err error) {
	var data map[string]string
	s := cmp.Or(from.Secret, from.ConfigMap, from.DownwardAPI)
	switch {
	case from.ServiceAccountToken != nil:
		if p.token == "" {
			p.token, err = p.k.opt.API.TokenOf(ctx, p.Namespace, p.object.Spec.ServiceAccountName, p.Name)
		}
		files[from.ServiceAccountToken.Path] = file{p.token, mode}
		return err
	case s == nil:
		return errors.ErrUnsupported
	case from.DownwardAPI == nil:
		if data, err = p.data(ctx, from.Secret, from.ConfigMap); err != nil {
			return err
		}
	}
	if len(s.Items) == 0 {
		for key, text := range data {
			files[key] = file{text, mode}
		}
	}
	for _, item := range s.Items {
		text, found := data[item.Key]
		switch {
		case from.DownwardAPI != nil:
			if text, err = p.field(item.FieldRef.FieldPath); err != nil {
				return err
			}
		case !found && s.Optional:
			continue
		case !found:
			return fmt.Errorf("%s has no key %s", cmp.Or(s.Name, s.SecretName), item.Key)
		}
		files[item.Path] = file{text, *cmp.Or(item.Mode, &mode)}
	}
	return nil
}

// swap replaces all files at once: each visible name is a link through ..data, which is a link to the current set.
func swap(dir string, files map[string]file) error {
	in := func(names ...string) string { return filepath.Join(dir, filepath.Join(names...)) }
	set := time.Now().Format("..2006_01_02_15_04_05.000000000")
	err, visible := os.MkdirAll(in(set), 0o755), map[string]bool{}
	for name, f := range files {
		path := in(set, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(f.text), 0o600), os.Chmod(path, f.mode))
		top, _, _ := strings.Cut(name, "/")
		visible[top] = true
	}
	err = errors.Join(err, os.Symlink(set, in("..data_tmp")), os.Rename(in("..data_tmp"), in("..data")))
	entries, unread := os.ReadDir(dir)
	for _, e := range entries {
		name := e.Name()
		own := e.Type() == fs.ModeSymlink || strings.HasPrefix(name, "..") // others are mount points
		if own && !visible[name] && name != set && name != "..data" {
			err = errors.Join(err, os.RemoveAll(in(name)))
		}
		delete(visible, name)
	}
	for name := range visible {
		err = errors.Join(err, os.Symlink("..data/"+name, in(name)))
	}
	return errors.Join(err, unread)
}

// attach returns a claim's directory. With an fsGroup it makes all files writable for the group. It ignores
// fsGroupChangePolicy, as some volume drivers do.
func (p *Pod) attach(ctx context.Context, name string) (string, error) {
	dir, err := p.k.Volume(ctx, p.Namespace, name)
	if err != nil || p.object.Spec.SecurityContext.FSGroup == 0 {
		return dir, err
	}
	return dir, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		switch {
		case err != nil || info.Mode()&fs.ModeSymlink != 0:
			return err
		case info.IsDir():
			return os.Chmod(path, info.Mode()|0o770|fs.ModeSetgid)
		default:
			return os.Chmod(path, info.Mode()|0o660)
		}
	})
}
