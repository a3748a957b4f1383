package dbimport

import "github.com/pgregent/regent/internal/base/pgpass"

// SourcePassword checks a source's URI, and returns its password from PGPASSWORD or ~/.pgpass, or "". It is for an import that
// will run on another host.
func SourcePassword(uri string, variable func(string) string) (string, error) {
	s, err := ParseSource(uri, variable)
	if err == nil {
		s.findPassword()
	}
	return s.password, err
}

func (s *Source) findPassword() {
	if file, err := pgpass.Read(); err == nil && s.password == "" {
		s.password = file.Find([]string{s.params["host"]}, int(number(s.params["port"])), s.database(), s.params["user"])
	}
}
