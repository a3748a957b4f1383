package plan

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A pool's own certificate and key are made on its host, and are put into the bundle's Files under these names. The
// cluster's authority doesn't sign them, so they are of no use elsewhere, and a rotation leaves them alone.
const (
	PoolCert = "pool.crt"
	PoolKey  = "pool.key"
)

// SidecarKeys are the settings that hold the sidecars' password, on a member and beside a pool.
var SidecarKeys = []string{"regent.sidecar_password", "ctl.authentication.password"}

// HasPool reports whether the bundle's host runs a pool.
func HasPool(b Bundle) bool { return b.Cluster.Pool && b.Host().Name == "" && !b.OnlyMonitors() }

// SidecarPassword follows from the application's at first. So whoever has lost that one has lost this one too.
func (v view) SidecarPassword() string {
	if v.Secrets.Sidecar != "" {
		return v.Secrets.Sidecar
	}
	sum := hmac.New(sha256.New, []byte(v.Secrets.Application))
	sum.Write([]byte("sidecar " + v.Cluster.ID))
	return fmt.Sprintf("%x", sum.Sum(nil)[:16])
}

// The units name these two as well.
func (v view) PooledDatabases() string { return "/var/lib/regent/pool-" + v.Cluster.Name + ".ini" }
func (v view) PoolSocketDir() string   { return "/run/regent-pool/" + v.Cluster.Name }

// poolSecrets has plain passwords. A SCRAM secret would stop working when the role is given the same password again.
func (v view) poolSecrets() []File {
	users := map[string]string{v.Cluster.Creation.User: v.Secrets.Application}
	maps.Copy(users, v.Secrets.PoolUsers)
	maps.Copy(users, v.Secrets.Users)
	var list []byte
	for _, name := range slices.Sorted(maps.Keys(users)) {
		list = fmt.Appendf(list, "\"%s\" \"%s\"\n", strings.ReplaceAll(name, `"`, `""`), strings.ReplaceAll(users[name], `"`, `""`))
	}
	return []File{
		{v.ClientFile(PoolKey), v.Files[PoolKey], PostgresOnly}, {v.ClientFile(PoolCert), v.Files[PoolCert], Everybody},
		{v.ClientFile("userlist.txt"), list, PostgresGroup},
	}
}

// LoginsFile is a member's copy of the further users' passwords, for a lost directory. Its name lacks ".yml", so that no
// command shows its changes.
const LoginsFile = ConfigDir + "/logins"

func (v view) logins() []File {
	if len(v.Secrets.Users)+len(v.Secrets.PoolUsers) == 0 {
		return nil
	}
	kept := Secrets{Users: v.Secrets.Users, PoolUsers: v.Secrets.PoolUsers}
	return []File{{LoginsFile, Encode("# Written by `regent join`, for `regent init --from-member`. Do not edit.\n", kept), RootOnly}}
}

// RecallLogins reads what logins has written. read returns nil for a missing file.
func RecallLogins(read func(path string) ([]byte, error), into *Secrets) error {
	var kept Secrets
	text, err := read(LoginsFile)
	if err == nil && text != nil {
		err = Decode(text, &kept)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w\nUse another member", LoginsFile, err)
	}
	into.Users, into.PoolUsers = kept.Users, kept.PoolUsers
	return nil
}
