// Package tlsconf configures TLS between the members of a cluster, from a shared secret or from certificate files.
//
// With a secret, the key of a certificate authority is derived from it (HKDF, Ed25519). Every node that knows the
// secret can then issue its own certificate and verify the others'. Nothing is stored or exchanged. The consequence is
// that anyone who knows the secret can join, under any name.
//
// These certificates are valid for centuries, and are verified at a fixed time. A cluster must not break because a
// clock was wrong at boot.
package tlsconf
