// Package buildinfo finds a binary's version however it was built. The agent and the keeper both use it, so two
// binaries that were built the same way from the same source report the same version.
//
// A version is the release's number, then the commit's time in UTC and its hash: 0.5.0+20270101054827.f5e60b2e46.
// scripts/version.sh computes the same for the Makefile, and reads the two constants below.
package buildinfo

import (
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

// Number is the release that this source tree belongs to. The Helm chart, the Containerfile and the changelog repeat it.
const Number = "0.8.0"

// archived is the commit's time and hash in a tree that `git archive` has written; see .gitattributes.
const archived = "$Format:%ct %H$"

const timeLayout = "20060102150405"

// Version returns linked, which the Makefile has the linker set. If that is empty it returns Number with the commit that
// Go or `git archive` has recorded, or Number alone if neither has.
func Version(linked string) string {
	build, _ := debug.ReadBuildInfo() // nil if there is none
	return versionOf(linked, build, archived)
}

func versionOf(linked string, build *debug.BuildInfo, archived string) string {
	if linked != "" {
		return linked
	}
	seconds, hash, _ := strings.Cut(archived, " ")
	if unix, err := strconv.ParseInt(seconds, 10, 64); err == nil { // first, because it may be unpacked in another repository
		return withCommit(time.Unix(unix, 0).UTC().Format(timeLayout), hash, false)
	}
	if build == nil {
		return Number
	}
	recorded := map[string]string{}
	for _, s := range build.Settings {
		recorded[s.Key] = s.Value
	}
	if at, err := time.Parse(time.RFC3339, recorded["vcs.time"]); err == nil { // `go build` in a checkout
		return withCommit(at.UTC().Format(timeLayout), recorded["vcs.revision"], recorded["vcs.modified"] == "true")
	}
	if at, hash, ok := untagged(build.Main.Version); ok { // `go install`
		return withCommit(at, hash, false)
	}
	return Number
}

// untagged reads the end of the version that Go gives to a commit without a tag: TIME-HASH. It does without regexp, which the
// keeper would have to link.
func untagged(version string) (at, hash string, ok bool) {
	parts := strings.FieldsFunc(version, func(r rune) bool { return r == '-' || r == '.' })
	if len(parts) < 3 {
		return "", "", false
	}
	at, hash = parts[len(parts)-2], parts[len(parts)-1]
	_, err := time.Parse(timeLayout, at)
	return at, hash, err == nil && len(hash) == 12 && strings.Trim(hash, "0123456789abcdef") == ""
}

func withCommit(at, hash string, dirty bool) string {
	version := Number + "+" + at + "." + hash[:min(len(hash), 10)]
	if dirty {
		version += ".dirty"
	}
	return version
}
