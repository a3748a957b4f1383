package kubelet

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/kube"
)

// SizedClass is the storage class whose volumes have the size that their claim asks for, and grow with it. They are in memory.
// The test creates the class. Other volumes share this host's disk.
const SizedClass = "sized"

// Volume returns the directory with the files of a claim that exists. A test may fill it before a pod uses it.
func (k *Kubelet) Volume(ctx context.Context, namespace, name string) (string, error) {
	var claim struct {
		Metadata metadata
		Spec     struct {
			StorageClassName string
			Resources        struct{ Requests struct{ Storage string } }
		}
		Status struct{ Capacity struct{ Storage string } }
	}
	path := kube.Path(namespace, "persistentvolumeclaims", name)
	if err := k.get(ctx, path, &claim); err != nil {
		return "", err
	}
	dir := filepath.Join(k.opt.Dir, name+"-"+claim.Metadata.UID)
	size, has := claim.Spec.Resources.Requests.Storage, claim.Status.Capacity.Storage
	if claim.Spec.StorageClassName == SizedClass && size != has {
		var flags uintptr
		if has != "" {
			flags = unix.MS_REMOUNT
		}
		if err := mountAt(dir, "tmpfs", "tmpfs", flags, "size="+strings.TrimSuffix(size, "i")); err != nil {
			return "", err
		}
		status := fmt.Sprintf(`{"status": {"phase": "Bound", "capacity": {"storage": %q}}}`, size)
		if _, err := k.opt.API.Admin(ctx, http.MethodPatch, path+"/status", status); err != nil {
			return "", err
		}
	}
	return dir, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o755)
}

// unmountClaims ends the volumes of SizedClass. The other entries are no mount points, so their errors mean nothing.
func (k *Kubelet) unmountClaims() {
	entries, _ := os.ReadDir(k.opt.Dir)
	for _, e := range entries {
		_ = unix.Unmount(filepath.Join(k.opt.Dir, e.Name()), unix.MNT_DETACH)
	}
}
