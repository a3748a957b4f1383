// Package sensors watches a member's server beside the agent's loop. Vitals tells whether the running server works, Readiness
// whether the member could lead and be followed, and Catalog what its sessions and an open import do.
package sensors
