package kubelet

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

type endpointSlice struct {
	Metadata  metadata
	Endpoints []struct {
		Addresses  []string
		Hostname   string
		Conditions struct{ Ready bool }
	}
}

// serveNames keeps each pod's /etc/hosts up to date.
func (k *Kubelet) serveNames(ctx context.Context) {
	for procs.Pause(ctx, pollEvery) == nil {
		var list struct{ Items []endpointSlice }
		if k.get(ctx, "/apis/discovery.k8s.io/v1/endpointslices", &list) != nil {
			continue
		}
		k.mu.Lock()
		k.endpoints = list.Items
		for _, p := range k.pods {
			if err := p.writeHosts(); err != nil {
				p.note(err)
			}
		}
		k.mu.Unlock()
	}
}

func (p *Pod) hostsFile() string { return p.dir + "/hosts" }

// writeHosts needs the kubelet's lock. The file is mounted, so it can't be replaced. It is padded and not truncated, so
// that no reader finds it empty.
func (p *Pod) writeHosts() error {
	var text strings.Builder
	fmt.Fprintf(&text, "127.0.0.1 localhost\n::1 localhost\n%s %s\n", p.IP, p.Name)
	add := func(address, name, namespace string) {
		fmt.Fprintf(&text, "%s %[2]s.svc.cluster.local %[2]s.svc %[2]s\n", address, name+"."+namespace)
		if namespace == p.Namespace {
			fmt.Fprintln(&text, address, name)
		}
	}
	for _, slice := range p.k.endpoints {
		service := slice.Metadata.Labels["kubernetes.io/service-name"]
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready {
				add(e.Addresses[0], service, slice.Metadata.Namespace)
			}
			if e.Conditions.Ready && e.Hostname != "" {
				add(e.Addresses[0], e.Hostname+"."+service, slice.Metadata.Namespace)
			}
		}
	}
	text.WriteString(strings.Repeat("\n", max(0, len(p.hosts)-text.Len())))
	if text.String() == p.hosts {
		return nil
	}
	p.hosts = text.String()
	return writeInPlace(p.hostsFile(), 0, []byte(p.hosts))
}

func writeInPlace(path string, flags int, text []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|flags, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing is buffered
	_, err = f.Write(text)
	return err
}
