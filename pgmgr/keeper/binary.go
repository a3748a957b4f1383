package keeper

import (
	"path/filepath"
	"strings"
)

// IsServer reports whether a path names PostgreSQL's server binary, postgres or postmaster. The name may have a version
// suffix or a distribution prefix (postgres-15.4, edb-postgres).
func IsServer(binary string) bool {
	name := strings.TrimRight(strings.TrimRight(filepath.Base(binary), "0123456789."), "-")
	name = name[strings.LastIndexByte(name, '-')+1:]
	return name == "postgres" || name == "postmaster"
}
