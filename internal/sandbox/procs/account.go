package procs

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
)

// Account is the operating system user that PostgreSQL runs as.
type Account struct {
	Name     string
	UID, GID uint32
	Switched bool // the user differs from the caller
}

// Pick returns the caller's account, or another one if the caller is root, as which PostgreSQL refuses to run.
func Pick() (Account, error) {
	if uid := os.Getuid(); uid != 0 {
		a := Account{Name: strconv.Itoa(uid), UID: uint32(uid), GID: uint32(os.Getgid())}
		if known, err := user.Current(); err == nil {
			a.Name = known.Username
		}
		return a, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		found, err := user.Lookup(name)
		if err != nil {
			continue
		}
		uid, err1 := strconv.ParseUint(found.Uid, 10, 32)
		gid, err2 := strconv.ParseUint(found.Gid, 10, 32)
		if err := errors.Join(err1, err2); err != nil {
			return Account{}, fmt.Errorf("look up user %s: %w", name, err)
		}
		return Account{Name: name, UID: uint32(uid), GID: uint32(gid), Switched: true}, nil
	}
	return Account{}, errors.New("PostgreSQL refuses to run as root, and there is neither a user postgres nor nobody: " +
		"run this as another user")
}

// Own makes the account the owner of the directory.
func (a Account) Own(dir string) error {
	if !a.Switched {
		return nil
	}
	return os.Chown(dir, int(a.UID), int(a.GID))
}
