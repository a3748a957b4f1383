package soak

import (
	"testing"

	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	pgtest.Prefer()
	pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper")
}
