// Package archtest holds the architecture rules that can be checked automatically: which package may import which, what
// the pure packages must not use, size limits, and what must be documented. Its test runs them over the whole tree.
//
// A rule should be cheap and accurate, and its message should tell a newcomer what to do instead. Each rule has a
// planted violation in testdata, which proves that it can fail. exceptions.go lists the exceptions with their reasons.
// An exception that is no longer needed is an error.
//
// The rules read only syntax, without type checking or the go command, so they are fast. They ignore build constraints,
// because they apply on every platform.
package archtest
