package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/sandbox/kube"
)

// environment resolves a container's variables.
func (p *Pod) environment(ctx context.Context, c containerSpec, image Image, home string) (map[string]string, error) {
	host, port, err := net.SplitHostPort(p.k.opt.API.Addr())
	if err != nil {
		return nil, err
	}
	env := map[string]string{
		"PATH": "/usr/sbin:/usr/bin", "HOME": home, "HOSTNAME": p.Name, "KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port,
	}
	for _, pair := range image.Env {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}
	for _, from := range c.EnvFrom {
		data, err := p.data(ctx, from.SecretRef, from.ConfigMapRef)
		if err != nil {
			return nil, err
		}
		for key, value := range data {
			env[from.Prefix+key] = value
		}
	}
	for _, v := range c.Env {
		if err := p.set(ctx, v, env); err != nil {
			return nil, fmt.Errorf("resolve %s: %w", v.Name, err)
		}
	}
	return env, nil
}

func (p *Pod) set(ctx context.Context, v variable, env map[string]string) (err error) {
	from := v.ValueFrom
	if from == nil {
		env[v.Name] = expand(v.Value, env)
		return nil
	}
	ref := cmp.Or(from.SecretKeyRef, from.ConfigMapKeyRef)
	if ref == nil {
		env[v.Name], err = p.field(from.FieldRef.FieldPath)
		return err
	}
	data, err := p.data(ctx, from.SecretKeyRef, from.ConfigMapKeyRef)
	if value, ok := data[ref.Key]; ok {
		env[v.Name] = value
	} else if err == nil && !ref.Optional {
		err = fmt.Errorf("%s has no key %s", ref.Name, ref.Key)
	}
	return err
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

// data returns the contents of the Secret, or else of the ConfigMap. An optional one that is missing is empty.
func (p *Pod) data(ctx context.Context, secret, configMap *source) (_ map[string]string, err error) {
	var encoded struct{ Data map[string][]byte }
	plain := struct {
		Data       map[string]string
		BinaryData map[string][]byte
	}{Data: map[string]string{}}
	switch {
	case secret != nil:
		err = p.k.get(ctx, p.path("secrets", cmp.Or(secret.Name, secret.SecretName)), &encoded)
	case configMap.Name == "kube-root-ca.crt": // the controller that publishes it does not run
		ca, err := os.ReadFile(p.k.opt.API.CAFile())
		return map[string]string{"ca.crt": string(ca)}, err
	default:
		err = p.k.get(ctx, p.path("configmaps", configMap.Name), &plain)
		encoded.Data = plain.BinaryData
	}
	if kube.HasStatus(err, http.StatusNotFound) && cmp.Or(secret, configMap).Optional {
		err = nil
	}
	for key, value := range encoded.Data {
		plain.Data[key] = string(value)
	}
	return plain.Data, err
}

// field returns a value of the downward API.
func (p *Pod) field(path string) (string, error) {
	var m metadata
	p.locked(func() { m = p.metadata })
	name, key, one := strings.Cut(strings.TrimSuffix(path, "']"), "['")
	if all, ok := map[string]map[string]string{"metadata.labels": m.Labels, "metadata.annotations": m.Annotations}[name]; ok {
		if one {
			return all[key], nil
		}
		var lines []string
		for _, key := range slices.Sorted(maps.Keys(all)) {
			lines = append(lines, fmt.Sprintf("%s=%q", key, all[key]))
		}
		return strings.Join(lines, "\n"), nil
	}
	fields := map[string]string{
		"metadata.name": p.Name, "metadata.namespace": p.Namespace, "metadata.uid": p.UID, "status.podIP": p.IP, "status.podIPs": p.IP,
		"spec.nodeName": Node, "spec.serviceAccountName": p.object.Spec.ServiceAccountName,
	}
	if value, ok := fields[path]; ok {
		return value, nil
	}
	return "", fmt.Errorf("the field %q: %w", path, errors.ErrUnsupported)
}
