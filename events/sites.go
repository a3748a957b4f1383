package events

import "strings"

// Site names a zone or a data centre: hosts that may fail together. It is empty for a member that has none.
type Site string

// Folded is the form in which sites are compared. Case and outer blanks don't count, so that a standby in "East" can't pass as
// remote from a primary in "east" (S60).
func (s Site) Folded() Site { return Site(strings.ToLower(strings.TrimSpace(string(s)))) }

// Same reports whether both sites are known, and are the same.
func (s Site) Same(other Site) bool { return s.Folded() != "" && s.Folded() == other.Folded() }

// Apart reports whether both sites are known, and differ.
func (s Site) Apart(other Site) bool {
	return s.Folded() != "" && other.Folded() != "" && !s.Same(other)
}

// CrossSite is synchronous_cross_site: the sites from which synchronous standbys are chosen. Empty means CrossSiteAny.
type CrossSite string

// These are the values of synchronous_cross_site. Local is the primary's site, and remote is every other site.
const (
	CrossSiteAny          CrossSite = "any"
	CrossSiteBalanced     CrossSite = "balanced"
	CrossSitePreferLocal  CrossSite = "prefer_local"
	CrossSiteLocalOnly    CrossSite = "local_only"
	CrossSitePreferRemote CrossSite = "prefer_remote"
	CrossSiteRemoteOnly   CrossSite = "remote_only"
)

// Allows reports whether a standby in that site may be synchronous at all. A primary without a site allows every standby.
func (c CrossSite) Allows(primary, standby Site) bool {
	switch {
	case primary == "":
		return true
	case c == CrossSiteLocalOnly:
		return primary.Same(standby)
	case c == CrossSiteRemoteOnly:
		return primary.Apart(standby)
	default:
		return true
	}
}
