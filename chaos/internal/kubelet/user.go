package kubelet

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// user is who runs a container.
type user struct {
	UID, GID int
	Home     string
	Passwd   string // the text of /etc/passwd, unless a volume covers it
}

// user applies the security contexts as a runtime does. A number that the image doesn't know has the group 0 and the home /.
func (i Image) user(postgres int, own, pod securityContext) (user, error) {
	u := user{Home: "/", Passwd: fmt.Sprintf("root:x:0:0::/root:/bin/bash\npostgres:x:%[1]d:%[1]d::%s:/bin/bash\n", postgres, home)}
	if i.Root != "" {
		text, err := os.ReadFile(filepath.Join(i.Root, "etc/passwd"))
		if err != nil {
			return u, err
		}
		u.Passwd = string(text)
	}
	who := cmp.Or(i.User, strconv.Itoa(postgres))
	if uid := cmp.Or(own.RunAsUser, pod.RunAsUser); uid != nil {
		who = strconv.Itoa(*uid)
	}
	var named error
	u.UID, named = strconv.Atoi(who)
	if nonRoot := cmp.Or(own.RunAsNonRoot, pod.RunAsNonRoot); nonRoot != nil && *nonRoot && (named != nil || u.UID == 0) {
		return u, fmt.Errorf("runAsNonRoot needs a number other than 0, and the user is %s", who)
	}
	known := u.lookUp(who)
	if !known && named != nil {
		return u, fmt.Errorf("the image has no user %s", who)
	}
	if gid := cmp.Or(own.RunAsGroup, pod.RunAsGroup); gid != nil {
		u.GID = *gid
	}
	if !known && i.NameUser {
		u.Passwd += fmt.Sprintf("%[1]d:x:%[1]d:0:%[1]d user:/:/sbin/nologin\n", u.UID)
	}
	return u, nil
}

// lookUp takes the numbers and the home from the entry with that name or number.
func (u *user) lookUp(who string) bool {
	for line := range strings.Lines(u.Passwd) {
		if f := strings.Split(line, ":"); len(f) == 7 && (f[0] == who || f[2] == who) {
			u.UID, _ = strconv.Atoi(f[2])
			u.GID, _ = strconv.Atoi(f[3])
			u.Home = f[5]
			return true
		}
	}
	return false
}
