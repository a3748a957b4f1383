// Package surface has only tests. They check that the commands, flags, routes, metrics and settings of a release still exist.
// Exported Go names may change freely.
//
// testdata has a directory for the latest release. scripts/snapshot-release.sh writes it once, and it is never
// edited:
//
//	surface.txt   commands, flags, routes, JSON fields, metrics, settings and variables, one per line
//	values.txt    for each setting, the values of a fixed sample that the release accepted
//
// The current surface is read from the source, from the generated reference, and from the responses that the API's
// tests have recorded. Other tests keep the last two up to date. Additions always pass. The meaning of a name is not
// checked here.
package surface
