package pgmgr

import "testing"

// PostgreSQL 12 and 13 store md5 passwords by default, which cannot pass a pg_hba rule that requires SCRAM.
func TestPasswordsAreStoredAsPgHBAAsksForThem(t *testing.T) {
	const scram = "host all all all scram-sha-256"
	for name, c := range map[string]struct {
		version int
		change  func(*Config)
		want    int
	}{
		"pg_hba asks for it":             {130016, func(c *Config) { c.PgHBA = []string{scram} }, 1},
		"bootstrap's pg_hba asks for it": {120003, func(c *Config) { c.BootstrapHBA = []string{scram} }, 1},
		"the parameter does":             {120003, func(c *Config) { c.Parameters["password_encryption"] = "scram-sha-256" }, 1},
		"nobody does":                    {120003, func(c *Config) { c.PgHBA = []string{"host all all all md5"} }, 0},
		"the user has chosen initdb's way": {
			120003, func(c *Config) { c.PgHBA, c.InitDB = []string{scram}, []Option{{Name: "auth", Value: "md5"}} }, 0,
		},
		"the user has chosen md5": {
			120003, func(c *Config) { c.PgHBA, c.Parameters["password_encryption"] = []string{scram}, "md5" }, 0,
		},
		"it is what the version does":       {140000, func(c *Config) { c.PgHBA = []string{scram} }, 0},
		"there is no password to be stored": {120003, func(c *Config) { c.PgHBA, c.Superuser.Password = []string{scram}, "" }, 0},
	} {
		cfg := Config{Superuser: Credentials{Username: "postgres", Password: "x"}, Parameters: map[string]string{}}
		c.change(&cfg)
		if got := authOptions(cfg, c.version); len(got) != c.want {
			t.Errorf("%s: initdb is told %v", name, got)
		}
	}
}
