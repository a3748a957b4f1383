package events

import (
	"crypto/sha256"
	"encoding/hex"
)

// Digest tells leases apart in public answers. The ID itself may be enough to revoke one.
func (l LeaseID) Digest() string {
	sum := sha256.Sum256([]byte(l))
	return hex.EncodeToString(sum[:4])
}
