// Package programs finds PostgreSQL's binaries for code that starts servers without a configuration file.
//
// Deprecated: Tests find them with package pgtest.
package programs

import "github.com/pgregent/regent/internal/lab/programs"

// Chosen is the environment variable that names the directory of the binaries.
const Chosen = programs.Chosen

// Find returns that directory. Without the variable, it looks where Debian and PGDG install servers, and then in PATH.
func Find() (string, error) { return programs.Find() }
