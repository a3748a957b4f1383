package etcd3

import "fmt"

// endsLeasesEarly reports whether an etcd version may revoke leases too early. In these versions, an etcd leader that
// was replaced while its disk or CPU hung goes on to revoke leases that were renewed with its successor. The lease's
// owner learns of that through its watch, but until then it relies on a lease that is gone. Later versions first check
// that they still lead, except when the whole process was frozen and has just ticked.
func endsLeasesEarly(version string) bool {
	var v [3]int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]); err != nil {
		return false // unknown format
	}
	switch {
	case v[0] != 3:
		return v[0] < 3
	case v[1] == 4:
		return v[2] < 31
	case v[1] == 5:
		return v[2] < 13
	default:
		return v[1] < 4
	}
}

// checkVersion warns if the server has that bug.
func (s *Store) checkVersion() {
	e := s.pool.order()[0]
	if r, err := s.status(s.life, e); err == nil && endsLeasesEarly(r.Version) {
		s.log.Warn("this version of etcd may end leases too early when its leader hangs: upgrade it to 3.4.31, 3.5.13 or newer",
			"version", r.Version, "server", e.url)
	}
}
