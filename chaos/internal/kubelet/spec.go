package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// podObject has the fields of a pod that are followed.
type podObject struct {
	Metadata struct {
		Name, Namespace, UID       string
		DeletionGracePeriodSeconds *int
	}
	Spec struct {
		NodeName, ServiceAccountName  string
		EnableServiceLinks            bool
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
		Volumes                       []volume
		Containers, InitContainers    []struct {
			Command, Args                 []string
			WorkingDir                    string
			Env                           []variable
			VolumeMounts                  []mount
			ReadinessProbe, LivenessProbe *probe
			SecurityContext               struct{ ReadOnlyRootFilesystem bool }
		}
	}
}

type volume struct {
	Name      string
	EmptyDir  *struct{}
	ConfigMap *struct {
		Name        string
		DefaultMode fs.FileMode
	}
	PersistentVolumeClaim *struct{ ClaimName string }
}

type mount struct {
	Name, MountPath string
	ReadOnly        bool
}

type variable struct {
	Name, Value string
	ValueFrom   *struct {
		FieldRef     struct{ FieldPath string }
		SecretKeyRef struct{ Name, Key string }
	}
}

type probe struct {
	HTTPGet *struct {
		Path string
		Port any // a name is not resolved, and fails the probe
	}
	InitialDelaySeconds, PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

// prepare fills the pod's volumes, and resolves its command and environment.
func (p *Pod) prepare(ctx context.Context) (_ *container, err error) {
	spec := p.object.Spec
	c := spec.Containers[0]
	notHTTP := func(pr *probe) bool { return pr != nil && pr.HTTPGet == nil }
	if len(spec.Containers)+len(spec.InitContainers) > 1 || len(c.Command) == 0 || spec.SecurityContext.RunAsUser == 0 ||
		spec.EnableServiceLinks || notHTTP(c.ReadinessProbe) || notHTTP(c.LivenessProbe) {
		return nil, errors.New("a pod needs exactly one container, a command, runAsUser, no Service links, and only HTTP probes")
	}
	box := &container{
		Root: filepath.Join(p.dir, "root"), Programs: p.k.opt.Programs, PostgresUID: p.k.opt.PostgresUID, Hostname: p.Name,
		Dir: c.WorkingDir, ReadOnly: c.SecurityContext.ReadOnlyRootFilesystem, Mounts: c.VolumeMounts, Volumes: map[string]string{},
	}
	host, port, err := net.SplitHostPort(p.k.opt.API.Addr())
	if err != nil {
		return nil, err
	}
	env := map[string]string{
		"PATH": "/usr/sbin:/usr/bin", "HOME": home, "HOSTNAME": p.Name, "KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port,
	}
	for _, v := range c.Env {
		if env[v.Name], err = p.value(ctx, v, env); err != nil {
			return nil, fmt.Errorf("resolve %s: %w", v.Name, err)
		}
	}
	for name, value := range env {
		box.Env = append(box.Env, name+"="+value)
	}
	for _, arg := range slices.Concat(c.Command, c.Args) {
		box.Command = append(box.Command, expand(arg, env))
	}
	for _, v := range spec.Volumes {
		if box.Volumes[v.Name], err = p.fill(ctx, v); err != nil {
			return nil, fmt.Errorf("prepare volume %s: %w", v.Name, err)
		}
	}
	return box, nil
}

var reference = regexp.MustCompile(`\$\$|\$\(\w+\)`)

// expand replaces $$ and $(NAME). An unknown name stays as it is.
func expand(text string, env map[string]string) string {
	return reference.ReplaceAllStringFunc(text, func(ref string) string {
		if value, ok := env[strings.Trim(ref, "$()")]; ok {
			return value
		}
		return strings.Replace(ref, "$$", "$", 1)
	})
}

func (p *Pod) value(ctx context.Context, v variable, env map[string]string) (string, error) {
	if v.ValueFrom == nil {
		return expand(v.Value, env), nil
	}
	if ref := v.ValueFrom.SecretKeyRef; ref.Name != "" {
		var secret struct{ Data map[string][]byte }
		err := p.k.get(ctx, p.path("secrets", ref.Name), &secret)
		if err == nil && secret.Data[ref.Key] == nil {
			err = fmt.Errorf("the Secret %s has no key %s", ref.Name, ref.Key)
		}
		return string(secret.Data[ref.Key]), err
	}
	fields := map[string]string{
		"metadata.name": p.Name, "metadata.namespace": p.object.Metadata.Namespace, "metadata.uid": p.UID,
		"spec.nodeName": Node, "status.podIP": p.IP,
	}
	if value, ok := fields[v.ValueFrom.FieldRef.FieldPath]; ok {
		return value, nil
	}
	return "", errors.ErrUnsupported
}

// fill returns the directory with a volume's files.
func (p *Pod) fill(ctx context.Context, v volume) (dir string, err error) {
	var files struct{ Data map[string]string }
	mode := fs.FileMode(0o640)
	switch {
	case v.PersistentVolumeClaim != nil:
		return p.attach(ctx, v.PersistentVolumeClaim.ClaimName)
	case v.EmptyDir != nil:
	case v.ConfigMap != nil:
		mode, err = v.ConfigMap.DefaultMode|0o600, p.k.get(ctx, p.path("configmaps", v.ConfigMap.Name), &files)
	case strings.HasPrefix(v.Name, "kube-api-access-"): // the API server adds it for the service account
		namespace := p.object.Metadata.Namespace
		token, err1 := p.k.opt.API.TokenOf(ctx, namespace, p.object.Spec.ServiceAccountName, p.Name)
		ca, err2 := os.ReadFile(p.k.opt.API.CAFile())
		files.Data, err = map[string]string{"token": token, "ca.crt": string(ca), "namespace": namespace}, errors.Join(err1, err2)
	default:
		err = errors.ErrUnsupported
	}
	dir = filepath.Join(p.dir, "volumes", v.Name)
	err = errors.Join(err, os.MkdirAll(dir, 0o777), os.Chmod(dir, 0o777))
	for name, text := range files.Data {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), mode))
	}
	return dir, err
}

// attach returns a claim's directory. With an fsGroup it makes all files writable for the group. It ignores
// fsGroupChangePolicy, as some volume drivers do.
func (p *Pod) attach(ctx context.Context, name string) (string, error) {
	var claim struct{ Metadata struct{ UID string } }
	if err := p.k.get(ctx, p.path("persistentvolumeclaims", name), &claim); err != nil {
		return "", err
	}
	dir := filepath.Join(p.k.opt.Dir, name+"-"+claim.Metadata.UID)
	if err := os.MkdirAll(filepath.Join(dir, "lost+found"), 0o755); err != nil || p.object.Spec.SecurityContext.FSGroup == 0 {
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
