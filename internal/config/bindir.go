package config

// WithBinDir is this configuration with another postgresql.bin_dir.
func (c *Config) WithBinDir(dir string) *Config {
	out := *c
	out.root, out.Postgres.BinDir = c.root.clone(), dir
	section := out.root.get("postgresql")
	section.set("bin_dir", section.pos, newString(dir, section.pos))
	return &out
}
