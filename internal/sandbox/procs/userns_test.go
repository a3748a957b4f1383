package procs

import (
	"errors"
	"io/fs"
	"testing"
	"testing/fstest"
)

// sysctls has the kernel's settings by path. Only root could read one without a value.
type sysctls map[string]string

func (s sysctls) Open(name string) (fs.File, error) {
	switch value, has := s[name]; {
	case !has:
		return nil, fs.ErrNotExist
	case value == "":
		return nil, fs.ErrPermission
	default:
		return fstest.MapFS{name: {Data: []byte(value + "\n")}}.Open(name)
	}
}

func TestARefusedNamespaceNamesTheSettingThatForbidsIt(t *testing.T) {
	const (
		apparmor = "kernel/apparmor_restrict_unprivileged_userns"
		clone    = "kernel/unprivileged_userns_clone"
		most     = "user/max_user_namespaces"
		does     = "; this kernel restricts user namespaces: `sudo sysctl -w "
		may      = "; this kernel may restrict user namespaces: `sudo sysctl -w "
		end      = "` allows them until the next boot"
	)
	failure := errors.New("make mounts private: permission denied")
	for name, c := range map[string]struct {
		has  sysctls
		adds string
	}{
		"Ubuntu":           {sysctls{most: "63000", clone: "1", apparmor: "1"}, does + "kernel.apparmor_restrict_unprivileged_userns=0" + end},
		"unreadable":       {sysctls{most: "63000", apparmor: ""}, may + "kernel.apparmor_restrict_unprivileged_userns=0" + end},
		"Debian's switch":  {sysctls{most: "63000", clone: "0"}, does + "kernel.unprivileged_userns_clone=1" + end},
		"none at all":      {sysctls{most: "0", apparmor: "1"}, does + "user.max_user_namespaces=10000" + end},
		"lifted":           {sysctls{most: "63000", clone: "1", apparmor: "0"}, ""},
		"no such settings": {sysctls{}, ""},
	} {
		if got := explainNamespaces(failure, c.has); got.Error() != failure.Error()+c.adds || !errors.Is(got, failure) {
			t.Errorf("%s: %v", name, got)
		}
		if got := explainNamespaces(nil, c.has); got != nil {
			t.Errorf("%s, without a failure: %v", name, got)
		}
	}
}
