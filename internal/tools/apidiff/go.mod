// A module of its own, so that the product doesn't depend on what compares its Go names with those of the releases.
module github.com/pgregent/regent/internal/tools/apidiff

go 1.26.8

require (
	golang.org/x/exp v0.0.0-20260218203240-3dfff04db8fa
	golang.org/x/tools v0.42.0
)

require (
	golang.org/x/mod v0.33.0 // indirect
	golang.org/x/sync v0.19.0 // indirect
)
