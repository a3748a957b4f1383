// Package testall tests scripts/test-all.sh, in temporary repositories with a stand-in for scripts/test.sh.
package testall
