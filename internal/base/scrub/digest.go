package scrub

import (
	"crypto/sha256"
	"encoding/hex"
)

// Digest tells random secrets apart in public answers. A lease's ID is one, because it may be enough to revoke the lease.
// It does not protect a secret that can be guessed, such as a password.
func Digest[S ~string](secret S) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:4])
}
