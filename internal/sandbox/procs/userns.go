package procs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// ExplainNamespaces adds to the failure of a process in a new user namespace the kernel's setting that forbids those, and the
// command that changes it. Without such a setting, it returns err as it is.
func ExplainNamespaces(err error) error { return explainNamespaces(err, os.DirFS("/proc/sys")) }

func explainNamespaces(err error, settings fs.FS) error {
	if err == nil {
		return nil
	}
	for _, s := range []struct{ name, forbids, allows string }{
		{"user.max_user_namespaces", "0", "10000"},
		{"kernel.unprivileged_userns_clone", "0", "1"},
		// Ubuntu's default from 24.04 on. The namespace is created, but no capability works in it, so the first mount fails.
		{"kernel.apparmor_restrict_unprivileged_userns", "1", "0"},
	} {
		value, unread := fs.ReadFile(settings, strings.ReplaceAll(s.name, ".", "/"))
		lift := fmt.Sprintf("`sudo sysctl -w %s=%s` allows them until the next boot", s.name, s.allows)
		switch {
		case errors.Is(unread, fs.ErrPermission):
			return fmt.Errorf("%w; this kernel may restrict user namespaces: %s", err, lift)
		case strings.TrimSpace(string(value)) == s.forbids:
			return fmt.Errorf("%w; this kernel restricts user namespaces: %s", err, lift)
		}
	}
	return err
}
