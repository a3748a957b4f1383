package config

import "github.com/pgregent/regent/internal/config/yamltree"

// WithBinDir returns a copy of the configuration with another postgresql.bin_dir.
func (c *Config) WithBinDir(dir string) *Config {
	out := *c
	out.root, out.Postgres.BinDir = c.root.Clone(), dir
	section := out.root.Get("postgresql")
	section.Set("bin_dir", section.Pos, yamltree.NewString(dir, section.Pos))
	return &out
}
